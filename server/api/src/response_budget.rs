//! Shares the memory for unsent responses, and the threads that read them, fairly between connections.
//!
//! Half of the budget is for responses that need little memory at a time: pages, and lists that are sent as they are read.
//! The other half is for those that are built as a whole, so that a huge one never blocks the first kind.
//!
//! Guarantees: a request waits first for its connection's share and then for the member's, both in order of arrival. So a
//! connection is ahead of the others with at most its share. A response that exceeds its half runs alone in it.

mod progress;

use std::sync::Arc;
use std::time::Duration;

use metastore_grpc::Code;
use metastore_metrics::{Collect, Scrape, metrics, report};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::error::{RpcError, TOO_MANY_REQUESTS, internal_error};
pub(crate) use progress::Progress;

/// Responses up to this size are not counted.
pub(crate) const MAX_UNCOUNTED_BYTES: usize = 64 << 10;
/// Maximum memory of a reservation in the first half.
const MAX_PAGE_MEMORY: u64 = 4 << 20;
/// The fractions of each half that one connection can use.
const PAGES_SHARE: u32 = 8;
const WHOLE_SHARE: u32 = 2;
/// Size of the unread values of single keys from which their connection must wait.
const VALUES_KIB: u32 = 16 << 10;
/// Maximum size of the writes of one connection that wait for memory for their responses. More are rejected.
const WAITING_WRITES_KIB: u32 = 64 << 10;

metrics! {
    struct BudgetMetrics {
        waits: Counter = "metastore_response_waits_total", "Requests that had to wait for memory for their response.";
        stalls: Counter = "metastore_response_stalls_total", "Responses that were cut off because their client had stopped reading.";
    }
}

/// A number of KiB that requests wait for in turn.
struct Pool {
    free: Arc<Semaphore>,
    kib: u32,
    /// Has a receiver for each waiting request.
    waiting: watch::Sender<()>,
}

impl Pool {
    fn new(kib: u32) -> Self {
        let kib = kib.max(1);
        let free = Arc::new(Semaphore::new(kib as usize));
        let waiting = watch::Sender::new(());
        Self { free, kib, waiting }
    }

    /// Returns the permits for a size: all of them for one that exceeds the pool.
    fn permits(&self, bytes: u64) -> u32 {
        bytes.div_ceil(1 << 10).min(self.kib.into()) as u32
    }

    fn try_take(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        self.free
            .clone()
            .try_acquire_many_owned(self.permits(bytes))
            .ok()
    }

    async fn take(&self, bytes: u64, metrics: &BudgetMetrics) -> Option<OwnedSemaphorePermit> {
        if let Some(permit) = self.try_take(bytes) {
            return Some(permit);
        }
        metrics.waits.inc();
        let _waiting = self.waiting.subscribe();
        // The semaphore is never closed.
        self.free
            .clone()
            .acquire_many_owned(self.permits(bytes))
            .await
            .ok()
    }

    fn reserved_bytes(&self) -> u64 {
        (u64::from(self.kib) - self.free.available_permits() as u64) << 10
    }
}

/// The budget of the member.
pub(crate) struct ResponseBudget {
    pages: Pool,
    whole: Pool,
    max_response_memory: u64,
    readers: Arc<Semaphore>,
    stall_timeout: Duration,
    metrics: BudgetMetrics,
}

impl ResponseBudget {
    /// Large reads use at most `readers` threads. A response that needs more than `max_response_memory` is rejected.
    pub(crate) fn new(
        bytes: u64,
        max_response_memory: u64,
        readers: usize,
        stall_timeout: Duration,
    ) -> Self {
        let half = u32::try_from(bytes >> 11).unwrap_or(u32::MAX);
        Self {
            pages: Pool::new(half),
            whole: Pool::new(half),
            max_response_memory,
            readers: Arc::new(Semaphore::new(readers)),
            stall_timeout,
            metrics: BudgetMetrics::default(),
        }
    }
}

impl Collect for ResponseBudget {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        self.metrics.collect_metrics(scrape);
        report! { scrape,
            Gauge "metastore_response_budget_bytes" = u64::from(self.pages.kib) << 11, "Bytes of memory for large responses that are not sent yet.";
            Gauge "metastore_response_reserved_bytes" = self.pages.reserved_bytes() + self.whole.reserved_bytes(), "Bytes of that budget that are reserved.";
        }
    }
}

/// The share of one connection.
pub(crate) struct ResponseShare {
    budget: Arc<ResponseBudget>,
    pages: Pool,
    whole: Pool,
    values: Pool,
    waiting_writes: Pool,
    reader: Arc<Semaphore>,
}

/// Memory for one response. It is released when this is dropped.
pub(crate) struct Reservation {
    budget: Arc<ResponseBudget>,
    _permits: [Option<OwnedSemaphorePermit>; 2],
    /// The requests that wait for this memory; see [`Pool::waiting`].
    waiting: Vec<watch::Sender<()>>,
}

