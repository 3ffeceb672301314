//! A queue of futures that are started, and whose outputs are returned, in the order in which they
//! were added. A follower uses it for the requests of an append session, which must reach the raft
//! library, openraft, in the order of their arrival.
//!
//! The order holds as long as the channel to which the futures send has free capacity. openraft's
//! queue has 65,536 places, far more than the requests that all connections can have in flight.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::future::{MaybeDone, maybe_done};
use tokio::task::coop::{Unconstrained, unconstrained};

/// Futures that each send something to a channel at their first poll, and complete in any order.
///
/// Guarantees that a first poll is never deferred. tokio's channels make a task yield after a
/// certain number of operations in one turn. A future that is added in the task's next turn would
/// then overtake those that had to yield, so the futures are `Unconstrained`, which exempts them.
/// After the first polls, only the oldest future is polled.
pub(super) struct OrderedStart<F: Future + Unpin> {
    all: VecDeque<MaybeDone<Unconstrained<F>>>,
}

impl<F: Future + Unpin> Default for OrderedStart<F> {
    fn default() -> Self {
        Self {
            all: VecDeque::new(),
        }
    }
}

impl<F: Future + Unpin> OrderedStart<F> {
    /// Adds `future`, and polls it for the first time.
    pub(super) fn push(&mut self, future: F, context: &mut Context<'_>) {
        let mut future = maybe_done(unconstrained(future));
        // The output is stored until all earlier futures have completed.
        let _ = Pin::new(&mut future).poll(context);
        self.all.push_back(future);
    }

    /// Returns the output of the oldest future; pending if it has not completed, or if there is
    /// none.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<F::Output> {
        let Some(first) = self.all.front_mut() else {
            return Poll::Pending;
        };
        if Pin::new(&mut *first).poll(context).is_pending() {
            return Poll::Pending;
        }

        let output = Pin::new(first).take_output();
        self.all.pop_front();
        output.map_or(Poll::Pending, Poll::Ready)
    }

    /// Returns the number of futures whose output has not been returned.
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use tokio::sync::{mpsc, oneshot};
    use tokio::task::coop::has_budget_remaining;

    use super::*;

    /// More than a task's budget for one turn.
    const MANY: u32 = 1000;

    #[tokio::test]
    async fn requests_keep_their_order_when_the_task_budget_is_used_up() {
        let (queue, mut receiver) = mpsc::channel(2 * MANY as usize);
        let send = |number| {
            let queue = queue.clone();
            Box::pin(async move { queue.send(number).await })
        };
        let mut ordered = OrderedStart::default();
        let mut polls = 0;
        poll_fn(|context| {
            polls += 1;
            while polls == 1 && has_budget_remaining() {
                // Uses up the task's budget for this turn.
                let _ = std::pin::pin!(queue.send(0)).poll(context);
            }
            for number in 0..10 {
                ordered.push(send(10 * polls + number), context);
            }
            context.waker().wake_by_ref();
            if polls < 2 {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        while ordered.len() > 0 {
            let sent = poll_fn(|context| ordered.poll_next(context)).await;
            sent.expect("free capacity");
        }
        let mut sent = Vec::new();
        while let Ok(number) = receiver.try_recv() {
            sent.extend((number > 0).then_some(number));
        }
        assert_eq!(sent, (10..30).collect::<Vec<_>>());
    }

    #[test]
    fn returns_responses_in_the_order_of_the_requests() {
        let mut context = Context::from_waker(Waker::noop());
        let (first, waiting) = oneshot::channel();
        let (second, ready) = oneshot::channel();
        second.send(2).expect("awaited");
        let mut ordered = OrderedStart::default();
        assert!(ordered.poll_next(&mut context).is_pending());
        ordered.push(waiting, &mut context);
        ordered.push(ready, &mut context);
        assert!(ordered.poll_next(&mut context).is_pending());
        assert_eq!(ordered.len(), 2);
        first.send(1).expect("awaited");
        assert_eq!(ordered.poll_next(&mut context), Poll::Ready(Ok(1)));
        assert_eq!(ordered.poll_next(&mut context), Poll::Ready(Ok(2)));
        assert_eq!(ordered.len(), 0);
    }
}
