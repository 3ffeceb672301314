//! Skips the polls of a future that shares its task with others and has not been woken itself.
//!
//! A client connection, its requests and its streams all run in one task, and a wake-up of any of
//! them polls that task. The connection and each stream use a [`WakeFlag`] to avoid needless work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::AcqRel};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Records whether one future has been woken. A new flag is set, so that the first poll happens.
pub struct WakeFlag {
    shared: Arc<FlagWaker>,
    waker: Waker,
}

struct FlagWaker {
    is_set: AtomicBool,
    task: AtomicWaker,
}

impl Wake for FlagWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_set.swap(true, AcqRel) {
            self.task.wake();
        }
    }
}

impl Default for WakeFlag {
    fn default() -> Self {
        let shared = Arc::new(FlagWaker {
            is_set: AtomicBool::new(true),
            task: AtomicWaker::new(),
        });
        let waker = Waker::from(shared.clone());
        Self { shared, waker }
    }
}

impl WakeFlag {
    /// Sets the flag without waking the task. The caller must make sure that [`Self::poll_if_set`]
    /// is called afterwards.
    #[inline]
    pub fn set(&self) {
        self.shared.is_set.swap(true, AcqRel);
    }

    /// If the flag is set, clears it and calls `poll`. The waker that `poll` gets sets the flag
    /// again, and wakes the task.
    #[inline]
    pub fn poll_if_set<T>(
        &self,
        context: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        self.shared.task.register(context.waker());
        if self.shared.is_set.swap(false, AcqRel) {
            poll(&mut Context::from_waker(&self.waker))
        } else {
            Poll::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_once_for_each_wake_up_and_wakes_the_task() {
        let (task, flag) = (WakeFlag::default(), WakeFlag::default());
        let take_waker = |flag: &WakeFlag, task: &Waker| {
            flag.poll_if_set(&Context::from_waker(task), |context| {
                Poll::Ready(context.waker().clone())
            })
        };
        assert!(take_waker(&task, Waker::noop()).is_ready());
        let Poll::Ready(waker) = take_waker(&flag, &task.waker) else {
            panic!("a new flag is not set");
        };
        assert!(take_waker(&flag, &task.waker).is_pending());
        waker.wake();
        assert!(take_waker(&task, Waker::noop()).is_ready());
        assert!(take_waker(&flag, &task.waker).is_ready());
        assert!(take_waker(&flag, &task.waker).is_pending());
    }
}
