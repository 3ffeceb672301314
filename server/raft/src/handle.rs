//! The interface of this crate for the node. A [`RaftHandle`] starts the member's part of the raft
//! group, proposes commands, orders reads, transfers leadership, and stops raft.

mod bootstrap;
mod force_new;
mod options;
mod peer_port;
mod replacement;
mod start;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_metrics::{Collect, Scrape, report};
use metastore_proto::FeatureLevel;
use metastore_proto::commandpb::Command;
use metastore_proto::{Damage, Severity};
use metastore_state_machine::Outcome;
use openraft::async_runtime::WatchReceiver;
use tokio::runtime::Handle;

use crate::damage::file_check::FileCheck;
use crate::error::{DataState, Failure, ProposeError, ReadError};
use crate::leadership_io::transfer;
use crate::lease_requests::{self, Renewal};
use crate::membership::{progress, removal};
use crate::peer_check::history::has_history_of_cluster;
use crate::proposal::queue::{ProposalFlow, Queue, Submitter};
use crate::read::batcher::{ReadIndexBatcher, RoundCost};
use crate::read::read_index;
use crate::replica::{LogProgress, Replica};
use crate::rpc::grpc_service::PeerService;
use crate::rpc::prober::PeerProber;
use crate::rpc::request_handler::PeerRequestHandler;
use crate::shared_state::Leadership;
use crate::shared_state::waiters::Waiter;

pub use options::{Options, Settings};
pub use replacement::{Replacer, Survey};

/// How long the exit after a failure of the engine is delayed. The cause may be a deletion of the
/// data directory that is still in progress, and a member whose files are gone must notice that
/// first.
const DELETION_GRACE_PERIOD: Duration = Duration::from_millis(200);

/// Positions in the log, counted from 1 as in etcd.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogIndexes {
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
}

/// This member's handle of the raft group. A clone is another handle.
#[derive(Clone)]
pub struct RaftHandle {
    replica: Arc<Replica>,
    queue: Arc<Queue>,
    files: Arc<FileCheck>,
    reads: ReadIndexBatcher,
    runtime: Handle,
    service: Arc<PeerService>,
    request_handler: Arc<PeerRequestHandler>,
    peer_idle_timeout: Duration,
    prober: Arc<PeerProber>,
}

impl Collect for RaftHandle {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let replica = &self.replica;
        replica.shared.group_metrics.collect_metrics(scrape);
        replica.log.metrics().collect_metrics(scrape);
        replica.peers.collect_metrics(scrape);

        let last = replica.raft.data_metrics().borrow_watched().last_log;
        let shared = &replica.shared;
        let blocked = shared
            .replication
            .blocked_paths(shared.member_id, replica.view().leader);
        let series = |path: [MemberId; 2]| (path.map(|id| format!("{id:x}")), true);

        report! { scrape,
            Gauge "etcd_server_proposals_pending" = self.pending_commands(), "The current number of pending proposals to commit.";
            Gauge "metastore_cluster_feature_level" = u64::from(self.feature_level().0), "The feature level that all members support.";
            Gauge "metastore_server_feature_level" = u64::from(FeatureLevel::SUPPORTED.0), "The feature level that this member supports.";
            Gauge "metastore_raft_last_index" = last.map_or(0, |id| id.index + 1), "Index of the last entry of the raft log, committed or not.";
            Gauge "metastore_raft_last_term" = last.map_or(0, |id| id.committed_leader_id().term), "Term of the last entry of the raft log.";
            Gauge "metastore_raft_log_bytes" = replica.log.retained_bytes(), "Bytes of the raft log that are kept.";
            Gauge "metastore_raft_replication_blocked" ["From", "To"] = blocked.into_iter().map(series), "1 while heartbeats pass between two members, but entries do not.";
            Gauge "metastore_storage_damage" = replica.shared.damage.severity() as u64, "Damage of the data files: 0 none, 1 being repaired, 2 reads fail, 3 entries are not applied, 4 the files are gone.";
            Gauge "metastore_storage_full" = self.is_disk_full(), "1 while writes are rejected for lack of disk space.";
            Gauge "metastore_raft_voters" = replica.shared.voters(), "Members whose votes count; one that was added gets its vote when it has caught up.";
        }
    }
}

