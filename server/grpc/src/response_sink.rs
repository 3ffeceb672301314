//! Carries the responses of a streaming method to its connection.
//!
//! The handler of the method writes to a [`ResponseSink`]. The [`StreamBody`] owns the handler's
//! future, and polls it whenever the connection asks for more data. So a stream needs no task of
//! its own.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use metastore_proto::PREFIX_BYTES;
use parking_lot::Mutex;

use crate::compression::Encoding;
use crate::counters::MethodCounters;
use crate::message::{EncodedMessage, MessageChunks};
use crate::status::Status;
use crate::wake_flag::WakeFlag;

/// Small messages that are available together are sent in one frame of HTTP/2, whose payload has at
/// most this size. A frame costs more than a small message, for the client too.
const MAX_JOINED_BYTES: usize = 16 << 10;

/// Capacity of the queue of an idle stream.
const MAX_REUSED_CAPACITY: usize = 4;

/// Receives the responses of a streaming method.
///
/// [`ResponseSink::send`] returns when the connection has taken the message, so a slow client
/// applies backpressure to the method and nothing accumulates.
pub struct ResponseSink {
    queue: Arc<Mutex<MessageQueue>>,
    counters: Arc<MethodCounters>,
    encoding: Encoding,
}

/// The messages that the connection has not taken yet.
#[derive(Default)]
struct MessageQueue {
    messages: VecDeque<EncodedMessage>,
    bytes: usize,
    /// Whether the method waits until the connection takes messages.
    has_waiter: bool,
}

impl MessageQueue {
    #[inline]
    fn push(&mut self, message: EncodedMessage) {
        self.bytes += message.len();
        self.messages.push_back(message);
    }

    fn pop(&mut self) -> Option<EncodedMessage> {
        let message = self.messages.pop_front()?;
        self.bytes -= message.len();
        self.release_memory();
        Some(message)
    }

    /// Shrinks an empty queue, because most streams are idle most of the time.
    fn release_memory(&mut self) {
        if self.messages.is_empty() {
            self.messages.shrink_to(MAX_REUSED_CAPACITY);
        }
    }

    #[inline]
    fn is_full(&self) -> bool {
        self.bytes >= MAX_JOINED_BYTES
    }

    /// Joins `first` and the small messages at the front of the queue into one buffer. A large
    /// `first` is returned alone.
    fn join_small(&mut self, first: EncodedMessage) -> EncodedMessage {
        let is_small = |message: &&EncodedMessage| message.is_small(MAX_JOINED_BYTES);
        let count = self.messages.iter().take_while(is_small).count();
        if count == 0 || !first.is_small(MAX_JOINED_BYTES) {
            return first;
        }

        let joining = self.messages.iter().take(count);
        let bytes: usize = joining.map(EncodedMessage::len).sum();
        self.bytes -= bytes;

        let mut joined = Vec::with_capacity(first.len() + bytes + (count + 1) * PREFIX_BYTES);
        for message in std::iter::once(first).chain(self.messages.drain(..count)) {
            for chunk in message.into_chunks() {
                joined.extend_from_slice(&chunk);
            }
        }

        self.release_memory();
        EncodedMessage::from_framed(joined.into())
    }
}

impl ResponseSink {
    /// Sends a message. Waits until the connection has taken it.
    pub async fn send(&mut self, message: EncodedMessage) {
        self.push(message).await;
        self.flush().await;
    }

    /// Waits until the connection has taken all messages.
    pub async fn flush(&self) {
        self.wait_until(|queue| queue.messages.is_empty()).await;
    }

    /// Queues a message, so that it can be sent together with others that follow it immediately.
    ///
    /// This waits only if the queued messages already fill a frame. `create` is called after that
    /// wait, so that a slow client does not need the memory of two large messages.
    pub async fn feed(&mut self, create: impl FnOnce() -> EncodedMessage) {
        self.wait_until(|queue| !queue.is_full()).await;
        self.push(create()).await;
    }

