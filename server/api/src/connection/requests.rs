//! Executes the requests of a connection in the connection's own task. Each client connection gives
//! a [`RequestExecutor`] to hyper, and then runs in [`RequestExecutor::run`].
//!
//! Guarantees: short responses that are ready together are written as one batch, with one wake-up
//! and one write; long responses are written one by one. When the client disconnects, its requests
//! are cancelled. With [`cancel_when`], a request can also be cancelled although it is not polled
//! because its client does not read.
//!
//! A handler must do long work on another thread, because it would block the whole connection.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hyper::rt::Executor;
use metastore_grpc::WakeFlag;
use parking_lot::Mutex;

use super::own_wakeups::handle_own_wakeups;

/// When the unwritten responses reach this total size, they are written before the next request is
/// polled. They are still in the CPU's cache then, and a hundred long responses do not need memory
/// at the same time.
const BATCH_BYTES: usize = 64 << 10;

type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A future that resolves when its request must be cancelled.
type Cancellation = BoxedFuture<()>;

tokio::task_local! {
    /// The place in which [`cancel_when`] leaves a cancellation. `poll_until` takes it from there
    /// after it has polled the request.
    static CANCELLATION: Cell<Option<Cancellation>>;
}

/// Cancels the calling request when `cancellation` resolves. Over HTTP/2 the stream is then reset;
/// otherwise the connection is closed.
///
/// A client that does not read its response can prevent the request from being polled, but
/// `cancellation` is still polled.
pub(crate) fn cancel_when(cancellation: impl Future<Output = ()> + Send + 'static) {
    // In tests there may be no executor.
    let _ = CANCELLATION.try_with(|cell| cell.set(Some(Box::pin(cancellation))));
}

/// Runs a request until it ends or is cancelled.
pub(super) fn run_cancellable(
    request: impl Future<Output = ()> + Send + 'static,
) -> CancellableRequest {
    CancellableRequest {
        request: Box::pin(request),
        cancellation: None,
    }
}

/// The future of [`run_cancellable`]. It is written by hand, because the future of an async
/// function would contain the request twice.
pub(super) struct CancellableRequest {
    request: BoxedFuture<()>,
    cancellation: Option<Cancellation>,
}

impl Future for CancellableRequest {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self {
            request,
            cancellation,
        } = &mut *self;
        let polled = poll_until(cancellation, context, |context| {
            request.as_mut().poll(context)
        });
        polled.map(|_| ())
    }
}

/// Calls `poll`, and then polls the cancellation that this or an earlier call has set with
/// [`cancel_when`]. Returns `None` if the cancellation has resolved.
fn poll_until<T>(
    cancellation: &mut Option<Cancellation>,
    context: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<Option<T>> {
    let (polled, registered) = CANCELLATION.sync_scope(Cell::default(), || {
        let polled = poll(context);
        (polled, CANCELLATION.with(Cell::take))
    });
    if registered.is_some() {
        *cancellation = registered;
    }

    match (polled, cancellation) {
        (Poll::Ready(output), _) => Poll::Ready(Some(output)),
        (Poll::Pending, Some(cancellation)) => cancellation.as_mut().poll(context).map(|()| None),
        (Poll::Pending, None) => Poll::Pending,
    }
}

/// What the task of a connection learns when one of its futures ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionEvent {
    /// A request was finished.
    Answered,
    /// The connection must accept no new requests, and finish those in progress.
    Stop,
    /// The connection must be closed immediately.
    Kill,
}

/// A future that runs in the task of a connection.
enum ConnectionFuture {
    Request(CancellableRequest),
    Event(BoxedFuture<ConnectionEvent>),
}

impl Future for ConnectionFuture {
    type Output = ConnectionEvent;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ConnectionEvent> {
        match &mut *self {
            Self::Request(request) => Pin::new(request)
                .poll(context)
                .map(|()| ConnectionEvent::Answered),
            Self::Event(event) => event.as_mut().poll(context),
        }
    }
}

/// Collects the futures that hyper spawns, so that they run in the connection's task.
#[derive(Clone, Default)]
pub(crate) struct RequestExecutor {
    /// The futures that [`Self::run`] has not taken over yet.
    new: Arc<Mutex<Vec<ConnectionFuture>>>,
    /// Size of the responses since the last write of the connection.
    answered: Arc<AtomicUsize>,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for RequestExecutor {
    fn execute(&self, request: F) {
        let request = run_cancellable(request);
        self.new.lock().push(ConnectionFuture::Request(request));
    }
}

impl RequestExecutor {
    /// Adds a future that waits for a reason to stop or close the connection.
    pub(crate) fn add(&self, event: impl Future<Output = ConnectionEvent> + Send + 'static) {
        self.new
            .lock()
            .push(ConnectionFuture::Event(Box::pin(event)));
    }

