//! Shares the memory for unsent responses, and the threads that read them, fairly between
//! connections.
//!
//! The member has one [`ResponseBudget`], and each connection has a [`ResponseShare`]: its handle
//! to that budget, which is unrelated to the share of a quota. A handler takes a [`Reservation`]
//! through that handle before it builds a large response, and the reservation lasts until the
//! response is sent.
//!
//! Half of the budget, the pool `pages`, is for responses that need little memory at a time: pages
//! of a list (ranges with a limit), and long ranges that are sent while they are read. The other
//! half, the pool `whole`, is for larger responses that are built completely before they are sent.
//! So a huge response never blocks the first kind.
//!
//! Guarantees: a response is cut off, that is, its request is cancelled, only if its client reads
//! slowly and, in addition, another request or the member needs what the response has reserved.

mod pool;
mod progress;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::FutureExt;
use metastore_grpc::Code;
use metastore_metrics::{Collect, Scrape, metrics, report};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

use crate::error::{RpcError, TOO_MANY_REQUESTS, internal_error};
use pool::{Demand, Permit, Pool, PoolShare};
pub(crate) use progress::Progress;

/// Responses up to this size are not counted.
pub(crate) const MAX_UNCOUNTED_BYTES: usize = 64 << 10;
/// A reservation up to this size comes from the pool `pages`, and a larger one from `whole`.
const MAX_PAGE_MEMORY: u64 = 4 << 20;
/// A connection that already has a reservation in a pool gets another one only if this multiple of
/// all its reservations there, including the new one, remains free in that pool.
const PAGES_FREE_FACTOR: u64 = 2;
const WHOLE_FREE_FACTOR: u64 = 1;
/// Maximum number of snapshots that are sent at a time. Each has a thread.
const MAX_SNAPSHOTS: u64 = 8;
/// A connection may have this many bytes of unsent responses for single keys. Further reads of
/// large values wait until its client has read some of them.
const VALUES_BYTES: u32 = 16 << 20;
/// Maximum size of the writes of one connection that wait for memory for their responses. Further
/// writes are rejected.
const WAITING_WRITES_KIB: u32 = 64 << 10;

metrics! {
    struct BudgetMetrics {
        waits: Counter = "metastore_response_waits_total", "Requests that had to wait for memory for their response.";
        stalls: Counter = "metastore_response_stalls_total", "Responses that were cut off because their client was too slow while others waited.";
    }
}

/// The budget of the member.
pub(crate) struct ResponseBudget {
    pages: Pool,
    whole: Pool,
    /// A pool that counts snapshots instead of bytes.
    snapshots: Pool,
    /// The total size of the large responses that do not wait for a pool: values of single keys,
    /// and responses that were built without a reservation.
    exempt_bytes: AtomicU64,
    max_response_memory: AtomicU64,
    /// One permit for each thread that large reads may use.
    readers: Arc<Semaphore>,
    stall_timeout: Duration,
    /// Returns whether the member urgently needs the space of old data. The store must keep such
    /// data as long as a list or a snapshot that reads it is unfinished.
    needs_retained_space: Box<dyn Fn() -> bool + Send + Sync>,
    metrics: BudgetMetrics,
}

impl ResponseBudget {
    /// Creates a budget without memory, which [`Self::resize`] must give it. Large reads use at
    /// most `readers` threads. As long as `needs_retained_space` returns true, slow clients are cut
    /// off even if no other request waits.
    pub(crate) fn new(
        readers: usize,
        stall_timeout: Duration,
        needs_retained_space: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        // This pool requires no free room, so one connection can use all snapshots.
        let snapshots = Pool::new(0);
        snapshots.resize(MAX_SNAPSHOTS, MAX_SNAPSHOTS);

        Self {
            pages: Pool::new(PAGES_FREE_FACTOR),
            whole: Pool::new(WHOLE_FREE_FACTOR),
            snapshots,
            exempt_bytes: AtomicU64::new(0),
            max_response_memory: AtomicU64::new(0),
            readers: Arc::new(Semaphore::new(readers)),
            stall_timeout,
            needs_retained_space: Box::new(needs_retained_space),
            metrics: BudgetMetrics::default(),
        }
    }

