//! Keeps a store usable when it reaches its quota. The admission of writes uses this instead of the
//! alarm NOSPACE, under which kube-apiserver can neither compact nor delete objects with
//! finalizers. By default, only a store of Kubernetes recovers in this way.
//!
//! The member compacts the oldest revisions. Meanwhile the store may exceed its quota by a margin,
//! and beyond that margin writes wait. If current data fills the quota, only writes that add little
//! or nothing are accepted.

use std::sync::Arc;
use std::time::Duration;

use metastore_mvcc::Store;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest};
use metastore_proto::requests::command;
use metastore_raft::RaftHandle;
use metastore_state_machine::{Error as ApplyError, StateView};

use super::growth::{COMPACTOR_KEY, measure_puts};
use super::report::{QuotaMetrics, largest_group};
use super::waiting::{LARGE_WRITE_BYTES, Reason, WaitingWrites};
use crate::command_cost::{Operation, measure};
use crate::error::Error;
use crate::kubernetes::is_kubernetes_store;
use crate::options::QuotaRecovery;

/// The margin is the quota divided by this number. A compaction aims at the quota less one margin.
const MARGIN_SHARE: u64 = 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The sizes in bytes that decide whether to compact, and whether a write waits.
#[derive(Debug, Clone, Copy)]
struct Space {
    /// The quota of the store.
    limit: u64,
    /// The size of the current revisions.
    current: u64,
    /// The size of the old revisions, which a compaction can remove.
    old_revisions: u64,
    /// The size of the writes that this member has admitted and not applied.
    admitted: u64,
}

impl Space {
    fn margin(self) -> u64 {
        self.limit / MARGIN_SHARE
    }

    fn size(self) -> u64 {
        self.current + self.old_revisions
    }

    /// Returns the bytes that a compaction should free, or `None` if it would free too little to be
    /// worth it. The newest of the old revisions always stay, at least a quarter of a margin, for
    /// watchers and paginated lists.
    fn excess(self) -> Option<u64> {
        // `room` is the size of old revisions that fits beside the current data, one margin below
        // the quota.
        let room = (self.limit - self.margin()).saturating_sub(self.current);
        let excess = self
            .old_revisions
            .saturating_sub(room.max(self.margin() / 4));
        (excess > self.margin() / 8).then_some(excess)
    }

    /// Returns whether a group whose old revisions have this size holds at least a quarter of all
    /// old revisions.
    fn is_much_old_data(self, of_group: u64) -> bool {
        of_group >= self.old_revisions / 4
    }

    /// Returns whether a write must wait for a compaction. A group that holds much of the old
    /// revisions gets only half of the margin, so that writes to other groups can go on.
    fn must_wait(self, has_much_old_data: bool) -> bool {
        let margin = if has_much_old_data {
            self.margin() / 2
        } else {
            self.margin()
        };
        // If current data alone exceeds the quota, the margin starts at its size, because no
        // compaction can get below that.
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
    waiting: Arc<WaitingWrites>,
    /// This lock is held while a task compacts and disarms the alarms.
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
        waiting: Arc<WaitingWrites>,
    ) -> Self {
        Self {
            mode,
            limit,
            raft,
            store,
            view,
            metrics,
            waiting,
            running: Arc::default(),
        }
    }

    /// Returns whether this store recovers at its quota.
    pub(super) fn is_active(&self) -> bool {
        match self.mode {
            _ if self.limit == 0 => false,
            QuotaRecovery::Kubernetes => is_kubernetes_store(&self.store),
            QuotaRecovery::Always => true,
            QuotaRecovery::Never => false,
        }
    }

    /// Returns whether a command shows that this is a store of Kubernetes, and so recovers,
    /// although no stored key shows that yet. That is a write of kube-apiserver's compactor.
    pub(super) fn is_activated_by(&self, command: &Command) -> bool {
        self.limit > 0
            && self.mode == QuotaRecovery::Kubernetes
            && measure(
                command,
                |operation| matches!(operation, Operation::Put(put) if put.key == COMPACTOR_KEY),
            )
    }

