//! The background task that flushes the state and purges the log. It decides how long log entries
//! are retained. It also regularly checks that the member's files still exist, and releases the
//! snapshots that were kept for interrupted transfers.
//!
//! An entry can be purged after the engine has flushed it and every follower has received it.
//! Entries for slow followers are retained up to a limit, which also depends on the free disk
//! space. A follower that is further behind needs a snapshot. Nothing is purged while this member
//! receives a snapshot (openraft issue 2116). Entries that the receiver of a snapshot will need are
//! purged only if disk space is scarce. No entry is purged before it is flushed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::Severity;
use openraft::async_runtime::WatchReceiver;
use openraft::{LogIdOptionExt, LogIndexOptionExt};

use super::log_budget::LogBudget;
use crate::apply::flush::StateFlusher;
use crate::damage::file_check::{FileCheck, Remedy};
use crate::error::DataState;
use crate::replica::Replica;
use crate::rpc::snapshot_receiver::SnapshotReceiver;
use crate::snapshot::SnapshotCache;
use crate::timeouts::SYNC_STALL_TIMEOUT;
use crate::types::error_cause::is_corruption;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A flush is due when the log has grown by this size since the last flush, or when that flush is
/// older than `MAX_UNFLUSHED_AGE`.
const MAX_UNFLUSHED_BYTES: u64 = 128 << 20;
const MAX_UNFLUSHED_AGE: Duration = Duration::from_secs(60);
/// This many of the newest entries are retained even if no follower is known to lack them. Only the
/// leader knows what the followers lack, and this member may become the leader.
const RECENT_ENTRIES: u64 = 10_000;
/// The maximum size of those newest entries while all members respond.
const RECENT_BYTES: u64 = 64 << 20;
/// How long a follower that acknowledges nothing can postpone a purge. By then a follower whose
/// sync hangs rejects snapshots, so it cannot postpone the purge as their receiver either.
const FOLLOWER_TIMEOUT: Duration = SYNC_STALL_TIMEOUT.saturating_add(Duration::from_secs(5));
/// For how long the requests to such a follower are abandoned, once in each round of the task. Once
/// is not enough, because openraft can have another request ready behind the one that hangs.
const RELEASE_TIME: Duration = POLL_INTERVAL.saturating_mul(2);

pub(crate) struct LogRetention {
    pub(crate) replica: Arc<Replica>,
    pub(crate) store: Store,
    pub(crate) files: Arc<FileCheck>,
    pub(crate) flusher: Arc<StateFlusher>,
    pub(crate) receiver: Arc<SnapshotReceiver>,
    pub(crate) snapshot_cache: Arc<SnapshotCache>,
    /// Maximum size of the log that is retained for a slow follower.
    pub(crate) max_log_bytes: u64,
    /// Whether the log and the engine are on one file system.
    pub(crate) shares_disk: bool,
}

/// The progress of the member at one moment, such as that of the last flush.
struct FlushPoint {
    /// The number of bytes that the log has written since it was opened.
    bytes: u64,
    /// The index after the last applied entry.
    applied: u64,
    at: Instant,
}