    /// Sets the size of the budget. A response that needs more than `max_response_memory` is
    /// rejected.
    pub(crate) fn resize(&self, bytes: u64, max_response_memory: u64) {
        self.max_response_memory.store(max_response_memory, Relaxed);
        // The first limit of a pool applies to its reservations without the largest one, and the
        // second to all of them. So in `whole`, the largest response may exceed the half of the
        // budget, as long as all responses together stay within `max_response_memory`.
        self.pages.resize(bytes / 2, bytes / 2);
        self.whole.resize(bytes / 2, max_response_memory);
    }

    /// Returns whether a large response or a snapshot is being sent.
    pub(crate) fn is_used(&self) -> bool {
        let pools = [&self.pages, &self.whole, &self.snapshots];
        pools.iter().any(|pool| pool.used() > 0) || self.exempt_bytes.load(Relaxed) > 0
    }
}

impl Collect for ResponseBudget {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.metrics.collect_metrics(scrape);
        report! { scrape,
            Gauge "metastore_response_budget_bytes" = self.pages.capacity() + self.whole.capacity(), "Bytes of memory for large responses that are not sent yet.";
            Gauge "metastore_response_reserved_bytes" = self.pages.used() + self.whole.used(), "Bytes of that budget that are reserved.";
        }
    }
}

/// The memory for one response, or the thread for one snapshot. It is released when the reservation
/// is dropped.
pub(crate) struct Reservation {
    budget: Arc<ResponseBudget>,
    resource: Resource,
}

enum Resource {
    /// An amount from one of the pools.
    Pooled(Permit),
    /// Bytes that are only counted, and have not waited for a pool. The value of a single key also
    /// holds its part of the connection's [`VALUES_BYTES`].
    Exempt(u64, Option<OwnedSemaphorePermit>),
}

impl Reservation {
    /// Replaces the estimated size with the size of the finished response.
    pub(crate) fn set_size(&self, bytes: usize) {
        if let Resource::Pooled(permit) = &self.resource {
            permit.resize(bytes as u64);
        }
    }

    /// Returns a future that resolves when the response must be cut off.
    pub(crate) fn wait_stalled(
        &self,
        progress: &Arc<Progress>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let budget = self.budget.clone();
        let demand = self.demand();
        let progress = Arc::downgrade(progress);
        async move {
            progress::wait_stalled(progress, budget.stall_timeout, demand).await;
            budget.metrics.stalls.inc();
        }
    }

