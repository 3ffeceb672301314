//! The watch channel that openraft's tasks use. It behaves like tokio's, but is cheaper for them.
//!
//! tokio spreads the receivers of a channel over eight lists, and locks all of them for each value.
//! openraft sends dozens of values for one entry, each to a few receivers at most. So this channel
//! has a single list.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll, Waker, ready};

use openraft::rt::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use slab::Slab;

pub struct WatchChannel;

pub struct Sender<T>(Arc<Shared<T>>);

pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen_version: u64,
}

struct Shared<T> {
    value: RwLock<T>,
    /// Counts the changes. It grows only while `value` is locked for writing.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// A receiver holds this lock from its check of the version until its waker is stored. A sender
    /// takes the lock after its change. So no change is missed.
    wakers: Mutex<Slab<Waker>>,
}

impl<T> Shared<T> {
    fn wake_all(&self) {
        for (_, waker) in self.wakers.lock().iter() {
            waker.wake_by_ref();
        }
    }

    fn receiver(self: &Arc<Self>, seen_version: u64) -> Receiver<T> {
        self.receivers.fetch_add(1, SeqCst);
        Receiver {
            shared: self.clone(),
            seen_version,
        }
    }
}

impl Watch for WatchChannel {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            wakers: Mutex::default(),
        });
        let receiver = shared.receiver(0);
        (Sender(shared), receiver)
    }
}

impl<T: Send + Sync> WatchSender<WatchChannel, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        // The values are swapped, so that the previous one is dropped after the lock is released.
        self.send_if_modified(|current| {
            std::mem::swap(current, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        if !modify(&mut value) {
            return false;
        }
        self.0.version.fetch_add(1, SeqCst);
        drop(value);
        self.0.wake_all();
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.version.load(SeqCst))
    }
}

impl<T: Send + Sync> WatchReceiver<WatchChannel, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        let mut wait = Wait {
            receiver: self,
            key: None,
        };
        std::future::poll_fn(move |context| wait.poll(context))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read();
        self.seen_version = self.shared.version.load(SeqCst);
        value
    }
}

/// A receiver that waits for a change.
struct Wait<'a, T> {
    receiver: &'a mut Receiver<T>,
    /// The key of the receiver's waker in `wakers`, once the waker is stored.
    key: Option<usize>,
}

impl<T> Wait<'_, T> {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), RecvError>> {
        let shared = &*self.receiver.shared;
        let mut wakers = shared.wakers.lock();

        // This is read first, so that the last value of a closed channel is not missed.
        let is_closed = shared.senders.load(SeqCst) == 0;
        let version = shared.version.load(SeqCst);
        if version != self.receiver.seen_version {
            self.receiver.seen_version = version;
            return Poll::Ready(Ok(()));
        }
        if is_closed {
            // A loop of openraft ignores this error, and calls again until another task cancels it.
            // So this future must yield from time to time, or that other task would never run.
            ready!(tokio::task::coop::poll_proceed(context)).made_progress();
            return Poll::Ready(Err(RecvError(())));
        }

        match self.key {
            Some(key) => wakers[key].clone_from(context.waker()),
            None => self.key = Some(wakers.insert(context.waker().clone())),
        }
        Poll::Pending
    }
}

impl<T> Drop for Wait<'_, T> {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            self.receiver.shared.wakers.lock().remove(key);
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, SeqCst);
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.wake_all();
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receiver(self.seen_version)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_cancelled_wait_leaves_no_waker() {
        let (sender, mut receiver) = WatchChannel::channel(0);
        assert!(receiver.changed().now_or_never().is_none());
        assert!(sender.0.wakers.lock().is_empty());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn two_threads_miss_neither_a_value_nor_the_end() {
        let (requests, mut received) = WatchChannel::channel(0);
        let (responses, mut echoed) = WatchChannel::channel(0);
        tokio::spawn(async move {
            while received.changed().await.is_ok() {
                responses.send(*received.borrow_and_update()).unwrap();
            }
        });
        let exchange = async {
            for number in 1..=2_000 {
                requests.send(number).unwrap();
                echoed.changed().await.unwrap();
                assert_eq!(*echoed.borrow_watched(), number);
            }
            drop(requests);
            assert!(echoed.changed().await.is_err());
        };
        tokio::time::timeout(Duration::from_secs(120), exchange)
            .await
            .unwrap();
    }
}