    /// Starts the recovery if a command that adds `bytes` needs it. Returns what the command must
    /// wait for, or `None` if it can go on. `admitted` is the size of the writes in flight, and
    /// `is_behind` returns whether earlier writes already wait for a given reason.
    ///
    /// The start and the wait are decided from the same sizes, so no write waits for a compaction
    /// that has not been started.
    pub(super) fn make_room(
        self: &Arc<Self>,
        command: &Command,
        bytes: u64,
        admitted: u64,
        is_behind: impl Fn(&Reason) -> bool,
    ) -> Option<Reason> {
        // While the alarm is raised, every write that needs space waits until the task has disarmed
        // it.
        if self.view.has_no_space_alarm() {
            self.start();
            return Some(Reason::Alarm);
        }

        let is_compacting = self.is_compacting();
        // If the newest revision is compacted already, no further compaction is possible. Keys that
        // were deleted at that revision are then freed only after another write.
        let can_compact = !is_compacting && self.store.compact_revision() < self.store.revision();
        let space = self.space(admitted);
        if can_compact && space.size() + bytes >= self.limit && space.excess().is_some() {
            self.start();
        }

        // Only a command with a put to which a quota applies can have to wait. `measure_puts`
        // returns whether the closure is true for any such put.
        let has_puts = measure_puts(command, |_| true);
        let has_much_old_data = measure_puts(command, |put| {
            let group = self.store.grouping().prefix(&put.key);
            space.is_much_old_data(self.store.group_usage(group).history_bytes)
        });
        let reason = Reason::Compaction {
            has_much_old_data,
            is_large: bytes >= LARGE_WRITE_BYTES,
        };

        // Waiting only helps if a compaction or the end of a write in flight can change the sizes.
        // A write also waits if earlier ones wait for the same reason, so that it does not overtake
        // them.
        let can_change = can_compact || is_compacting || admitted > 0;
        let must_wait = can_change && space.must_wait(has_much_old_data) || is_behind(&reason);
        if has_puts && must_wait {
            Some(reason)
        } else {
            None
        }
    }

    fn space(&self, admitted: u64) -> Space {
        let current = self.store.in_use_bytes();
        Space {
            limit: self.limit,
            current,
            old_revisions: self.store.logical_bytes().saturating_sub(current),
            admitted,
        }
    }

    fn is_compacting(&self) -> bool {
        !self.store.compaction_done(self.store.compact_revision())
    }

    /// Starts a task that compacts and disarms the alarms, unless such a task is running. The task
    /// continues even if the request that needs it ends.
    fn start(self: &Arc<Self>) {
        let Ok(running) = self.running.clone().try_lock_owned() else {
            return;
        };
        let this = self.clone();
        tokio::spawn(async move {
            // The alarms are disarmed even if the compaction has failed. They would also reject the
            // writes that free space, and the admission limits the size without them.
            let compacted = this.compact().await;
            let disarmed = this.disarm().await;
            if let Err(error) = compacted.and(disarmed) {
                tracing::warn!(%error, "failed to free space at the quota; the next write tries again");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            drop(running);
            this.waiting.wake();
        });
    }

    /// Proposes a compaction that frees the excess of old revisions, if one is needed.
    async fn compact(&self) -> Result<(), Error> {
        let Some(excess) = self.space(0).excess() else {
            return Ok(());
        };
        if self.is_compacting() {
            return Ok(());
        }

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
            // Another member has compacted this revision first.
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

    /// Disarms the alarms NOSPACE of all members. This member raises none, but members of an older
    /// version do, and so do members whose flags disable the recovery.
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

    fn space(current: u64, old_revisions: u64) -> Space {
        Space {
            limit: 1000,
            current,
            old_revisions,
            admitted: 0,
        }
    }

    #[test]
    fn compacts_only_down_to_one_margin_below_the_quota() {
        assert_eq!(space(100, 900).excess(), Some(100));
        assert_eq!(space(100, 700).excess(), None);
        assert_eq!(space(990, 24).excess(), None, "too few old revisions");
        assert_eq!(space(990, 60).excess(), Some(35), "some old revisions stay");
    }

    #[test]
    fn the_group_with_the_old_revisions_waits_first() {
        let waiting = |old_revisions| {
            let space = space(100, old_revisions);
            [800, 0].map(|of_group| space.must_wait(space.is_much_old_data(of_group)))
        };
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
            .must_wait(true)
        );
    }

    #[test]
    fn no_write_waits_unless_a_compaction_is_due() {
        for current in (0..3000).step_by(7) {
            for space in (0..1200).map(|old_revisions| space(current, old_revisions)) {
                assert!(
                    !space.must_wait(true) || space.excess().is_some(),
                    "{space:?}"
                );
            }
        }
    }
}