    /// Returns a function that tells who currently needs what this response has reserved. The
    /// member's own need for space counts like a request of another connection.
    fn demand(&self) -> Box<dyn Fn() -> Demand + Send> {
        let budget = self.budget.clone();
        match &self.resource {
            Resource::Pooled(permit) => {
                let of_pool = permit.demand(budget.stall_timeout / progress::CHECKS_PER_TIMEOUT);
                Box::new(move || {
                    if (budget.needs_retained_space)() {
                        Demand::Others
                    } else {
                        of_pool()
                    }
                })
            }
            Resource::Exempt(_, value) => {
                let values = value.as_ref().map(|permit| permit.semaphore().clone());
                Box::new(move || match &values {
                    // No request waits for exempt bytes. They are treated as needed by others when
                    // their total exceeds a quarter of the budget.
                    _ if budget.exempt_bytes.load(Relaxed) > budget.pages.capacity() / 2 => {
                        Demand::Others
                    }
                    // No permit is left, which means that a further read of this connection waits
                    // for some.
                    Some(values) if values.available_permits() == 0 => Demand::SameConnection,
                    _ => Demand::None,
                })
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Resource::Exempt(bytes, _) = self.resource {
            self.budget.exempt_bytes.fetch_sub(bytes, Relaxed);
        }
    }
}

/// The access of one connection to the budget.
pub(crate) struct ResponseShare {
    budget: Arc<ResponseBudget>,
    pages: PoolShare,
    whole: PoolShare,
    snapshots: PoolShare,
    /// One permit for each byte of [`VALUES_BYTES`].
    values: Arc<Semaphore>,
    /// One permit for each KiB of [`WAITING_WRITES_KIB`].
    waiting_writes: Arc<Semaphore>,
    /// A single permit, so that the connection uses one thread for large reads at a time.
    reader: Arc<Semaphore>,
}

impl ResponseShare {
    pub(crate) fn new(budget: Arc<ResponseBudget>) -> Self {
        Self {
            pages: budget.pages.share(),
            whole: budget.whole.share(),
            snapshots: budget.snapshots.share(),
            values: Arc::new(Semaphore::new(VALUES_BYTES as usize)),
            waiting_writes: Arc::new(Semaphore::new(WAITING_WRITES_KIB as usize)),
            reader: Arc::new(Semaphore::new(1)),
            budget,
        }
    }

    /// Waits until a response may use `bytes` of memory. The caller must not have another
    /// reservation. It must also keep polling this future, because the other requests of the
    /// connection wait behind it.
    pub(crate) async fn reserve(&self, bytes: u64) -> Reservation {
        let share = if bytes <= MAX_PAGE_MEMORY {
            &self.pages
        } else {
            &self.whole
        };
        self.take(share, bytes).await
    }

    /// Waits until another snapshot may be sent.
    pub(crate) async fn reserve_snapshot(&self) -> Reservation {
        self.take(&self.snapshots, 1).await
    }

    async fn take(&self, share: &PoolShare, amount: u64) -> Reservation {
        let permit = share.take(amount, &self.budget.metrics.waits).await;
        Reservation {
            budget: self.budget.clone(),
            resource: Resource::Pooled(permit),
        }
    }

    /// Does the same as [`Self::reserve`] for a response of any size. Rejects a response that would
    /// exhaust the member's memory even alone.
    pub(crate) async fn reserve_whole(&self, bytes: u64) -> Result<Reservation, RpcError> {
        let limit = self.budget.max_response_memory.load(Relaxed);
        if bytes > limit {
            let text = format!(
                "etcdserver: response needs {bytes} bytes of memory, limit {limit}; request fewer keys"
            );
            return Err(RpcError::with_text(Code::ResourceExhausted, text));
        }
        Ok(self.reserve(bytes).await)
    }

    /// Counts a write of `size` bytes as waiting for the memory of its response, until the returned
    /// permit is dropped. Rejects the write if too many writes of this connection wait.
    pub(crate) fn count_waiting_write(
        &self,
        size: usize,
    ) -> Result<OwnedSemaphorePermit, RpcError> {
        let kib = size.div_ceil(1 << 10).min(WAITING_WRITES_KIB as usize) as u32;
        let permit = self.waiting_writes.clone().try_acquire_many_owned(kib);
        permit.map_err(|_| TOO_MANY_REQUESTS)
    }

    /// Awaits the `admission` of a write of `size` bytes by the quotas. If the admission must wait,
    /// the memory of `reservation` is released for other requests, and is reserved again
    /// afterwards.
    pub(crate) async fn release_during<T>(
        &self,
        reservation: &mut Reservation,
        size: usize,
        admission: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        let mut admission = pin!(admission);
        if let Some(outcome) = admission.as_mut().now_or_never() {
            return outcome;
        }

        let Resource::Pooled(permit) = &reservation.resource else {
            return admission.await;
        };
        let bytes = permit.amount();
        permit.resize(0);
        let admitted = admission.await?;

        let _waiting = self.count_waiting_write(size)?;
        *reservation = self.reserve(bytes).await;
        Ok(admitted)
    }

    /// Returns a reservation for the value of a single key. Returns `None` if the client has left
    /// too many earlier values unread.
    pub(crate) fn try_reserve_value(&self, bytes: u64) -> Option<Reservation> {
        let permit = self
            .values
            .clone()
            .try_acquire_many_owned(value_permits(bytes));
        Some(self.exempt(bytes, Some(permit.ok()?)))
    }

    /// Waits until the client has read enough earlier values, and returns a reservation for the
    /// value of a single key. Other connections have no effect on this wait.
    pub(crate) async fn reserve_value(&self, bytes: u64) -> Reservation {
        self.budget.metrics.waits.inc();
        let permit = self.values.clone().acquire_many_owned(value_permits(bytes));
        // The semaphore is never closed.
        self.exempt(bytes, permit.await.ok())
    }

    /// Counts a response that was built without a reservation. This never waits, because the memory
    /// is already in use.
    pub(crate) fn count_existing(&self, bytes: usize) -> Reservation {
        self.exempt(bytes as u64, None)
    }

    fn exempt(&self, bytes: u64, value: Option<OwnedSemaphorePermit>) -> Reservation {
        self.budget.exempt_bytes.fetch_add(bytes, Relaxed);
        Reservation {
            budget: self.budget.clone(),
            resource: Resource::Exempt(bytes, value),
        }
    }

    /// Runs `read` on a thread for blocking work, when it is this connection's turn: no other large
    /// read of the connection runs, and one of the member's threads for large reads is free.
    ///
    /// If that is now, the read starts before this function returns. A task would start it only
    /// after the caller's own task has yielded, so a list could not be read while it is sent.
    ///
    /// Otherwise a separate task waits for the turn. The caller cannot do that itself: a stream is
    /// not polled as long as its client does not read, so it could hold a turn without using it.
    pub(crate) fn read<T, F>(
        &self,
        read: F,
    ) -> impl Future<Output = Result<T, RpcError>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T, RpcError> + Send + 'static,
    {
        let start = |turn: ReadTurn| {
            metastore_blocking::spawn_blocking(move || {
                let _turn = turn;
                read()
            })
        };

        let own = self.reader.clone();
        let all = self.budget.readers.clone();
        let task = match ReadTurn::try_take(&own, &all) {
            Some(turn) => start(turn).left_future(),
            None => {
                let waiting = tokio::spawn(async move {
                    let turn = ReadTurn::wait(own, all).await.map_err(internal_error)?;
                    start(turn).await.map_err(internal_error)?
                });
                AbortOnDropHandle::new(waiting).right_future()
            }
        };
        async { task.await.map_err(internal_error)? }
    }
}

/// The right to run one large read: a permit of the connection, and one of the member.
struct ReadTurn {
    _own: OwnedSemaphorePermit,
    _all: OwnedSemaphorePermit,
}

impl ReadTurn {
    /// Takes the turn if it is free. This overtakes no read that waits, because a semaphore passes
    /// a returned permit directly to the first of those.
    fn try_take(own: &Arc<Semaphore>, all: &Arc<Semaphore>) -> Option<Self> {
        Some(Self {
            _own: own.clone().try_acquire_owned().ok()?,
            _all: all.clone().try_acquire_owned().ok()?,
        })
    }

    async fn wait(own: Arc<Semaphore>, all: Arc<Semaphore>) -> Result<Self, AcquireError> {
        Ok(Self {
            _own: own.acquire_owned().await?,
            _all: all.acquire_owned().await?,
        })
    }
}

fn value_permits(bytes: u64) -> u32 {
    bytes.min(VALUES_BYTES.into()) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn share(needs_space: bool) -> ResponseShare {
        let budget = ResponseBudget::new(2, Duration::ZERO, move || needs_space);
        budget.resize(64 * MIB, u64::MAX);
        ResponseShare::new(Arc::new(budget))
    }

    /// The runtime has one thread, which this test blocks. So no task can start the read.
    #[tokio::test]
    async fn a_read_whose_turn_is_free_starts_without_a_task() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let reading = share(false).read(move || Ok(sender.send(()).is_ok()));

        receiver.recv_timeout(Duration::from_secs(60)).unwrap();
        assert!(reading.await.unwrap());
    }

    #[tokio::test]
    async fn unread_values_are_needed_only_if_there_are_many() {
        let share = share(false);
        let value = share.try_reserve_value(10 * MIB).unwrap();
        assert_eq!(value.demand()(), Demand::None);
        let existing = share.count_existing(7 << 20);
        assert_eq!(value.demand()(), Demand::Others);
        drop(existing);
        let mut next = share.reserve_value(10 * MIB).boxed();
        assert!((&mut next).now_or_never().is_none());
        assert_eq!(value.demand()(), Demand::SameConnection);
    }

    #[tokio::test]
    async fn a_write_has_no_memory_while_it_waits_for_its_admission() {
        let share = share(false);
        let mut reservation = share.reserve(10 * MIB).await;
        let (admit, admitted) = tokio::sync::oneshot::channel();
        let admission = admitted.map(Result::unwrap);
        let mut write = share.release_during(&mut reservation, 1, admission).boxed();
        assert!((&mut write).now_or_never().is_none());
        assert_eq!(share.budget.whole.used(), 0);
        assert!(admit.send(Ok(())).is_ok());
        assert!(write.await.is_ok());
        assert_eq!(share.budget.whole.used(), 10 * MIB);
    }

    #[tokio::test]
    async fn a_snapshot_is_needed_if_the_member_lacks_space() {
        for (needs_space, demand) in [(false, Demand::None), (true, Demand::Others)] {
            assert_eq!(
                share(needs_space).reserve_snapshot().await.demand()(),
                demand
            );
        }
    }
}
