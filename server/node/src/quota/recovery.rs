//! Keeps a store usable at its quota, without the alarm NOSPACE, under which kube-apiserver can neither compact nor delete
//! objects with finalizers.
//!
//! The member compacts the oldest history. Meanwhile the store may exceed its quota by a margin, and then writes wait. If
//! current data fills the quota, only writes that add little or nothing are accepted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metastore_mvcc::{Growth, Store};
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::{Error as ApplyError, StateView};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::growth::{COMPACTOR_KEY, Reserve, growth_of, limited_puts, puts};
use super::{QuotaMetrics, largest_group};
use crate::error::Error;
use crate::kubernetes::is_kubernetes_store;
use crate::options::QuotaRecovery;

/// The margin is this fraction of the quota. A compaction aims at the quota less one margin.
const MARGIN_SHARE: u64 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum time for which a write waits. Slow readers can delay a compaction by ten seconds.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of the waiting writes. More are rejected.
const MAX_WAITING_BYTES: u64 = 128 << 20;
/// Writes in flight count towards the quota from this size on. Counting smaller ones would slow every put.
const MIN_COUNTED_BYTES: u64 = 4 << 10;

/// Counts the bytes of a write until it is dropped.
pub struct PendingWrite<'a> {
    sum: &'a AtomicU64,
    bytes: u64,
}

impl<'a> PendingWrite<'a> {
    fn new(sum: &'a AtomicU64, bytes: u64) -> Self {
        sum.fetch_add(bytes, Relaxed);
        Self { sum, bytes }
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.bytes, Relaxed);
    }
}

/// The sizes from which the decisions follow.
#[derive(Debug, Clone, Copy)]
struct Space {
    limit: u64,
    current: u64,
    history: u64,
    /// The writes that this member has admitted and not applied.
    admitted: u64,
}

impl Space {
    fn margin(self) -> u64 {
        self.limit / MARGIN_SHARE
    }

    fn size(self) -> u64 {
        self.current + self.history
    }

    /// Returns the bytes that a compaction should free; `None` if it would free too little to be worth it. The newest
    /// history always stays, for watchers and paginated lists.
    fn excess(self) -> Option<u64> {
        let room = (self.limit - self.margin()).saturating_sub(self.current);
        let excess = self.history.saturating_sub(room.max(self.margin() / 4));
        (excess > self.margin() / 8).then_some(excess)
    }

    /// Returns whether a write must wait for a compaction. The groups that have much of the history get only half of the
    /// margin, so that the others can go on.
    fn must_wait(self, group_history: u64) -> bool {
        let margin = if group_history >= self.history / 4 {
            self.margin() / 2
        } else {
            self.margin()
        };
        self.size() + self.admitted > self.limit.max(self.current) + margin
    }
}

pub(super) struct Recovery {
    mode: QuotaRecovery,
    limit: u64,
    raft: RaftHandle,
    store: Store,
    view: StateView,
    metrics: Arc<QuotaMetrics>,
    reserve: Mutex<Reserve>,
    admitted_bytes: AtomicU64,
    waiting_bytes: AtomicU64,
    /// Locked while a task compacts and disarms.
    running: Arc<tokio::sync::Mutex<()>>,
}

impl Recovery {
    pub(super) fn new(
        mode: QuotaRecovery,
        limit: u64,
        raft: RaftHandle,
        store: Store,
        view: StateView,
        metrics: Arc<QuotaMetrics>,
    ) -> Self {
        Self {
            mode,
            limit,
            raft,
            store,
            view,
            metrics,
            reserve: Mutex::default(),
            admitted_bytes: AtomicU64::new(0),
            waiting_bytes: AtomicU64::new(0),
            running: Arc::default(),
        }
    }

    pub(super) fn admitted_bytes(&self) -> u64 {
        self.admitted_bytes.load(Relaxed)
    }