impl RaftHandle {
    /// Proposes a command of this member itself, which goes before the waiting commands of clients.
    /// The future resolves when this member has applied the command.
    pub fn propose(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Outcome, ProposeError>> + Send {
        self.propose_from(Submitter::Member, command)
    }

    /// Changes the maximum size of the commands that wait for the log. The commands that are
    /// waiting already stay in the queue.
    pub fn set_max_queued_bytes(&self, bytes: usize) {
        self.queue.set_max_bytes(bytes);
    }

    /// Like [`Self::propose`], but for a command of a client, which waits for its connection's
    /// turn. `work` is the cost of applying the command. It is given as the number of bytes whose
    /// writing would take as long.
    pub fn propose_for_client(
        &self,
        flow: &ProposalFlow,
        work: u64,
        command: Command,
    ) -> impl Future<Output = Result<Outcome, ProposeError>> + Send {
        self.propose_from(Submitter::Client(flow, work), command)
    }

    /// Like [`Self::propose`], but for a command that this member proposes as the leader of `term`.
    /// When that term has ended, the command is dropped; it is not forwarded to another leader.
    pub async fn propose_as_leader(
        &self,
        term: u64,
        command: Command,
    ) -> Result<Outcome, ProposeError> {
        self.propose_from(Submitter::Leader(term), command).await
    }

    /// Queues the command before it returns, so that the returned future does not contain the
    /// command. That future must be small, because the futures of all writes contain it, and are
    /// moved several times.
    fn propose_from(
        &self,
        submitter: Submitter<'_>,
        command: Command,
    ) -> impl Future<Output = Result<Outcome, ProposeError>> + Send {
        let proposing = self.replica.shared.group_metrics.start_proposal();

        // The disk space is checked again later, for the whole entry. This check keeps a command
        // that needs space from failing the other commands of its entry.
        let queued = if self.replica.disk_space.rejects_command(&command) {
            Err(ProposeError::NoSpace)
        } else {
            let (waiter, outcome) = Waiter::new(Instant::now());
            self.queue
                .push(command, waiter, submitter)
                .map(|()| outcome)
        };

        async move {
            let outcome = match queued {
                Ok(outcome) => outcome.await.unwrap_or(Err(ProposeError::Stopped)),
                Err(error) => Err(error),
            };
            proposing.finish(&outcome);
            outcome
        }
    }

    /// Resolves when the state of this member includes everything that a client of any member has
    /// seen before the call.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        let replica = self.replica.clone();
        let round = move || {
            let replica = replica.clone();
            async move { read_index::run_read_index(&replica).await }
        };
        let cost = RoundCost::with_voters(self.replica.shared.voters());
        self.reads.wait_for_round(&self.runtime, cost, round).await
    }

    /// Returns whether a member that has caught up may serve clients: it has applied the entries of
    /// its leader, and not other entries with the same terms and indexes. A member that has never
    /// served also waits until these entries are durable. So a member that has served and has no
    /// log has lost data.
    ///
    /// The call first waits until the search for a twin has shown that this process may run.
    pub async fn confirm_history(&self) -> bool {
        let replica = &self.replica;
        replica.process.wait_cleared().await;

        let is_new = !replica
            .shared
            .members()
            .has_published(replica.shared.member_id.get());
        has_history_of_cluster(replica)
            && (!is_new || replica.log.wait_until_durable().await.is_ok())
    }

    /// Returns whether the cluster may have been imported from etcd, and has recorded no proposal
    /// of this member. Such a proposal proves that the member has switched to MetaStore.
    pub fn lacks_own_switch(&self) -> bool {
        self.replica.recorder.lacks_own_switch()
    }

    /// Returns the members that are known to have run MetaStore since an import from etcd,
    /// including removed ones.
    pub fn switched_members(&self) -> Vec<MemberId> {
        self.replica.recorder.switched_members()
    }

    /// Returns whether the state of this member certainly includes everything that a client of any
    /// member has seen, so that a linearizable read does not need [`Self::read_barrier`]. This is
    /// true only without other members.
    pub fn has_newest_state(&self) -> bool {
        self.replica.has_newest_state()
    }

