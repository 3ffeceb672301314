//! A limited quantity, such as bytes of memory, that the requests of all connections share. The
//! budget for responses consists of three such pools. Each connection has a [`PoolShare`], through
//! which its requests wait for a [`Permit`].
//!
//! Guarantees: connections take turns, and each leaves room for the others. The reservations
//! without the largest one stay within the capacity. The largest one may exceed it, as long as all
//! reservations together stay within a second limit, the ceiling. As an exception, a request of any
//! size is served when it is alone.
//!
//! In this file, a share is the handle of one connection, and a request is admitted when it gets
//! its amount.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use metastore_metrics::Counter;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

#[derive(Clone)]
pub(super) struct Pool(Arc<Mutex<PoolState>>);

#[derive(Default)]
struct PoolState {
    /// The limit for all reservations without the largest one.
    capacity: u64,
    /// The limit for all reservations including the largest one, if they exceed the capacity.
    ceiling: u64,
    /// A connection gets a further reservation only if this multiple of all its reservations
    /// remains free.
    free_factor: u64,
    /// The last id that was given to a share or a request. A later request has a higher id.
    last_id: u64,
    used: u64,
    used_by_request: BTreeMap<u64, u64>,
    used_by_share: BTreeMap<u64, u64>,
    /// The requests that wait, the oldest first. Each share has at most one request here.
    waiting: VecDeque<Waiter>,
}

struct Waiter {
    id: u64,
    share: u64,
    amount: u64,
    since: Instant,
    admitted: oneshot::Sender<()>,
}

/// The access of one connection to a pool.
pub(super) struct PoolShare {
    pool: Pool,
    id: u64,
    /// The lock that a request holds while it is in the queue of the pool. The other requests of
    /// the connection wait for this lock.
    turn: tokio::sync::Mutex<()>,
}

/// A reserved amount, or a position in the queue. It is released when the permit is dropped.
pub(super) struct Permit {
    pool: Pool,
    id: u64,
    share: u64,
}

/// Whose requests need what a response has reserved. The variants are ordered from the weakest
/// demand to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Demand {
    None,
    SameConnection,
    Others,
}

impl Pool {
    pub(super) fn new(free_factor: u64) -> Self {
        Self(Arc::new(Mutex::new(PoolState {
            free_factor,
            ..PoolState::default()
        })))
    }

    /// Changes the limits. Existing reservations stay, even if they exceed the new limits.
    pub(super) fn resize(&self, capacity: u64, ceiling: u64) {
        let mut state = self.0.lock();
        state.capacity = capacity;
        state.ceiling = ceiling;
        state.admit();
    }

    pub(super) fn capacity(&self) -> u64 {
        self.0.lock().capacity
    }

    pub(super) fn used(&self) -> u64 {
        self.0.lock().used
    }

    pub(super) fn share(&self) -> PoolShare {
        PoolShare {
            pool: self.clone(),
            id: self.0.lock().next_id(),
            turn: tokio::sync::Mutex::default(),
        }
    }
}

impl PoolShare {
    /// Waits until `amount` is reserved. Increments `waits` once if the request has to wait.
    pub(super) async fn take(&self, amount: u64, waits: &Counter) -> Permit {
        let since = Instant::now();
        let (_turn, has_waited) = match self.turn.try_lock() {
            Ok(turn) => (turn, false),
            Err(_) => {
                waits.inc();
                (self.turn.lock().await, true)
            }
        };

        let (admitted, mut admission) = oneshot::channel();
        let permit = {
            let mut state = self.pool.0.lock();
            let id = state.next_id();
            let share = self.id;
            state.waiting.push_back(Waiter {
                id,
                share,
                amount,
                since,
                admitted,
            });
            state.admit();
            Permit {
                pool: self.pool.clone(),
                id,
                share,
            }
        };

        if admission.try_recv().is_err() {
            if !has_waited {
                waits.inc();
            }
            // The sender stays in the queue as long as the permit exists.
            let _ = admission.await;
        }
        permit
    }
}

impl Permit {
    pub(super) fn amount(&self) -> u64 {
        let state = self.pool.0.lock();
        state.used_by_request.get(&self.id).copied().unwrap_or(0)
    }

    /// Changes the amount without waiting.
    pub(super) fn resize(&self, amount: u64) {
        let mut state = self.pool.0.lock();
        state.set_used(self.id, self.share, amount);
        state.admit();
    }

    /// Returns a function that tells whose requests have waited for at least `min_wait`. A request
    /// of another connection counts only if that connection has reserved less than this one, so
    /// that a greedy connection displaces no other.
    pub(super) fn demand(&self, min_wait: Duration) -> impl Fn() -> Demand + Send + use<> {
        let pool = self.pool.clone();
        let own = self.share;

        move || {
            let state = pool.0.lock();
            let used = |share: u64| state.used_by_share.get(&share).copied();
            let overdue = state
                .waiting
                .iter()
                .filter(|waiter| waiter.since.elapsed() >= min_wait);

            let demands = overdue.map(|waiter| match waiter.share {
                share if share == own => Demand::SameConnection,
                share if used(share) >= used(own) => Demand::None,
                _ => Demand::Others,
            });
            demands.max().unwrap_or(Demand::None)
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        state.waiting.retain(|waiter| waiter.id != self.id);
        state.set_used(self.id, self.share, 0);
        state.admit();
    }
}

impl PoolState {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Sets the amount that the request `id` of `share` uses. The maps keep no entries for zero.
    fn set_used(&mut self, id: u64, share: u64, amount: u64) {
        let before = self.used_by_request.remove(&id).unwrap_or(0);
        let of_share = self.used_by_share.remove(&share).unwrap_or(0) - before + amount;
        self.used = self.used - before + amount;

        if amount > 0 {
            self.used_by_request.insert(id, amount);
        }
        if of_share > 0 {
            self.used_by_share.insert(share, of_share);
        }
    }

