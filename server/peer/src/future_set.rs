//! A set of futures that one task polls, each only when it is woken. A connection keeps the
//! requests that it is handling in such a set.

use std::future::{Pending, pending};
use std::task::{Context, Poll};

use futures::StreamExt;
use futures::future::Either;
use futures::stream::FuturesUnordered;

/// Any number of futures, which complete in any order.
///
/// This wraps `FuturesUnordered`, which wakes its task once more whenever one call has polled all
/// its futures. With a single future that happens each time, and the needless wake-up may wake a
/// thread. To avoid that, the set always contains one more future, which never completes and is
/// never woken.
pub struct FutureSet<F: Future> {
    all: FuturesUnordered<Either<F, Pending<F::Output>>>,
}

impl<F: Future> Default for FutureSet<F> {
    fn default() -> Self {
        let all = FuturesUnordered::new();
        all.push(Either::Right(pending()));
        Self { all }
    }
}

impl<F: Future> FutureSet<F> {
    pub fn push(&self, future: F) {
        self.all.push(Either::Left(future));
    }

    /// Returns the number of futures that have not completed.
    #[must_use]
    pub fn len(&self) -> usize {
        self.all.len() - 1
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the output of the next future that completes; pending if there is none.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<F::Output> {
        // The set never ends with `None`, because it always contains the pending future.
        match self.all.poll_next_unpin(context) {
            Poll::Ready(Some(output)) => Poll::Ready(output),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use std::task::{Wake, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    #[test]
    fn only_completed_futures_wake_the_task() {
        let counter = Arc::new(WakeCounter::default());
        let waker = Waker::from(counter.clone());
        let mut context = Context::from_waker(&waker);
        let mut set = FutureSet::default();
        assert!(set.poll_next(&mut context).is_pending());
        let (first, future) = oneshot::channel();
        set.push(future);
        assert_eq!(set.len(), 1);
        let wakes = counter.0.load(SeqCst);
        assert!(set.poll_next(&mut context).is_pending());
        assert_eq!(counter.0.load(SeqCst), wakes);
        first.send(7).expect("awaited");
        assert_eq!(counter.0.load(SeqCst), wakes + 1);
        assert_eq!(set.poll_next(&mut context), Poll::Ready(Ok(7)));
        assert_eq!(set.len(), 0);
    }
}