    pub(super) fn count_admitted(&self, cost: u64) -> Option<PendingWrite<'_>> {
        (cost >= MIN_COUNTED_BYTES).then(|| PendingWrite::new(&self.admitted_bytes, cost))
    }

    pub(super) fn is_active(&self) -> bool {
        match self.mode {
            _ if self.limit == 0 => false,
            QuotaRecovery::Kubernetes => is_kubernetes_store(&self.store),
            QuotaRecovery::Always => true,
            QuotaRecovery::Never => false,
        }
    }

    /// Returns whether the store recovers, or this is the first write of the compactor of a kube-apiserver with another
    /// prefix. The caller's permissions are not checked yet, so with authentication its request proves nothing.
    pub(super) fn applies_to(&self, request: &Request) -> bool {
        self.is_active()
            || self.mode == QuotaRecovery::Kubernetes
                && !self.view.is_auth_enabled()
                && puts(request).iter().any(|put| put.key == COMPACTOR_KEY)
    }

    /// Waits until there is space for a request of `cost` bytes. Returns false if there is none.
    pub(super) async fn admit(self: &Arc<Self>, request: &Request, cost: u64) -> bool {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let (space, has_alarm) = (self.space(), self.view.has_alarm(AlarmType::Nospace));
            let is_full = space.size() + cost >= self.limit;
            if has_alarm || is_full && space.excess().is_some() && !self.is_compacting() {
                self.start();
            }
            if !has_alarm && !self.must_wait(request, space) {
                return self.fits(request, space);
            }
            // Large writes cannot take the place of small ones.
            let max_waiting = MAX_WAITING_BYTES >> u32::from(cost >= MIN_COUNTED_BYTES);
            if Instant::now() >= deadline || self.waiting_bytes.load(Relaxed) >= max_waiting {
                return false;
            }
            let _waiting = PendingWrite::new(&self.waiting_bytes, cost);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn space(&self) -> Space {
        let current = self.store.in_use_bytes();
        let history = self.store.logical_bytes().saturating_sub(current);
        Space {
            limit: self.limit,
            current,
            history,
            admitted: self.admitted_bytes(),
        }
    }

    fn is_compacting(&self) -> bool {
        !self.store.compaction_done(self.store.compact_revision())
    }

    fn must_wait(&self, request: &Request, space: Space) -> bool {
        // Deletions at the newest revision are freed only after another write.
        let can_change = self.store.compact_revision() < self.store.revision()
            || self.is_compacting()
            || space.admitted > 0;
        can_change
            && limited_puts(request).any(|put| {
                let group = self
                    .store
                    .group_usage(self.store.grouping().prefix(&put.key));
                space.must_wait(group.history_bytes)
            })
    }

    /// Returns whether the current data has space for what the request adds.
    fn fits(&self, request: &Request, space: Space) -> bool {
        let mut growth = Growth::default();
        limited_puts(request).for_each(|put| growth += growth_of(put, &self.store));
        growth.bytes == 0
            || space.current + growth.bytes < self.limit
            || self.reserve.lock().spend(self.limit, space.current, growth)
    }

    /// Starts a task that compacts and disarms, unless there is one. It does not end with the request that needs it.
    fn start(self: &Arc<Self>) {
        let Ok(running) = self.running.clone().try_lock_owned() else {
            return;
        };
        let this = self.clone();
        tokio::spawn(async move {
            let _running = running;
            if let Err(error) = this.compact().await.and(this.disarm().await) {
                tracing::warn!(%error, "failed to free space at the quota; the next write tries again");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
    }

    async fn compact(&self) -> Result<(), Error> {
        let Some(excess) = self.space().excess().filter(|_| !self.is_compacting()) else {
            return Ok(());
        };
        let store = self.store.clone();
        let revision =
            metastore_blocking::spawn_blocking(move || store.revision_that_frees(excess));
        let revision = revision.await.map_err(Error::storage)?;
        if revision <= self.store.compact_revision() {
            return Ok(());
        }
        let (largest_group, usage) = largest_group(&self.store).unzip();
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        match self
            .raft
            .propose(command(Request::Compaction(request)))
            .await?
        {
            // Another member was faster.
            Err(ApplyError::Compacted) => return Ok(()),
            outcome => outcome?,
        };
        self.metrics.compactions.inc();
        tracing::warn!(
            revision,
            quota_size_bytes = self.limit,
            largest_group,
            largest_group_bytes = usage.map(|usage| usage.bytes),
            largest_group_history_bytes = usage.map(|usage| usage.history_bytes),
            "the store has reached its quota; compacted the oldest history"
        );
        Ok(())
    }

    /// Disarms the alarms NOSPACE of all members: older ones raise it, and so do those with other flags.
    async fn disarm(&self) -> Result<(), Error> {
        for alarm in self.view.alarms(AlarmType::Nospace) {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            self.raft
                .propose(command(Request::Alarm(request)))
                .await??;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(current: u64, history: u64) -> Space {
        Space {
            limit: 1000,
            current,
            history,
            admitted: 0,
        }
    }

    #[test]
    fn compacts_only_down_to_one_margin_below_the_quota() {
        assert_eq!(space(100, 900).excess(), Some(100));
        assert_eq!(space(100, 700).excess(), None);
        assert_eq!(space(990, 24).excess(), None, "too little history");
        assert_eq!(space(990, 60).excess(), Some(35), "some history stays");
    }

    #[test]
    fn the_group_with_the_history_waits_first() {
        let waiting = |history| [800, 0].map(|of_group| space(100, history).must_wait(of_group));
        assert_eq!(
            [950, 951, 1001].map(waiting),
            [[false, false], [true, false], [true, true]]
        );
        let admitted = 51;
        assert!(
            Space {
                admitted,
                ..space(100, 900)
            }
            .must_wait(800)
        );
    }

    #[test]
    fn no_write_waits_unless_a_compaction_is_due() {
        for current in (0..3000).step_by(7) {
            for space in (0..1200).map(|history| space(current, history)) {
                assert!(
                    !space.must_wait(u64::MAX) || space.excess().is_some(),
                    "{space:?}"
                );
            }
        }
    }
}