    /// Admits the waiting requests in their order. Skips a request whose connection already has too
    /// much. Stops at the first one that does not fit, unless later ones may overtake it.
    fn admit(&mut self) {
        let mut at = 0;
        while let Some(waiter) = self.waiting.get(at) {
            if self.exceeds_share(waiter) {
                at += 1;
            } else if self.fits(waiter.amount, u64::MAX) {
                if let Some(waiter) = self.waiting.remove(at) {
                    self.set_used(waiter.id, waiter.share, waiter.amount);
                    // If the request is being cancelled, its permit releases the amount.
                    let _ = waiter.admitted.send(());
                }
            } else if self.ceiling > self.capacity && !self.fits(waiter.amount, waiter.id) {
                // This request would not fit even without the requests that came after it, so it
                // must wait for earlier ones anyway. Smaller requests may overtake it meanwhile,
                // but only in a pool whose ceiling exceeds its capacity.
                at += 1;
            } else {
                return;
            }
        }
    }

    /// Returns whether the request would leave too little for other connections. The first
    /// reservation of a connection never does.
    fn exceeds_share(&self, waiter: &Waiter) -> bool {
        let free = self.capacity.saturating_sub(self.used + waiter.amount);
        let own = self.used_by_share.get(&waiter.share);
        own.is_some_and(|own| (own + waiter.amount) * self.free_factor > free)
    }

    /// Returns whether `amount` fits beside the reservations of the requests whose id is lower than
    /// `before`. With `u64::MAX`, these are all reservations.
    fn fits(&self, amount: u64, before: u64) -> bool {
        if self.used + amount <= self.capacity {
            return true;
        }

        let others = self.used_by_request.range(..before);
        let (sum, largest) = others.fold((amount, amount), |(sum, largest), (_, &other)| {
            (sum + other, largest.max(other))
        });
        // The sum equals the amount if the request is alone.
        sum == amount || (sum <= self.ceiling && sum - largest <= self.capacity)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::BoxFuture;

    use super::*;

    fn shares<const N: usize>(capacity: u64, ceiling: u64) -> [PoolShare; N] {
        let pool = Pool::new(2);
        pool.resize(capacity, ceiling);
        [(); N].map(|()| pool.share())
    }

    fn take(share: &PoolShare, amount: u64) -> Option<Permit> {
        share.take(amount, &Counter::default()).now_or_never()
    }

    fn enqueue(share: &PoolShare, amount: u64) -> BoxFuture<'_, Permit> {
        let mut request = async move { share.take(amount, &Counter::default()).await }.boxed();
        assert!((&mut request).now_or_never().is_none());
        request
    }

    #[test]
    fn each_connection_leaves_room_for_the_others() {
        let permits = shares::<9>(16, 16)
            .map(|share| std::iter::from_fn(|| take(&share, 1)).collect::<Vec<_>>());
        assert_eq!(permits.map(|all| all.len()), [5, 3, 2, 2, 1, 1, 1, 1, 0]);
    }

    #[test]
    fn small_requests_pass_huge_ones_but_do_not_starve_them() {
        let [first, second, small, late] = shares(10, 100);
        let running = take(&first, 50).unwrap();
        let (mut again, mut huge) = (enqueue(&first, 50), enqueue(&second, 99));
        let beside = take(&small, 6).unwrap();
        assert!(take(&late, 6).is_none(), "the capacity");
        drop(running);
        drop((&mut again).now_or_never().unwrap());
        assert!((&mut huge).now_or_never().is_none(), "the ceiling");
        assert!(take(&late, 1).is_none(), "the turn of the huge one");
        drop(beside);
        assert!(huge.now_or_never().is_some());
        assert_eq!(first.pool.used(), 0);
    }

    #[test]
    fn a_new_size_applies_to_waiting_and_later_requests() {
        let [first, second] = shares(10, 10);
        let running = take(&first, 8).unwrap();
        let waiting = enqueue(&second, 8);
        first.pool.resize(16, 16);
        assert!(waiting.now_or_never().is_some());
        first.pool.resize(4, 4);
        let waiting = enqueue(&second, 1);
        running.resize(3);
        assert!(waiting.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_connection_displaces_one_that_has_reserved_more() {
        let [stopped, busy] = shares(10, 10);
        let (unread, first) = (take(&stopped, 6).unwrap(), take(&busy, 1).unwrap());
        let (second, mut third) = (enqueue(&busy, 1), enqueue(&busy, 1));
        let wait = Duration::from_secs(1);
        tokio::time::advance(wait).await;
        drop(first);
        let _second = second.await;
        assert!((&mut third).now_or_never().is_none());
        assert_eq!(unread.demand(wait)(), Demand::Others);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_that_has_waited_and_reserved_less_displaces_others() {
        let [slow, greedy, starved] = shares(10, 10);
        let permits = [&slow, &greedy].map(|share| take(share, 5).unwrap());
        let wait = Duration::from_secs(1);
        let demands = || permits.each_ref().map(|permit| permit.demand(wait)());
        let _more = enqueue(&greedy, 1);
        tokio::time::advance(wait).await;
        let _first = enqueue(&starved, 1);
        assert_eq!(demands(), [Demand::None, Demand::SameConnection]);
        tokio::time::advance(wait).await;
        assert_eq!(demands(), [Demand::Others; 2]);
    }
}