impl ResponseShare {
    pub(crate) fn new(budget: Arc<ResponseBudget>) -> Self {
        Self {
            pages: Pool::new(budget.pages.kib / PAGES_SHARE),
            whole: Pool::new(budget.whole.kib / WHOLE_SHARE),
            values: Pool::new(VALUES_KIB),
            waiting_writes: Pool::new(WAITING_WRITES_KIB),
            reader: Arc::new(Semaphore::new(1)),
            budget,
        }
    }

    /// Waits until a response may use this memory. The caller must not have another reservation, and must be polled while
    /// it waits.
    pub(crate) async fn reserve(&self, bytes: u64) -> Reservation {
        let (share, member) = if bytes <= MAX_PAGE_MEMORY {
            (&self.pages, &self.budget.pages)
        } else {
            (&self.whole, &self.budget.whole)
        };
        let metrics = &self.budget.metrics;
        let permits = [
            share.take(bytes, metrics).await,
            member.take(bytes, metrics).await,
        ];
        Reservation {
            waiting: vec![share.waiting.clone(), member.waiting.clone()],
            ..self.reservation(permits)
        }
    }

    /// Like [`Self::reserve`], for a response of any size. Rejects one that would exhaust the member's memory even alone.
    pub(crate) async fn reserve_whole(&self, bytes: u64) -> Result<Reservation, RpcError> {
        let limit = self.budget.max_response_memory;
        if bytes > limit {
            let text = format!(
                "etcdserver: response needs {bytes} bytes of memory, limit {limit}; request fewer keys"
            );
            return Err(RpcError::with_text(Code::ResourceExhausted, text));
        }
        Ok(self.reserve(bytes).await)
    }

    /// Counts a write of `size` bytes until the result is dropped. Rejects it if too many of this connection wait.
    pub(crate) fn count_waiting_write(
        &self,
        size: usize,
    ) -> Result<OwnedSemaphorePermit, RpcError> {
        self.waiting_writes
            .try_take(size as u64)
            .ok_or(TOO_MANY_REQUESTS)
    }

    /// Returns a reservation for the value of a single key, unless the client has not read many earlier ones.
    pub(crate) fn try_reserve_value(&self, bytes: u64) -> Option<Reservation> {
        Some(self.reservation([Some(self.values.try_take(bytes)?), None]))
    }

    /// Waits until the client has read earlier values. Other connections have no effect on that.
    pub(crate) async fn reserve_value(&self, bytes: u64) -> Reservation {
        self.reservation([self.values.take(bytes, &self.budget.metrics).await, None])
    }

    /// Returns a reservation without memory, for a response that already exists.
    pub(crate) fn unreserved(&self) -> Reservation {
        self.reservation([None, None])
    }

    fn reservation(&self, permits: [Option<OwnedSemaphorePermit>; 2]) -> Reservation {
        Reservation {
            budget: self.budget.clone(),
            _permits: permits,
            waiting: Vec::new(),
        }
    }

    /// Starts `read` on a thread for blocking work, in the turn of this connection. It needs a separate task: a stream is
    /// not polled while its client does not read, and would block a turn.
    pub(crate) fn read<T, F>(
        &self,
        read: F,
    ) -> impl Future<Output = Result<T, RpcError>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<T, RpcError> + Send + 'static,
    {
        let (own, all) = (self.reader.clone(), self.budget.readers.clone());
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let turn = (own.acquire_owned().await, all.acquire_owned().await);
            let reading = metastore_blocking::spawn_blocking(move || {
                let _turn = turn;
                read()
            });
            reading.await.map_err(internal_error)?
        }));
        async { task.await.map_err(internal_error)? }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn shares<const N: usize>() -> [ResponseShare; N] {
        let budget = Arc::new(ResponseBudget::new(64 * MIB, u64::MAX, 2, Duration::MAX));
        [(); N].map(|()| ResponseShare::new(budget.clone()))
    }

    #[test]
    fn a_connection_waits_at_its_share_while_others_go_on() {
        let [greedy, other] = shares();
        let mut pages: Vec<_> = std::iter::from_fn(|| greedy.reserve(MIB).now_or_never()).collect();
        assert_eq!(pages.len(), 4);
        assert!(
            greedy.try_reserve_value(MIB).is_some(),
            "single keys do not wait for lists"
        );
        assert!(other.reserve(MIB).now_or_never().is_some());
        pages.pop();
        assert!(greedy.reserve(MIB).now_or_never().is_some());
    }

    #[test]
    fn a_response_beyond_the_budget_runs_alone_and_connections_take_turns() {
        let [first, second] = shares();
        let running = first.reserve(500 * MIB).now_or_never().unwrap();
        let mut again = pin!(first.reserve(500 * MIB));
        let mut other = pin!(second.reserve(5 * MIB));
        assert!(again.as_mut().now_or_never().is_none() && other.as_mut().now_or_never().is_none());
        assert!(second.reserve(MIB).now_or_never().is_some(), "pages go on");
        drop(running);
        assert!(again.as_mut().now_or_never().is_none());
        drop(other.now_or_never().expect("its turn"));
        assert!(again.now_or_never().is_some());
    }
}
