//! Monitors the disk space for the log and for the engine, and records a permanent failure of the
//! engine. Proposals and append requests ask here whether there is space for their commands.
//!
//! Guarantees that commands that need disk space are rejected while there is still some left for
//! what must continue: votes, entries in flight, and the flush after which the log can be purged.
//! The node, which starts raft, defines which commands need disk space.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metastore_files::Space;
use metastore_mvcc::{Health, Store};
use metastore_proto::commandpb::{Command, Entry};
use metastore_wal::{LogSpace, SpaceCallback};
use prost::Message;
use tokio::sync::watch;

use crate::error::{DataState, Failure};
use crate::shared_state::SharedState;
use crate::types::Proposal;

/// Bytes that are left free on the engine's file system for its flushes and merges.
const RESERVED_BYTES: u64 = 64 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval while at least [`AMPLE_BYTES`] are free, which hardly any disk can write in that
/// time.
const AMPLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
const AMPLE_BYTES: u64 = 4 << 30;

/// Returns whether a command needs more disk space than it frees.
pub type NeedsSpace = fn(&Command) -> bool;

/// The state of the member's disks.
pub(crate) struct DiskSpace {
    needs_space: NeedsSpace,
    /// Whether there is no disk space for the log.
    log_full: AtomicBool,
    /// Whether the engine failed to write because the disk is full.
    engine_full: AtomicBool,
    /// Whether the engine's disk is almost full.
    disk_full: AtomicBool,
    /// Whether any of the three flags above is set.
    full: watch::Sender<bool>,
    /// The number of entries that the leader had committed when this member last rejected entries
    /// or a snapshot for lack of space.
    committed_at_rejection: AtomicU64,
    /// Why the engine has failed permanently; none while it works.
    failure: watch::Sender<Option<Failure>>,
}

impl DiskSpace {
    pub(crate) fn new(needs_space: NeedsSpace) -> Arc<Self> {
        Arc::new(Self {
            needs_space,
            log_full: AtomicBool::new(false),
            engine_full: AtomicBool::new(false),
            disk_full: AtomicBool::new(false),
            full: watch::Sender::default(),
            committed_at_rejection: AtomicU64::new(0),
            failure: watch::Sender::default(),
        })
    }

    /// Returns the callback with which the log reports whether it has space.
    pub(crate) fn log_space_callback(self: &Arc<Self>) -> SpaceCallback {
        let this = self.clone();
        Arc::new(move |space| this.set_full(&this.log_full, space == LogSpace::Full))
    }

    pub(crate) fn follow_store_health(self: &Arc<Self>, store: &Store) {
        let this = self.clone();
        store.on_health(Arc::new(move |health| this.update_engine_health(health)));
        self.update_engine_health(&store.health());
    }

    fn update_engine_health(&self, health: &Health) {
        self.set_full(&self.engine_full, matches!(health, Health::NoSpace(_)));
        match health {
            Health::Failed(reason) => self.set_failed(reason, DataState::MayBeOnlyCopy),
            // Corruption is no failure here: the member is halted instead, and keeps its vote.
            Health::Corrupt(_) | Health::Healthy | Health::NoSpace(_) => {}
        }
    }

    /// Records that the engine has failed permanently.
    pub(crate) fn set_failed(&self, reason: &str, data: DataState) {
        let reason = format!("the storage engine has failed: {reason}");
        self.failure.send_replace(Some(Failure { reason, data }));
    }

    /// Sets one of the three flags, and notifies the tasks that wait for a full disk.
    fn set_full(&self, reason: &AtomicBool, is_full: bool) {
        reason.store(is_full, Relaxed);
        self.full.send_if_modified(|full| {
            let was_full = std::mem::replace(full, self.is_full());
            was_full != *full
        });
    }