    /// Resolves when this member has applied everything that was committed before the call. Unlike
    /// [`Self::read_barrier`], it also waits for entries that no client has seen yet.
    pub async fn wait_all_applied(&self) -> Result<(), ReadError> {
        read_index::wait_all_applied(&self.replica).await
    }

    /// Resolves when this member has applied the entry at `index`, which may never happen.
    pub async fn wait_applied(&self, index: u64) {
        self.replica.shared.wait_applied(index).await;
    }

    /// Returns the leader as far as this member knows it.
    pub fn leadership(&self) -> Leadership {
        self.replica.shared.leadership()
    }

    pub fn watch_leadership(&self) -> tokio::sync::watch::Receiver<Leadership> {
        self.replica.shared.watch_leadership()
    }

    /// Returns whether commands that need disk space are rejected.
    pub fn is_disk_full(&self) -> bool {
        self.replica.disk_space.is_full()
    }

    pub fn log_indexes(&self) -> LogIndexes {
        let committed = self.replica.committed().map_or(0, |index| index + 1);
        let applied = self.replica.shared.applied();
        LogIndexes {
            committed: committed.max(applied),
            applied,
        }
    }

    /// Returns the feature level that all members support, as far as this member knows. The level
    /// can fall at any time. This function takes locks, so it should not be called for each
    /// request.
    pub fn feature_level(&self) -> FeatureLevel {
        self.prober.levels.refresh()
    }

    /// Returns whether a sync of the log hangs while the other members keep up.
    pub fn is_log_stalled(&self) -> bool {
        self.replica.is_log_stalled.load(Relaxed)
    }

    /// Returns whether this member has given up its leadership because its entries did not get
    /// through, and the fault may persist.
    pub fn cannot_replicate(&self) -> bool {
        self.replica.shared.replication.cannot_replicate()
    }

    /// Returns the worst known damage of this member's files.
    pub fn damage(&self) -> Option<Damage> {
        self.replica.shared.damage.worst()
    }

    /// Checks whether the files of this member were deleted, moved or replaced. If so, nothing may
    /// be written under their paths.
    pub fn has_lost_files(&self) -> bool {
        self.files.is_gone()
    }

    /// Returns the number of commands that have not been applied yet.
    pub fn pending_commands(&self) -> usize {
        self.queue.len() + self.replica.shared.waiters.len()
    }

    /// Returns the runtime on which the peer port must be served. Raft runs on it as well, so that
    /// no message switches threads.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Renews a lease on the leader; returns none if it does not exist.
    pub async fn renew_lease(&self, id: i64) -> Result<Option<Renewal>, ReadError> {
        lease_requests::renew(&self.replica, &self.request_handler.leases, id).await
    }

    /// Returns the remaining whole seconds of a lease from the leader; none if it does not exist.
    pub async fn lease_remaining(&self, id: i64) -> Result<Option<i64>, ReadError> {
        lease_requests::remaining(&self.replica, &self.request_handler.leases, id).await
    }

    /// Transfers leadership to another voter, if this member leads and there is one. Resolves when
    /// another member leads, or after `limit` plus the time for the messages and syncs of an
    /// election.
    pub async fn transfer_leadership(&self, limit: Duration) {
        let replica = &self.replica;
        // The two round trips and syncs that are added are limited to the request timeout.
        let delays = replica.peers.longest_round_trip() + replica.log.metrics().last_sync_time();
        let limit = limit + (delays * 2).min(replica.timeouts.request_timeout);
        let transfer = transfer::transfer_leadership(replica, |_| true);
        if let Err(error) = tokio::time::timeout(limit, transfer).await {
            let local_member_id = format!("{:x}", replica.shared.member_id);
            tracing::warn!(local_member_id, %error, "leadership transfer failed");
        }
    }

    /// Transfers leadership to the voter `target`. Resolves when that member leads, which may never
    /// happen, so the caller must limit the time.
    pub async fn transfer_leadership_to(&self, target: MemberId) {
        transfer::transfer_leadership_to(&self.replica, target).await;
    }