impl LogRetention {
    /// Runs until raft is stopped.
    pub(crate) async fn run(self) {
        let mut tick = tokio::time::interval(POLL_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut flushed = self.now();
        // After a downtime the log may exceed its limit.
        let mut purge_due = true;
        let mut requested = RequestedPurge::default();

        while !self.replica.shared.is_stopped() {
            tick.tick().await;
            if self.files.is_gone() {
                return;
            }
            self.files.collect_corrupt_reads();

            let budget = self.budget();
            requested.is_urgent = budget.is_scarce();
            self.release_stalled_followers(&mut requested);

            self.snapshot_cache.expire();
            if self.receiver.may_have_partial() {
                let receiver = self.receiver.clone();
                // This fails only when the runtime is shut down.
                let _ = metastore_blocking::spawn_blocking(move || receiver.expire()).await;
            }
            if self.receiver.is_busy() {
                continue;
            }

            // The scrub may ask for a flush or a purge, to get rid of a damaged file.
            let now = self.now();
            let remedy = self.files.remedy.lock().take();
            let damaged_end = match remedy {
                Some(Remedy::Purge(end)) => Some(end),
                Some(Remedy::Flush) | None => None,
            };

            // Entries that should be purged must be flushed first. `is_unflushed` tells whether the
            // entries before an index are applied, but not yet durable. So besides the regular
            // flush, there is one for a log that is too long, and one for each kind of remedy.
            let is_unflushed =
                |end| self.flusher.durable().last_log_id.next_index() < end && end <= now.applied;
            let excess_end = self.excess_end(budget.max_retained_bytes());
            if damaged_end.is_some() || excess_end.is_some() {
                purge_due = true;
            }
            if self.is_due(&flushed, &now)
                || (now.applied > flushed.applied && excess_end.is_some_and(is_unflushed))
                || remedy == Some(Remedy::Flush)
                || damaged_end.is_some_and(is_unflushed)
            {
                if self.flush().await {
                    purge_due = true;
                }
                flushed = now;
            }

            if (purge_due || self.replica.disk_space.is_full()) && !self.receiver.is_busy() {
                requested.end = requested.end.max(self.purge(damaged_end).await);
                purge_due = false;
            }
        }
    }

    fn now(&self) -> FlushPoint {
        FlushPoint {
            bytes: self.replica.log.bytes_appended(),
            applied: self.replica.shared.applied(),
            at: Instant::now(),
        }
    }

    fn budget(&self) -> LogBudget {
        let flush_bytes = if self.shares_disk {
            self.store.engine().estimated_flush_bytes()
        } else {
            0
        };
        LogBudget {
            // If the free space is unknown, only the configured limit applies.
            free_bytes: self.replica.log.wal().free_bytes().unwrap_or(u64::MAX / 2),
            log_bytes: self.replica.log.retained_bytes(),
            flush_bytes,
            is_full: self.replica.disk_space.is_full(),
        }
    }

    /// Returns the index after the last entry that must be purged so that about `bytes` of the log
    /// remain; none if the log is not longer.
    fn excess_end(&self, bytes: u64) -> Option<u64> {
        let last = self.replica.log.purge_index_for(bytes)?;
        Some(last + 1)
    }

    /// Returns the index of the first of the newest entries, which are retained in any case.
    /// `durable` is the index after the last flushed entry.
    fn recent_start(&self, durable: u64) -> u64 {
        let start = durable.saturating_sub(RECENT_ENTRIES);
        let Replica { shared, peers, .. } = &*self.replica;
        let responds = |id| id == shared.member_id || peers.active_for(id).is_some();
        // While a member is down, the limit for the size does not apply, so that it is more likely
        // to need no snapshot when it returns.
        if shared
            .members()
            .iter()
            .all(|member| responds(MemberId::new(member.id)))
        {
            start.max(self.excess_end(RECENT_BYTES).unwrap_or(0))
        } else {
            start
        }
    }

    /// Returns whether a regular flush is due. `last` describes the previous one.
    fn is_due(&self, last: &FlushPoint, now: &FlushPoint) -> bool {
        // The memory engine writes its whole state with each flush, so it flushes less often.
        let max_unflushed_bytes = MAX_UNFLUSHED_BYTES
            .max(self.store.engine().estimated_flush_bytes() / 2)
            .min(self.max_log_bytes / 2);

        let bytes = now.bytes - last.bytes;
        let is_old = last.at.elapsed() > MAX_UNFLUSHED_AGE && bytes > 1 << 20;
        now.applied > last.applied
            && (bytes >= max_unflushed_bytes || is_old || self.replica.disk_space.is_full())
    }

    /// Makes the state durable and notifies openraft. Returns whether both succeeded.
    async fn flush(&self) -> bool {
        let flusher = self.flusher.clone();
        let result = metastore_blocking::spawn_blocking(move || flusher.flush()).await;
        if let Err(error) = result.unwrap_or_else(|panicked| Err(io::Error::other(panicked))) {
            tracing::warn!(error = %error, "failed to flush the state; the log is retained");
            let is_transient = matches!(
                error.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::Interrupted
            );
            if is_corruption(&error) {
                self.replica.shared.damage.set(Severity::Halted, &error);
            } else if !is_transient && !self.replica.shared.is_stopped() {
                self.replica
                    .disk_space
                    .set_failed(&error.to_string(), DataState::MayBeOnlyCopy);
            }
            return false;
        }

        // openraft purges only entries that its last snapshot includes.
        let durable = self.flusher.durable().last_log_id;
        if self.replica.raft.trigger().snapshot().await.is_err() {
            return false;
        }
        let wait = self.replica.raft.wait(Some(Duration::from_secs(60)));
        let updated = wait.metrics(|metrics| metrics.snapshot >= durable, "the flush is known");
        updated.await.is_ok()
    }

    /// Ends openraft's wait for followers that are connected, but store nothing. openraft postpones
    /// a purge as long as a follower has not acknowledged the entries that were sent to it.
    fn release_stalled_followers(&self, requested: &mut RequestedPurge) {
        if self.replica.log.purged().next_index() >= requested.end {
            return;
        }

        for id in requested.stalled_followers(follower_progress(&self.replica), Instant::now()) {
            if let Some(links) = self.replica.links(id) {
                tracing::warn!(
                    remote_peer_id = format_args!("{id:x}"),
                    is_disk_space_scarce = requested.is_urgent,
                    "a follower acknowledges no entries; purging the log without it"
                );
                links.log.abandon_requests();
            }
        }
    }

    /// Requests a purge of the entries that are durable and no longer needed, and returns the index
    /// after the last of them. The entries before `damaged_end` are not retained for followers.
    async fn purge(&self, damaged_end: Option<u64>) -> u64 {
        if self.files.is_gone() {
            return 0;
        }

        let budget = self.budget();
        let durable = self.flusher.durable().last_log_id.next_index();
        // A corrupt member retains as much as it may. Its log may have the only copy of a damaged
        // value, and it cannot send a snapshot to a follower instead of the entries.
        let is_damaged = self.replica.shared.damage.severity() >= Severity::Corrupt;
        let max_bytes = if is_damaged && !budget.is_full {
            self.max_log_bytes
        } else {
            self.max_log_bytes.min(budget.max_retained_bytes())
        };

        let slowest_follower = follower_progress(&self.replica).into_values().min();
        let retained = RetentionNeeds {
            durable,
            recent: self.recent_start(durable),
            // For a corrupt member, 0 acts like a follower that lacks all entries.
            followers: if is_damaged {
                Some(0)
            } else {
                slowest_follower
            },
            too_many_bytes: self.excess_end(max_bytes).max(damaged_end),
            lacks_space: budget.is_full || budget.is_scarce(),
        };

        let select_end = |transfer| retained.purge_end(transfer);
        let end = self.snapshot_cache.plan_purge(select_end);
        if end > 0 {
            let _ = self.replica.raft.trigger().purge_log(end - 1).await;
        }
        end
    }
}

/// A purge that openraft may have postponed.
#[derive(Debug, Default)]
struct RequestedPurge {
    /// The index after the last entry to purge.
    end: u64,
    /// For each follower that lacks such an entry: the index after its last entry, and since when
    /// that index is unchanged.
    behind: BTreeMap<MemberId, (u64, Instant)>,
    /// Whether disk space is so scarce that the purge waits for no follower.
    is_urgent: bool,
}

impl RequestedPurge {
    /// Returns the followers that postpone the purge and have made no progress for
    /// [`FOLLOWER_TIMEOUT`]. If the purge is urgent, returns all followers that postpone it.
    /// `progress` has the index after the last entry of each follower.
    fn stalled_followers(
        &mut self,
        mut progress: BTreeMap<MemberId, u64>,
        now: Instant,
    ) -> Vec<MemberId> {
        progress.retain(|_, matched| *matched < self.end);
        if self.is_urgent {
            return progress.into_keys().collect();
        }

        // The time of a follower starts again whenever it makes progress.
        self.behind
            .retain(|id, (matched, _)| progress.get(id) == Some(matched));
        for (id, matched) in progress {
            self.behind.entry(id).or_insert((matched, now));
        }

        // A stalled follower is forgotten after `RELEASE_TIME`, so its time then starts again.
        let mut stalled = Vec::new();
        self.behind.retain(|id, (_, since)| {
            if now - *since >= FOLLOWER_TIMEOUT {
                stalled.push(*id);
            }
            now - *since < FOLLOWER_TIMEOUT + RELEASE_TIME
        });
        stalled
    }
}

/// The limits from which the end of a purge follows. Each number is the index after an entry.
#[derive(Debug, Clone, Copy)]
struct RetentionNeeds {
    /// The state is durable up to here.
    durable: u64,
    /// The entries from here on are retained although no follower is known to lack them.
    recent: u64,
    /// Every follower has the log up to here; none if this member has no followers.
    followers: Option<u64>,
    /// The log must be purged up to here to stay within its limit; none if it is within it.
    too_many_bytes: Option<u64>,
    /// Whether disk space is so scarce that nothing is retained for the receiver of a snapshot.
    lacks_space: bool,
}

impl RetentionNeeds {
    /// Returns the index after the last entry to purge; 0 if there is none. The receiver of a
    /// snapshot will need the log from `transfer` on.
    fn purge_end(self, transfer: Option<u64>) -> u64 {
        let unneeded = self.recent.min(self.followers.unwrap_or(self.recent));
        let end = unneeded.max(self.too_many_bytes.unwrap_or(0));
        let end = match transfer {
            Some(needed) if !self.lacks_space => end.min(needed),
            _ => end,
        };
        end.min(self.durable)
    }
}

/// Returns for each follower of this member the index after the last entry that it has.
fn follower_progress(replica: &Replica) -> BTreeMap<MemberId, u64> {
    let metrics = replica.raft.metrics();
    let metrics = metrics.borrow_watched();
    let members = metrics.replication.iter().flatten();
    let followers = members.filter(|(id, _)| **id != replica.shared.member_id);
    followers
        .map(|(id, matched)| (*id, matched.next_index()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberId = MemberId::new(1);
    const M2: MemberId = MemberId::new(2);
    const M3: MemberId = MemberId::new(3);

    const NEEDS: RetentionNeeds = RetentionNeeds {
        durable: 100_000,
        recent: 90_000,
        followers: None,
        too_many_bytes: None,
        lacks_space: false,
    };

    #[test]
    fn entries_are_never_purged_before_they_are_flushed() {
        let mut retained = RetentionNeeds {
            too_many_bytes: Some(200_000),
            lacks_space: true,
            ..NEEDS
        };
        assert_eq!(retained.purge_end(None), 100_000);
        retained.durable = 0;
        assert_eq!(retained.purge_end(None), 0);
    }

    #[test]
    fn entries_for_followers_are_kept_up_to_a_size() {
        let mut retained = RetentionNeeds {
            followers: Some(5_000),
            ..NEEDS
        };
        assert_eq!(NEEDS.purge_end(None), 90_000);
        assert_eq!(retained.purge_end(None), 5_000);
        retained.too_many_bytes = Some(60_000);
        assert_eq!(retained.purge_end(None), 60_000);
    }

    #[test]
    fn only_a_follower_that_is_behind_and_makes_no_progress_has_stalled() {
        let mut requested = RequestedPurge {
            end: 100,
            ..RequestedPurge::default()
        };
        let start = Instant::now();
        let mut stalled = |slow, elapsed| {
            requested.stalled_followers([(M1, 100), (M2, slow), (M3, 50)].into(), start + elapsed)
        };
        assert!(stalled(10, Duration::ZERO).is_empty());
        assert!(stalled(11, FOLLOWER_TIMEOUT / 2).is_empty());
        assert_eq!(stalled(11, FOLLOWER_TIMEOUT), [M3]);
        assert_eq!(stalled(12, FOLLOWER_TIMEOUT + RELEASE_TIME), [M3]);
        assert!(stalled(12, FOLLOWER_TIMEOUT + RELEASE_TIME + POLL_INTERVAL).is_empty());
    }

    #[test]
    fn an_urgent_purge_waits_for_no_follower() {
        let mut requested = RequestedPurge {
            end: 100,
            is_urgent: true,
            ..RequestedPurge::default()
        };
        let progress = [(M1, 100), (M2, 99)].into();
        assert_eq!(requested.stalled_followers(progress, Instant::now()), [M2]);
    }

    #[test]
    fn entries_for_a_snapshot_transfer_are_kept_unless_disk_space_is_scarce() {
        let mut retained = RetentionNeeds {
            too_many_bytes: Some(95_000),
            ..NEEDS
        };
        assert_eq!(retained.purge_end(Some(40_000)), 40_000);
        retained.lacks_space = true;
        assert_eq!(retained.purge_end(Some(40_000)), 95_000);
    }
}
