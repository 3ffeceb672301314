//! Limits partially received requests.
//!
//! Guarantees: their total size over all connections is limited, even if a client starts many requests and finishes none. One
//! connection can use at most as much as it leaves to the others. A slow request fails only while the budget is scarce.
//! Requests that fit into one HTTP/2 frame are not counted.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::Sleep;

use crate::status::Status;

/// The limit for this process. More than a hundred requests of the maximum size can be in progress, eighty of them on
/// one connection. Complete requests are limited elsewhere.
static RECEIVE_BUDGET: ReceiveBudget = ReceiveBudget::new(256 << 20);

/// Maximum time between the start and the end of a message while the budget is scarce, so that a stalled client cannot block
/// memory that others need.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The budget is scarce for a message while the others use this fraction of it.
const SCARCE_SHARE: usize = 8;

/// The bytes that the requests of one connection use. Clones belong to the same connection.
#[derive(Clone, Default)]
pub struct ConnectionBudget(Arc<AtomicUsize>);

/// The budget of a partially received message. It is released when this is dropped.
pub struct PartialRequest {
    guard: BudgetGuard,
    overdue: Pin<Box<Sleep>>,
}

impl PartialRequest {
    /// Reserves this number of bytes for a message on the connection of this budget.
    pub fn start(connection_budget: &ConnectionBudget, bytes: usize) -> Result<Self, Status> {
        let guard = RECEIVE_BUDGET.reserve(connection_budget, bytes);
        let guard = guard.ok_or(Status::OVER_BUDGET)?;
        let overdue = Box::pin(tokio::time::sleep(RECEIVE_TIMEOUT));
        Ok(Self { guard, overdue })
    }

    /// Increases the reservation to at least this number of bytes, in large steps.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes > self.guard.bytes && !self.guard.grow(2 * bytes) {
            return Err(Status::OVER_BUDGET);
        }
        Ok(())
    }

    /// Returns an error when the message has not arrived in time.
    pub fn poll_timeout(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        loop {
            ready!(self.overdue.as_mut().poll(context));
            let BudgetGuard { budget, bytes, .. } = self.guard;
            if budget.reserved.load(Ordering::Relaxed) - bytes >= budget.max / SCARCE_SHARE {
                return Poll::Ready(Status::RECEIVE_TIMEOUT);
            }
            self.overdue.set(tokio::time::sleep(RECEIVE_TIMEOUT));
        }
    }
}

/// The total number of bytes that can be reserved.
struct ReceiveBudget {
    reserved: AtomicUsize,
    max: usize,
}

/// Reserved bytes, which are released when this is dropped.
struct BudgetGuard {
    budget: &'static ReceiveBudget,
    connection_budget: ConnectionBudget,
    bytes: usize,
}

impl ReceiveBudget {
    const fn new(max: usize) -> Self {
        let reserved = AtomicUsize::new(0);
        Self { reserved, max }
    }

    /// Reserves this number of bytes if they are available.
    fn reserve(
        &'static self,
        connection_budget: &ConnectionBudget,
        bytes: usize,
    ) -> Option<BudgetGuard> {
        let mut guard = BudgetGuard {
            budget: self,
            connection_budget: connection_budget.clone(),
            bytes: 0,
        };
        guard.grow(bytes).then_some(guard)
    }
}

impl BudgetGuard {
    /// Increases the reservation to this number of bytes. Returns false if less would remain than the connection uses.
    /// A message can have any size if it is the only one.
    fn grow(&mut self, bytes: usize) -> bool {
        let more = bytes - self.bytes;
        let reserved_before = self.budget.reserved.fetch_add(more, Ordering::Relaxed);
        let connection_bytes = self.connection_budget.0.fetch_add(more, Ordering::Relaxed) + more;
        let is_only_message = reserved_before == self.bytes;
        self.bytes = bytes;
        let remaining = self.budget.max.checked_sub(reserved_before + more);
        is_only_message || remaining.is_some_and(|remaining| connection_bytes <= remaining)
    }
}

impl Drop for BudgetGuard {
    fn drop(&mut self) {
        self.connection_budget
            .0
            .fetch_sub(self.bytes, Ordering::Relaxed);
        self.budget
            .reserved
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_message_times_out_only_while_the_budget_is_scarce() {
        static BUDGET: ReceiveBudget = ReceiveBudget::new(8_000);
        let reserve = |bytes| {
            BUDGET
                .reserve(&ConnectionBudget::default(), bytes)
                .expect("free capacity")
        };
        let mut partial_request = PartialRequest {
            guard: reserve(10),
            overdue: Box::pin(tokio::time::sleep(RECEIVE_TIMEOUT)),
        };
        partial_request.grow(1_000).expect("free capacity");
        assert_eq!(partial_request.guard.bytes, 2_000);
        let mut overdue = std::future::poll_fn(|context| partial_request.poll_timeout(context));
        let alone = tokio::time::timeout(10 * RECEIVE_TIMEOUT, &mut overdue);
        alone.await.expect_err("no other request needs memory");
        let _other = reserve(1_000);
        assert_eq!(overdue.await, Status::RECEIVE_TIMEOUT);
    }

    #[test]
    fn released_budget_can_be_reserved_again() {
        static BUDGET: ReceiveBudget = ReceiveBudget::new(100);
        let (first, second) = (ConnectionBudget::default(), ConnectionBudget::default());
        let whole = BUDGET.reserve(&first, 1_000);
        let whole = whole.expect("the first may be of any size");
        assert!(BUDGET.reserve(&second, 1).is_none());
        drop(whole);
        let part = BUDGET.reserve(&first, 40).expect("free capacity");
        assert!(BUDGET.reserve(&second, 31).is_none());
        let rest = BUDGET.reserve(&second, 30);
        let rest = rest.expect("a rejected reservation uses no budget");
        drop((part, rest));
        assert_eq!(BUDGET.reserved.load(Ordering::Relaxed), 0);
        assert_eq!(first.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_single_message_can_have_any_size() {
        static BUDGET: ReceiveBudget = ReceiveBudget::new(100);
        let reserve = |bytes| BUDGET.reserve(&ConnectionBudget::default(), bytes);
        let mut first = reserve(60).expect("the first");
        assert!(first.grow(1_000));
        drop(first);
        let _other = reserve(10).expect("the first");
        let mut second = reserve(20).expect("free capacity");
        assert!(second.grow(45));
        assert!(!second.grow(46));
        drop(second);
        assert_eq!(BUDGET.reserved.load(Ordering::Relaxed), 10);
    }

    #[test]
    fn each_connection_can_use_half_of_the_remaining_budget() {
        static BUDGET: ReceiveBudget = ReceiveBudget::new(1_000);
        let hold_all = || {
            let connection_budget = ConnectionBudget::default();
            std::iter::from_fn(|| BUDGET.reserve(&connection_budget, 10)).collect::<Vec<_>>()
        };
        let connections: Vec<_> = (0..4).map(|_| hold_all()).collect();
        let messages: Vec<_> = connections.iter().map(Vec::len).collect();
        assert_eq!(messages, [50, 25, 12, 6]);
        assert!(!hold_all().is_empty(), "one more is served");
    }
}