    /// Returns how long a request may wait for the log.
    pub fn request_timeout(&self) -> Duration {
        self.replica.timeouts.request_timeout
    }

    /// Returns the ids of the voters, ascending. They match the table of members, except for a
    /// member that was just added or removed.
    pub fn voters(&self) -> Vec<MemberId> {
        let mut voters: Vec<MemberId> = self.replica.membership().voter_ids().collect();
        voters.sort_unstable();
        voters
    }

    /// Adds the duration of a snapshot that a client has requested to the same metric that has the
    /// durations of the snapshots for other members.
    pub fn record_client_snapshot(&self, took: Duration) {
        let metrics = &self.replica.shared.group_metrics;
        metrics.state_sending.observe_duration(took);
    }

    /// Calls every other member, so that [`Self::active_for`] is up to date afterwards.
    pub async fn probe_members(&self) {
        self.prober.call_all().await;
    }

    /// Returns how long another member has been responding without interruption; none if it does
    /// not respond.
    pub fn active_for(&self, member: MemberId) -> Option<Duration> {
        self.replica.peers.active_for(member)
    }

    /// Asks the leader how much of the log a member has.
    pub async fn progress(&self, member: MemberId) -> Result<LogProgress, ReadError> {
        progress::progress_from_leader(&self.replica, member).await
    }

    /// Returns whether this member has been removed from its cluster, according to its own log or
    /// to another member.
    pub fn is_removed(&self) -> bool {
        self.replica.shared.is_removed()
    }

    /// Resolves when this member has been removed from its cluster, and its vote no longer counts
    /// or no other member is reachable.
    pub async fn wait_removed(&self) {
        let shared = &self.replica.shared;
        shared.wait_removed().await;
        if !self.wait_vote_removed(shared.member_id).await {
            tracing::warn!(
                "no other member is reachable; stopping without confirmation of the removal"
            );
        }
    }

    /// Waits until the vote of a removed member no longer counts. The caller must limit the time.
    /// Returns false if the removed member is this one, and no other member is reachable.
    pub async fn wait_vote_removed(&self, member: MemberId) -> bool {
        removal::wait_vote_removed(&self.replica, member).await
    }

    /// Stops raft. Everything that was acknowledged is already on disk.
    pub async fn stop(&self) {
        self.replica.shared.set_stopped();
        self.queue.close();
        if let Err(error) = self.replica.raft.try_shutdown().await {
            tracing::warn!(error = %error, "raft did not stop cleanly");
        }

        // The tasks that usually publish the leader and answer the waiting clients may not run
        // again. So this function publishes that there is no leader, ends the reads that need no
        // round of raft, and fails the waiting reads and proposals.
        let shared = &self.replica.shared;
        shared.set_leadership(None, 0);
        shared.sole_member.clear();
        self.reads.stop();
        shared.waiters.fail_all(ProposeError::Stopped);
    }

    /// Resolves when raft must be stopped, because its core, the log or the engine has failed,
    /// their files are gone, or another member has shown that this member's data is not that of the
    /// cluster.
    pub async fn wait_failed(&self) -> Failure {
        tokio::select! {
            failure = self.core_failed() => failure,
            failure = self.replica.disk_space.wait_failed() => {
                tokio::time::sleep(DELETION_GRACE_PERIOD).await;
                failure
            }
            () = self.replica.shared.damage.wait_for(Severity::Gone) => Failure {
                reason: "the data files are gone".to_owned(),
                data: DataState::Corrupt,
            },
            failure = self.replica.history.wait_failed() => failure,
        }
    }

    /// Resolves when openraft's core has ended with an error, unless this member has stopped it.
    async fn core_failed(&self) -> Failure {
        // The core closes this channel when it ends. The metrics, which have the reason, change
        // with every entry, so waiting for them would wake this task just as often.
        let mut core = self.replica.raft.watch_vote_progress();
        while core.changed().await.is_ok() {}

        let metrics = self.replica.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        match state {
            Err(fatal) if !self.replica.shared.is_stopped() => Failure::from(&fatal),
            _ => std::future::pending().await,
        }
    }
}
