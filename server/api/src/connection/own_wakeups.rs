//! Polls a future again at once if it is woken while it runs.
//!
//! A connection and its requests share a task, and wake each other with every response. If a task
//! is woken while it runs, tokio schedules it like a task that yields, and wakes a sleeping thread
//! for it. The executor of a connection avoids that cost with [`handle_own_wakeups`].
//!
//! Guarantees: no wake-up is lost, and other tasks run after at most [`MAX_POLLS`] polls.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::AcqRel};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Maximum number of polls before the task yields.
const MAX_POLLS: usize = 8;

/// State of a future that waits for a wake-up.
const WAITING: u8 = 0;
/// State of a future that is being polled.
const RUNNING: u8 = 1;
/// State of a future that must be polled again.
const WOKEN: u8 = 2;

/// The waker that the future gets. It wakes the task only if the future is in the state
/// [`WAITING`].
#[derive(Default)]
struct FutureWaker {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for FutureWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, AcqRel) == WAITING {
            self.task.wake();
        }
    }
}

/// Runs `future`. A wake-up that arrives during a poll causes another poll at once, without the
/// scheduler.
pub(super) fn handle_own_wakeups<F: Future + Unpin>(
    mut future: F,
) -> impl Future<Output = F::Output> {
    let shared = Arc::<FutureWaker>::default();
    let waker = Waker::from(shared.clone());

    poll_fn(move |context| {
        shared.task.register(context.waker());

        for _ in 0..MAX_POLLS {
            shared.state.swap(RUNNING, AcqRel);
            let polled = Pin::new(&mut future).poll(&mut Context::from_waker(&waker));
            // The state is still `RUNNING` if no wake-up has arrived during the poll.
            if polled.is_ready() || shared.state.swap(WAITING, AcqRel) == RUNNING {
                return polled;
            }
        }

        // The future still has work, but other tasks get their turn first.
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::channel::oneshot;

    use super::*;

    /// Returns a future that wakes itself `count` times before it completes.
    fn waking(mut count: usize) -> impl Future<Output = ()> + Unpin {
        poll_fn(move |context| {
            if count == 0 {
                return Poll::Ready(());
            }
            count -= 1;
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    /// Polls a future once. Returns its result, and whether it has woken the task.
    fn poll_once<F: Future>(
        future: Pin<&mut F>,
        task: &Arc<FutureWaker>,
    ) -> (Poll<F::Output>, bool) {
        task.state.swap(RUNNING, AcqRel);
        let polled = future.poll(&mut Context::from_waker(&task.clone().into()));
        (polled, was_woken(task))
    }

    fn was_woken(task: &FutureWaker) -> bool {
        task.state.swap(RUNNING, AcqRel) == WOKEN
    }

    #[test]
    fn own_wakeups_do_not_reach_the_task() {
        let future = pin!(handle_own_wakeups(waking(MAX_POLLS - 1)));
        assert_eq!(poll_once(future, &Arc::default()), (Poll::Ready(()), false));
    }

    #[test]
    fn a_future_that_is_always_woken_yields() {
        let task = Arc::default();
        let mut future = pin!(handle_own_wakeups(waking(MAX_POLLS)));
        assert_eq!(poll_once(future.as_mut(), &task), (Poll::Pending, true));
        assert_eq!(poll_once(future, &task), (Poll::Ready(()), false));
    }

    #[test]
    fn a_waiting_future_wakes_the_task() {
        let (task, (sender, receiver)) = (Arc::default(), oneshot::channel());
        let mut future = pin!(handle_own_wakeups(receiver));
        assert_eq!(poll_once(future.as_mut(), &task), (Poll::Pending, false));
        sender.send(7).expect("the receiver exists");
        assert!(was_woken(&task));
        assert_eq!(poll_once(future, &task), (Poll::Ready(Ok(7)), false));
    }
}