    /// Counts a response of `bytes` that the connection has not written yet.
    pub(crate) fn answered(&self, bytes: usize) {
        self.answered.fetch_add(bytes, Relaxed);
    }

    /// Runs `connection`, which spawns its requests on this executor, together with these requests.
    /// Calls `stop` at [`ConnectionEvent::Stop`]. Calls `send` after each poll of the connection,
    /// so that the caller can send the data that the poll has put into a buffer. Returns `None` if
    /// the connection was killed or cancelled.
    pub(crate) async fn run<C: Future>(
        self,
        mut connection: Pin<&mut C>,
        stop: impl Fn(Pin<&mut C>),
        send: impl Fn(&mut Context<'_>),
    ) -> Option<C::Output> {
        let mut running = FuturesUnordered::new();
        // Over HTTP/1.1 the connection polls its only request itself, so it can have a
        // cancellation, too.
        let mut cancellation = None;
        // The connection is polled only if it was woken itself, and not whenever a request wakes
        // the task.
        let woken = WakeFlag::default();

        let combined = poll_fn(move |context| {
            let polled = woken.poll_if_set(context, |context| {
                let polled = poll_until(&mut cancellation, context, |context| {
                    connection.as_mut().poll(context)
                });
                send(context);
                polled
            });
            if polled.is_ready() {
                return polled;
            }

            // The requests run until none is ready, or until their responses fill a batch.
            running.extend(self.new.lock().drain(..));
            self.answered.store(0, Relaxed);
            let mut has_event = false;
            while self.answered.load(Relaxed) < BATCH_BYTES
                && let Poll::Ready(Some(event)) = running.poll_next_unpin(context)
            {
                has_event = true;
                match event {
                    ConnectionEvent::Answered => {}
                    ConnectionEvent::Stop => stop(connection.as_mut()),
                    ConnectionEvent::Kill => return Poll::Ready(None),
                }
            }

            // After an event the connection must be polled again, for example to write the batch.
            if has_event {
                woken.set();
                context.waker().wake_by_ref();
            }
            Poll::Pending
        });

        // The future is exempt from tokio's cooperative scheduling, because a batch of responses
        // needs more operations than tokio allows a task in one poll.
        tokio::task::unconstrained(handle_own_wakeups(pin!(combined))).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often the connection was polled until there were `count` responses of `bytes`.
    async fn count_polls(count: usize, bytes: usize) -> usize {
        let requests = RequestExecutor::default();
        let completed = Arc::new(AtomicUsize::new(0));
        for _ in 0..count {
            let (executor, completed) = (requests.clone(), completed.clone());
            requests.execute(async move {
                executor.answered(bytes);
                completed.fetch_add(1, Relaxed);
            });
        }
        let mut polls = 0;
        let connection = pin!(poll_fn(|_| {
            polls += 1;
            if completed.load(Relaxed) == count {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        }));
        let result = requests.run(connection, |_| (), |_| ()).await;
        assert!(result.is_some());
        polls
    }

    #[tokio::test]
    async fn batches_only_short_responses() {
        assert_eq!(count_polls(100, 100).await, 2);
        assert_eq!(count_polls(100, BATCH_BYTES).await, 101);
        assert_eq!(count_polls(100, BATCH_BYTES / 2).await, 51);
    }

    #[tokio::test(start_paused = true)]
    async fn cancels_requests_when_their_condition_resolves() {
        let since = tokio::time::Instant::now();
        run_cancellable(async {
            cancel_when(tokio::time::sleep(std::time::Duration::from_secs(7)));
            std::future::pending().await
        })
        .await;
        assert_eq!(since.elapsed().as_secs(), 7);
        // A request that ends before its cancellation is not delayed, and the next one is not
        // affected.
        run_cancellable(async { cancel_when(std::future::pending()) }).await;
        run_cancellable(async { tokio::time::sleep(std::time::Duration::from_secs(9)).await })
            .await;
        assert_eq!(since.elapsed().as_secs(), 16);
    }
}