    /// Resolves when commands that need disk space must be rejected.
    pub(crate) async fn wait_full(&self) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.full.subscribe().wait_for(|full| *full).await;
    }

    /// Returns whether commands that need disk space must be rejected.
    pub(crate) fn is_full(&self) -> bool {
        self.log_full.load(Relaxed)
            || self.engine_full.load(Relaxed)
            || self.disk_full.load(Relaxed)
    }

    /// Records that entries or a snapshot were rejected when the leader had committed at least this
    /// many entries.
    pub(crate) fn record_rejection(&self, committed: u64) {
        self.committed_at_rejection.store(committed, Relaxed);
    }

    /// Returns whether a log of this length lacks committed entries for which there is no space.
    pub(crate) fn blocks_replication(&self, log_length: u64) -> bool {
        self.is_full() && log_length < self.committed_at_rejection.load(Relaxed)
    }

    pub(crate) fn rejects_command(&self, command: &Command) -> bool {
        self.is_full() && (self.needs_space)(command)
    }

    /// Returns whether a proposal must be rejected. An invalid proposal is rejected elsewhere.
    pub(crate) fn rejects_proposal(&self, proposal: &Proposal) -> bool {
        let needs_space = |proposal: &Proposal| {
            // The bytes are decoded again, because the proposal's decoded form must stay available
            // for the task that applies it.
            let entry = Entry::decode(proposal.encoded());
            entry.is_ok_and(|entry| entry.commands.iter().any(self.needs_space))
        };
        self.is_full() && needs_space(proposal)
    }

    /// Resolves with the reason when the engine has failed permanently.
    pub(crate) async fn wait_failed(&self) -> Failure {
        let mut receiver = self.failure.subscribe();
        // The sender lives in self, so the wait cannot end early.
        let _ = receiver.wait_for(Option::is_some).await;
        let failure = receiver.borrow().clone();
        failure.unwrap_or_default()
    }

    /// Monitors the disk of `directory` until raft is stopped.
    pub(crate) async fn monitor_disk(
        self: Arc<Self>,
        directory: PathBuf,
        shared: Arc<SharedState>,
    ) {
        while !shared.is_stopped() {
            // If the free space is unknown, the disk does not count as full.
            let available = Space::of_path(&directory)
                .ok()
                .map(|space| space.free_bytes);
            let is_full = available.is_some_and(|available| available < RESERVED_BYTES);
            if self.disk_full.load(Relaxed) != is_full {
                self.set_full(&self.disk_full, is_full);
                let directory = directory.display().to_string();
                if is_full {
                    tracing::warn!(directory, "the disk is almost full; rejecting writes")
                } else {
                    tracing::info!(directory, "disk space is available again")
                }
            }

            let is_ample = available.is_some_and(|available| available >= AMPLE_BYTES);
            let interval = if is_ample {
                AMPLE_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            };
            tokio::time::sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use metastore_proto::commandpb::command::Request;
    use metastore_proto::etcdserverpb::{CompactionRequest, PutRequest};
    use metastore_proto::requests::command;

    use super::*;

    fn proposal(requests: Vec<Request>) -> Proposal {
        Proposal::from_entry(Entry {
            format: 1,
            origin: 1,
            sequence: 1,
            commands: requests.into_iter().map(command).collect(),
        })
    }

    fn is_put(command: &Command) -> bool {
        matches!(command.request, Some(Request::Put(_)))
    }

    #[test]
    fn a_full_disk_rejects_only_commands_that_need_space() {
        let disk_space = DiskSpace::new(is_put);
        let put = || Request::Put(PutRequest::default());
        let compaction = || Request::Compaction(CompactionRequest::default());
        assert!(!disk_space.rejects_proposal(&proposal(vec![put()])));
        for flag in [
            &disk_space.log_full,
            &disk_space.engine_full,
            &disk_space.disk_full,
        ] {
            flag.store(true, Relaxed);
            assert!(disk_space.rejects_proposal(&proposal(vec![compaction(), put()])));
            assert!(!disk_space.rejects_proposal(&proposal(vec![compaction()])));
            flag.store(false, Relaxed);
        }
        assert!(!disk_space.is_full());
    }

    #[test]
    fn the_log_reports_its_free_disk_space() {
        let disk_space = DiskSpace::new(is_put);
        let callback = disk_space.log_space_callback();
        let mut waiting = Box::pin(disk_space.wait_full());
        assert!(waiting.as_mut().now_or_never().is_none());
        callback(LogSpace::Full);
        assert!(disk_space.is_full() && waiting.now_or_never().is_some());
        disk_space.update_engine_health(&Health::NoSpace("full".into()));
        callback(LogSpace::Available);
        assert!(disk_space.is_full() && disk_space.wait_full().now_or_never().is_some());
        disk_space.update_engine_health(&Health::Healthy);
        assert!(!disk_space.is_full() && disk_space.wait_full().now_or_never().is_none());
    }

    #[tokio::test]
    async fn an_engine_failure_is_reported_to_later_waiters() {
        let disk_space = DiskSpace::new(is_put);
        disk_space.update_engine_health(&Health::NoSpace("full".into()));
        assert!(disk_space.is_full());
        disk_space.update_engine_health(&Health::Healthy);
        disk_space.update_engine_health(&Health::Failed("on fire".into()));
        let failure = disk_space.wait_failed().await;
        assert!(failure.reason.ends_with("on fire"));
        assert_eq!(failure.data, DataState::MayBeOnlyCopy);
        disk_space.set_failed("wrong checksum", DataState::Corrupt);
        assert_eq!(disk_space.wait_failed().await.data, DataState::Corrupt);
    }
}