    /// Returns whether [`ResponseSink::feed`] would wait.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.queue.lock().is_full()
    }

    async fn push(&mut self, message: EncodedMessage) {
        self.counters.sent(message.len());
        let message = self.encoding.encode(message).await;
        self.queue.lock().push(message);
    }

    async fn wait_until(&self, condition: impl Fn(&MessageQueue) -> bool) {
        // No waker is needed, because the body polls this future again after it has taken the
        // messages.
        std::future::poll_fn(|_| {
            let mut queue = self.queue.lock();
            if condition(&queue) {
                Poll::Ready(())
            } else {
                queue.has_waiter = true;
                Poll::Pending
            }
        })
        .await;
    }
}

/// The reading end of a stream of responses. It owns the future that writes them.
pub struct StreamBody {
    future: Pin<Box<dyn Future<Output = Result<(), Status>> + Send>>,
    /// Whether `future` must be polled.
    woken: WakeFlag,
    queue: Arc<Mutex<MessageQueue>>,
    /// The rest of the message that is being sent.
    chunks: MessageChunks,
    /// The result of `future` after it has ended. It is kept until the queued messages are taken.
    ended: Option<Result<(), Status>>,
}

impl StreamBody {
    /// Calls `write` with a new sink, and keeps the future that it returns.
    pub fn new<F, W>(counters: Arc<MethodCounters>, encoding: Encoding, write: W) -> Self
    where
        W: FnOnce(ResponseSink) -> F,
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let queue = Arc::<Mutex<MessageQueue>>::default();
        let sink = ResponseSink {
            queue: queue.clone(),
            counters,
            encoding,
        };
        Self {
            future: Box::pin(write(sink)),
            woken: WakeFlag::default(),
            queue,
            chunks: MessageChunks::default(),
            ended: None,
        }
    }

    /// Waits for the first message or the end of the stream.
    ///
    /// # Errors
    /// Returns the error of a method that fails before its first message.
    pub(crate) async fn wait_first(&mut self) -> Result<(), Status> {
        let first = std::future::poll_fn(|context| self.poll_message(context)).await;
        match first {
            Ok(message) => self.chunks = message.into_chunks(),
            Err(Ok(())) => self.ended = Some(Ok(())),
            Err(Err(status)) => return Err(status),
        }
        Ok(())
    }

    /// Returns the next chunk of the messages. At the end, `Err` has the result of the method.
    pub(crate) fn poll_chunk(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Bytes, Result<(), Status>>> {
        loop {
            if let Some(chunk) = self.chunks.next() {
                return Poll::Ready(Ok(chunk));
            }
            match ready!(self.poll_message(context)) {
                Ok(message) => self.chunks = self.queue.lock().join_small(message).into_chunks(),
                Err(result) => return Poll::Ready(Err(result)),
            }
        }
    }

    /// Returns the next message. At the end, `Err` has the result of the method, which can be a
    /// success.
    pub fn poll_message(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<EncodedMessage, Result<(), Status>>> {
        let mut queue = self.queue.lock();
        if let Some(message) = queue.pop() {
            return Poll::Ready(Ok(message));
        }

        // The queue is empty. A method that has waited for that can continue.
        if std::mem::take(&mut queue.has_waiter) {
            self.woken.set();
        }
        drop(queue);

        let poll = |context: &mut Context<'_>| self.future.as_mut().poll(context);
        if self.ended.is_none()
            && let Poll::Ready(result) = self.woken.poll_if_set(context, poll)
        {
            self.ended = Some(result);
        }

        match self.queue.lock().pop() {
            Some(message) => Poll::Ready(Ok(message)),
            None => match self.ended.take() {
                Some(result) => Poll::Ready(Err(result)),
                None => Poll::Pending,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::code::Code;
    use futures::future::poll_fn;

    const NO_LEADER: Status = Status::new(Code::Unavailable, "no leader");

    fn stream<F>(write: impl FnOnce(ResponseSink) -> F) -> StreamBody
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        StreamBody::new(Arc::default(), Encoding::Identity, write)
    }

    async fn collect(mut body: StreamBody) -> (Vec<Bytes>, Result<(), Status>) {
        let mut chunks = Vec::new();
        loop {
            match poll_fn(|context| body.poll_chunk(context)).await {
                Ok(chunk) => chunks.push(chunk),
                Err(result) => return (chunks, result),
            }
        }
    }

    /// The body does not interpret the message. Its first five bytes count as the prefix.
    fn message(content: &'static str) -> EncodedMessage {
        EncodedMessage::from_framed(Bytes::from(content))
    }

    #[tokio::test]
    async fn sends_messages_in_order_and_the_result_last() {
        let body = stream(|mut sink| async move {
            sink.send(message("message one")).await;
            tokio::task::yield_now().await;
            sink.send(message("message two")).await;
            Err(NO_LEADER)
        });
        let (chunks, result) = collect(body).await;
        assert_eq!(chunks, ["message one", "message two"]);
        assert_eq!(result, Err(NO_LEADER));
    }

    #[tokio::test]
    async fn waits_for_the_first_message_or_error() {
        let mut rejected = stream(|_| async { Err(NO_LEADER) });
        assert_eq!(rejected.wait_first().await, Err(NO_LEADER));
        let mut empty = stream(|_| async { Ok(()) });
        assert_eq!(empty.wait_first().await, Ok(()));
        assert_eq!(collect(empty).await, (Vec::new(), Ok(())));
        let mut body = stream(|mut sink| async move {
            sink.send(message("message")).await;
            Err(NO_LEADER)
        });
        assert_eq!(body.wait_first().await, Ok(()));
        let expected = (vec![Bytes::from("message")], Err(NO_LEADER));
        assert_eq!(collect(body).await, expected);
    }

    #[tokio::test]
    async fn the_writer_waits_until_its_message_is_read() {
        let written = Arc::new(Mutex::new(0));
        let count = written.clone();
        let mut body = stream(|mut sink| async move {
            for _ in 0..3 {
                sink.send(message("message")).await;
                *count.lock() += 1;
            }
            Ok(())
        });
        assert!(poll_fn(|context| body.poll_chunk(context)).await.is_ok());
        assert_eq!(*written.lock(), 0);
        assert!(poll_fn(|context| body.poll_chunk(context)).await.is_ok());
        assert_eq!(*written.lock(), 1);
        let (rest, result) = collect(body).await;
        assert_eq!((rest.len(), result), (1, Ok(())));
    }

    #[tokio::test]
    async fn small_messages_that_are_available_together_are_sent_together() {
        let large = EncodedMessage::from_framed(vec![7; 2 * MAX_JOINED_BYTES].into());
        let mut body = stream(|mut sink| async move {
            sink.feed(|| message("first")).await;
            sink.feed(|| message("second")).await;
            sink.feed(|| large).await;
            assert!(sink.is_full());
            sink.feed(|| message("third")).await;
            tokio::task::yield_now().await;
            sink.feed(|| message("final")).await;
            Ok(())
        });
        let first = poll_fn(|context| body.poll_chunk(context)).await;
        assert_eq!(first, Ok(Bytes::from("firstsecond")));
        let (rest, result) = collect(body).await;
        let lengths: Vec<_> = rest.iter().map(Bytes::len).collect();
        assert_eq!(
            (lengths, result),
            (vec![2 * MAX_JOINED_BYTES, 5, 5], Ok(()))
        );
    }

    #[tokio::test]
    async fn creates_large_messages_after_the_previous_one_was_read() {
        let created = Arc::new(Mutex::new(0));
        let count = created.clone();
        let mut body = stream(|mut sink| async move {
            for _ in 0..3 {
                let create = || {
                    *count.lock() += 1;
                    EncodedMessage::from_framed(vec![7; 2 * MAX_JOINED_BYTES].into())
                };
                sink.feed(create).await;
            }
            Ok(())
        });
        for received in 1..=3 {
            assert!(poll_fn(|context| body.poll_chunk(context)).await.is_ok());
            assert_eq!(*created.lock(), received);
        }
    }
}
