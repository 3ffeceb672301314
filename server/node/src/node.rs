//! [`Node`], the handle through which the client API, repairs and backups use a running member. It
//! offers proposals, reads, leases, maintenance and the status, and gives access to the member's
//! other parts. Most methods pass the call on to one of these parts. `start.rs` creates the handle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use metastore_blocking::TaskThread;
use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_mvcc::{HashKv, MemorySizes, Store};
use metastore_proto::FeatureLevel;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{LeaseCheckpoint, LeaseCheckpointRequest, ResponseHeader};
use metastore_proto::metastorepb::{UsageRequest, UsageResponse};
use metastore_proto::requests::command;
use metastore_raft::{
    Damage, Failure, PeerQuery, ProposalFlow, RaftHandle, Replacer, Routes, Severity,
};
use metastore_snapshot::Export;
use metastore_state_machine::{AppliedCommand, StateView};
use metastore_watch::WatchableStore;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::command_cost;
use crate::downgrade::ClusterDowngrade;
use crate::error::Error;
use crate::lessor::Lessor;
use crate::membership::Membership;
use crate::memory::MemoryDemand;
use crate::metrics::NodeMetrics;
use crate::options::{Access, Limits};
use crate::quota::{Permit, Quota};
use crate::simple_tokens::SimpleTokens;
use crate::status::{ReportedIndexes, Status};
use crate::token_file::TokenFile;
use crate::usage;
use crate::versions::Versions;

/// The parts of a member, which all clones of a [`Node`] share.
pub(crate) struct NodeInner {
    pub(crate) member_id: MemberId,
    pub(crate) cluster_id: u64,
    pub(crate) raft: RaftHandle,
    pub(crate) store: Store,
    /// The applied state other than keys: leases, alarms, members and users.
    pub(crate) view: StateView,
    /// The store with its watches.
    pub(crate) watchable: WatchableStore,
    /// The deadlines of the leases, if this member is the leader.
    pub(crate) lessor: Arc<Lessor>,
    pub(crate) membership: Membership,
    pub(crate) downgrade: ClusterDowngrade,
    pub(crate) quota: Quota,
    pub(crate) metrics: Arc<NodeMetrics>,
    pub(crate) tokens: Arc<SimpleTokens>,
    pub(crate) token_file: TokenFile,
    /// Decides which groups of keys the metrics may name.
    pub(crate) label_policy: usage::LabelPolicy,
    pub(crate) limits: Limits,
    pub(crate) access: Access,
    /// The sizes of the caches and buffers with which the store was opened.
    pub(crate) initial_sizes: MemorySizes,
    /// Number of threads that serve clients.
    pub(crate) workers: u64,
    pub(crate) versions: Versions,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) min_lease_ttl: i64,
    /// The source of new lease IDs.
    pub(crate) next_id: AtomicI64,
    pub(crate) stopped: AtomicBool,
    /// Whether [`Node::wait_ready`] has returned.
    pub(crate) was_ready: AtomicBool,
    pub(crate) peer_query: PeerQuery,
    /// This lock is held during a defragmentation, so that only one runs at a time.
    pub(crate) defragmenting: tokio::sync::Mutex<()>,
    /// The thread that runs the tasks of raft, or `None` after the member has stopped.
    pub(crate) raft_runtime: parking_lot::Mutex<Option<TaskThread>>,
}

impl Drop for NodeInner {
    /// Stops the thread of raft without waiting for it. The last handle may be dropped in a task,
    /// which must not block until a runtime has stopped.
    fn drop(&mut self) {
        if let Some(runtime) = self.raft_runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// A handle to one member. Cheap to clone.
#[derive(Clone)]
pub struct Node {
    pub(crate) inner: Arc<NodeInner>,
}

impl Node {
    /// Proposes a command that this member has created itself; it is queued before the commands of
    /// clients. Returns the outcome when this member has applied the command.
    pub async fn propose(&self, command: Command) -> Result<AppliedCommand, Error> {
        Ok(self.inner.raft.propose(command).await??)
    }

    /// Proposes a command of a client, in the flow of that client's connection. The future resolves
    /// with the outcome when this member has applied the command.
    pub fn propose_for_client(
        &self,
        flow: &ProposalFlow,
        permit: &Permit<'_>,
        command: Command,
    ) -> impl Future<Output = Result<AppliedCommand, Error>> + Send {
        let work = if permit.summary.is_slow {
            command_cost::work(&command, self.store(), self.view())
        } else {
            0
        };

        // The command is queued before the future is created, so the future does not have to
        // contain it.
        let proposed = self.inner.raft.propose_for_client(flow, work, command);
        async move {
            match proposed.await {
                Ok(Ok(applied)) => Ok(applied),
                Ok(Err(rejection)) => Err(Error::from(rejection)),
                Err(failure) => Err(Error::from(failure)),
            }
        }
    }

    /// Proposes a command that this member has created as the leader of `term`. In any other term,
    /// nothing is written.
    pub(crate) async fn propose_as_leader(
        &self,
        term: u64,
        command: Command,
    ) -> Result<AppliedCommand, Error> {
        Ok(self.inner.raft.propose_as_leader(term, command).await??)
    }

    /// Waits until this member has applied every write that any member had responded to before the
    /// call. A read after that is linearizable.
    pub async fn read_barrier(&self) -> Result<(), Error> {
        let barrier = self.inner.raft.read_barrier();
        barrier.await.map_err(Error::of_read_barrier)
    }

    /// Returns the members that are known to have run MetaStore since an import from etcd,
    /// including removed ones.
    pub fn switched_members(&self) -> Vec<MemberId> {
        self.inner.raft.switched_members()
    }

    /// Returns whether a sync of the raft log hangs while the other members keep up.
    pub fn is_log_stalled(&self) -> bool {
        self.inner.raft.is_log_stalled()
    }

    /// Returns whether this member has given up its leadership because its entries did not reach
    /// the other members, and that fault of the network may persist.
    pub fn cannot_replicate(&self) -> bool {
        self.inner.raft.cannot_replicate()
    }

    /// Returns the damage of this member's files. Damage of the severity `Repairing` is left out:
    /// the member has the content of that file elsewhere, and is about to replace it.
    pub fn damage(&self) -> Option<Damage> {
        self.inner
            .raft
            .damage()
            .filter(|damage| damage.severity > Severity::Repairing)
    }

    /// Returns whether this member's files are gone and no other member has a vote. The process
    /// then has the last copy of the data, and the state can never change again.
    pub fn is_last_copy(&self) -> bool {
        self.has_damage(Severity::Gone) && self.is_sole_voter()
    }

    /// Returns whether this member has lost its files after it had served clients, so that
    /// [`Self::wait_failed`] has stopped it instead of ending the process.
    pub fn is_serving_without_files(&self) -> bool {
        self.is_stopped()
            && self.has_damage(Severity::Gone)
            && self.inner.was_ready.load(Ordering::Relaxed)
    }

    pub(crate) fn has_damage(&self, severity: Severity) -> bool {
        self.damage()
            .is_some_and(|damage| damage.severity == severity)
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.inner.raft.voters() == [self.inner.member_id]
    }

    /// Returns whether a linearizable read can use the current state without
    /// [`Self::read_barrier`]. That can be true only in a cluster without other members.
    pub fn has_newest_state(&self) -> bool {
        self.inner.raft.has_newest_state()
    }

    /// Waits until this member has applied everything that was committed before the call. Unlike
    /// [`Node::read_barrier`], it also waits for changes that no client has seen yet.
    pub async fn wait_all_applied(&self) -> Result<(), Error> {
        Ok(self.inner.raft.wait_all_applied().await?)
    }

    /// Returns whether the member rejects writes for lack of disk space.
    pub fn is_disk_full(&self) -> bool {
        self.inner.raft.is_disk_full()
    }

    /// Returns whether the member urgently needs the disk space or the memory of old data, which
    /// unfinished lists and snapshots retain. The API then cuts off slow clients.
    pub fn needs_retained_space(&self) -> bool {
        self.is_disk_full() || self.store().is_retaining_too_much()
    }

    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    pub fn membership(&self) -> &Membership {
        &self.inner.membership
    }

    /// Returns raft's interface for the replacement of a damaged member.
    pub fn replacer(&self) -> Replacer {
        self.inner.raft.replacer()
    }

    pub fn peer_query(&self) -> &PeerQuery {
        &self.inner.peer_query
    }

    pub fn downgrade(&self) -> &ClusterDowngrade {
        &self.inner.downgrade
    }

    pub fn quota(&self) -> &Quota {
        &self.inner.quota
    }

    /// Returns leases, alarms, members and users, according to the applied log.
    pub fn view(&self) -> &StateView {
        &self.inner.view
    }

    /// Returns which keys and groups fill the store, for `metastore top`. The part of the response
    /// about clients is left empty. The call blocks while it reads the index of the keys.
    pub fn usage(&self, request: &UsageRequest) -> UsageResponse {
        UsageResponse {
            header: Some(self.header(self.store().revision())),
            ..usage::describe(request, self.store(), self.watchable(), self.quota())
        }
    }

    pub fn simple_tokens(&self) -> &SimpleTokens {
        &self.inner.tokens
    }

    /// Waits until this member has applied the log entry at `index`, which may never happen.
    pub async fn wait_applied(&self, index: u64) {
        self.inner.raft.wait_applied(index).await;
    }

    pub fn watchable(&self) -> &WatchableStore {
        &self.inner.watchable
    }

    /// Returns the current status of this member, with its positions in the log.
    pub fn status(&self) -> Status {
        let mut status = self.inner.status.borrow().clone();
        let position = self.inner.raft.log_indexes();
        status.committed_index = position.committed;
        status.applied_index = position.applied;
        status
    }

    /// Returns the indexes for tools that were written for etcd.
    ///
    /// etcd has a log entry for each write, so tools take the index as an upper limit of the
    /// revision. In MetaStore an entry holds many writes. So the revision is added to each index,
    /// unless the feature level shows that some member is too old to do the same. `status` has the
    /// real positions in the log.
    pub fn reported_indexes(&self, status: &Status) -> ReportedIndexes {
        let revision = self.store().revision();
        let offset = if self.inner.raft.feature_level() >= FeatureLevel::COUNTS_REVISIONS {
            revision.unsigned_abs()
        } else {
            0
        };
        ReportedIndexes {
            committed: status.committed_index + offset,
            applied: status.applied_index + offset,
            revision,
        }
    }

    /// Returns a receiver that is notified when the leader changes. The indexes in its status are
    /// not updated.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    /// Returns the header of a response at `revision`, with the IDs, the current term and the
    /// leader.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let status = self.inner.status.borrow();
        ResponseHeader {
            cluster_id: self.inner.cluster_id,
            member_id: self.inner.member_id.get(),
            revision,
            raft_term: status.term,
            leader_id: MemberId::to_optional(status.leader),
        }
    }

    pub fn limits(&self) -> &Limits {
        &self.inner.limits
    }

    pub fn is_read_only(&self) -> bool {
        self.inner.access == Access::ReadOnly
    }

    pub fn versions(&self) -> &Versions {
        &self.inner.versions
    }

    /// Returns the version of the stored data. As in etcd, it follows the cluster version.
    pub fn storage_version(&self) -> String {
        let members = self.view().members();
        let cluster_version = members.cluster_version().map(str::to_owned);
        cluster_version.unwrap_or_else(|| self.versions().cluster_version())
    }

    /// Returns the content of `/version` for the client and the peer port.
    pub fn versions_json(&self) -> String {
        let server = &self.versions().server;
        let storage = self.storage_version();
        let members = self.view().members();
        let cluster = members.cluster_version().unwrap_or("not_decided");
        format!(r#"{{"etcdserver":"{server}","etcdcluster":"{cluster}","storage":"{storage}"}}"#)
    }

    /// Returns major and minor of the cluster version (etcd: version.Cluster).
    pub fn short_cluster_version(&self) -> Option<String> {
        let members = self.view().members();
        let version = members.cluster_version()?;
        let (short, _patch) = version.rsplit_once('.').unwrap_or((version, ""));
        Some(short.to_owned())
    }

    /// Returns the bytes of memory that this member needs with this number of client connections.
    pub fn required_memory(&self, connections: u64) -> u64 {
        let store = self.store();
        let engine = self.store().engine();
        let index = store.index_size();
        // `changed_sizes` is `None` until `resize_memory` was called.
        let sizes = store.changed_sizes().unwrap_or(self.inner.initial_sizes);

        let demand = MemoryDemand {
            engine_bytes: match engine.kind() {
                Kind::RocksDb => sizes.engine_bytes as u64,
                Kind::Memory => engine.memory_bytes(),
            },
            value_cache_bytes: sizes.value_cache_bytes as u64,
            workers: self.inner.workers,
            data_bytes: store.in_use_bytes(),
            keys: index.keys,
            key_bytes: index.key_bytes,
            old_revisions: index.versions.saturating_sub(index.keys),
            leases: self.view().lease_table_size(),
            watches: u64::try_from(self.watchable().counts().watchers).unwrap_or(0),
            connections,
        };

        demand.bytes()
    }

    /// Changes the sizes of the store's caches and buffers, and the total size of the writes that
    /// may wait for the log.
    pub async fn resize_memory(&self, sizes: MemorySizes, max_queued_bytes: usize) {
        self.inner.raft.set_max_queued_bytes(max_queued_bytes);
        let store = self.store().clone();
        // This fails only when the runtime is shut down.
        let _ = metastore_blocking::spawn_blocking(move || store.resize(sizes)).await;
    }

    /// Returns a new unique lease id. Like those of etcd, it is positive
    /// (server/etcdserver/v3_server.go LeaseGrant).
    pub fn new_lease_id(&self) -> i64 {
        self.inner.next_id.fetch_add(1, Ordering::Relaxed) & i64::MAX
    }

    /// Returns the minimum TTL of a lease in seconds (etcd: minTTL, derived from the election
    /// timeout).
    pub fn min_lease_ttl(&self) -> i64 {
        self.inner.min_lease_ttl
    }

    /// Restarts the TTL of a lease, and returns that TTL in seconds. If the lease has a checkpoint
    /// of its remaining TTL, the checkpoint is cleared before the call returns (etcd: lessor.Renew,
    /// server/lease/lessor.go).
    pub async fn lease_renew(&self, id: i64) -> Result<i64, Error> {
        let result = self.inner.raft.renew_lease(id).await?;
        let renewal = result.ok_or(Error::LeaseNotFound)?;
        if renewal.checkpointed {
            let checkpoint = LeaseCheckpoint {
                id,
                remaining_ttl: 0,
            };
            let request = Request::LeaseCheckpoint(LeaseCheckpointRequest {
                checkpoints: vec![checkpoint],
            });
            // The future is boxed, because each stream of renewals would otherwise reserve memory
            // for it.
            Box::pin(self.propose(command(request))).await?;
        }
        Ok(renewal.ttl)
    }

    /// Returns the ids of all leases: on the leader in the order of their expiry (etcd:
    /// lessor.Leases, server/lease/lessor.go), on other members in ascending order.
    pub fn lease_ids(&self) -> Vec<i64> {
        let leases = self.view().leases();
        let ids_and_ttls = leases.iter().map(|lease| (lease.id, lease.ttl));
        match self.lessor().deadlines(Instant::now(), ids_and_ttls) {
            Some(mut deadlines) => {
                deadlines.sort_unstable();
                deadlines.into_iter().map(|(_, id)| id).collect()
            }
            None => leases.iter().map(|lease| lease.id).collect(),
        }
    }

    /// Returns the whole seconds until a lease expires.
    pub async fn lease_remaining(&self, id: i64) -> Result<i64, Error> {
        let remaining = self.inner.raft.lease_remaining(id).await?;
        remaining.ok_or(Error::LeaseNotFound)
    }

    /// Releases the disk space of deleted rows, without blocking other requests.
    pub async fn defragment(&self) -> Result<(), Error> {
        let _one = self.inner.defragmenting.lock().await;
        let _running = self.inner.metrics.defragmenting.track();
        let _timer = self.inner.metrics.defragmentation.start_timer();
        let store = self.inner.store.clone();
        let reclaimed = metastore_blocking::spawn_blocking(move || crate::defragment::run(&store));
        let reclaimed = reclaimed.await.map_err(Error::storage)?;
        reclaimed.map_err(Error::storage)
    }

    /// Returns etcd's hash of the keys at a revision; 0 stands for the newest.
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let store = self.inner.store.clone();
        let hashed = metastore_blocking::spawn_blocking(move || store.hash_kv(revision)).await;
        Ok(hashed.map_err(Error::storage)??)
    }

    /// Returns the hash of all data of this member, which equals that of its snapshot file.
    pub async fn hash(&self) -> Result<u32, Error> {
        let store = self.inner.store.clone();
        let metrics = self.inner.metrics.clone();
        let hashed = metastore_blocking::spawn_blocking(move || {
            let since = Instant::now();
            let hash = metastore_snapshot::hash(&store.snapshot()?)?;
            metrics.hash.observe_duration(since.elapsed());
            Ok::<_, metastore_snapshot::Error>(hash)
        });
        let hashed = hashed.await.map_err(Error::storage)?;
        hashed.map_err(Error::storage)
    }

    /// Returns the current data of this member, which can be written to a snapshot file. The call
    /// blocks on the disk. It fails as soon as `should_continue` returns false.
    pub fn export_snapshot(
        &self,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Export, metastore_snapshot::Error> {
        let store = &self.inner.store;
        let snapshot = store.snapshot_for_backup().or_else(|error| {
            // Users make backups especially when the disk is full, so a failed flush must not
            // prevent one. The data that is already in the engine is consistent too.
            tracing::warn!(%error, "failed to flush the newest writes; this snapshot does not contain them");
            store.persisted_snapshot()
        });
        Export::from_record_sizes(snapshot?, should_continue)
    }

    /// Records for how long a client's snapshot was open. As in etcd, a failed one counts, too.
    pub fn record_client_snapshot(&self, took: Duration) {
        self.inner.raft.record_client_snapshot(took);
    }

    /// Returns the services for the peer port.
    pub fn peer_routes(&self) -> Routes {
        self.inner.raft.peer_routes()
    }

    /// Returns the runtime on which the peer port must be served.
    pub fn peer_runtime(&self) -> &Handle {
        self.inner.raft.runtime()
    }

    pub fn metrics(&self) -> &NodeMetrics {
        &self.inner.metrics
    }

    /// Resolves with the reason when the process must exit.
    ///
    /// If a member that has served clients loses its files, this stops the member and never
    /// resolves. The process keeps running, because it may have the last copy of the data.
    pub async fn wait_failed(&self) -> Failure {
        let failure = self.inner.raft.wait_failed().await;
        if self.inner.raft.has_lost_files() && self.inner.was_ready.load(Ordering::Relaxed) {
            self.stop().await;
            return std::future::pending().await;
        }
        failure
    }

    /// Transfers leadership to another member, if this one is the leader and another one is
    /// suitable.
    pub async fn transfer_leadership(&self) {
        let timeout = Duration::from_millis(500);
        self.inner.raft.transfer_leadership(timeout).await;
    }

    /// Stops the member, and saves its simple tokens for the next start. All acknowledged writes
    /// are on disk afterwards.
    pub async fn stop(&self) {
        if self.inner.stopped.swap(true, Ordering::Relaxed) {
            return;
        }

        // The store is flushed first, because raft owns the store's writer, and drops it when it
        // stops. Entries that are applied after the flush are applied again at the next start. If
        // the files were deleted, moved or replaced, nothing may be written under their paths, so
        // neither the store nor the tokens are saved.
        if !self.inner.raft.has_lost_files() {
            let store = self.inner.store.clone();
            let flushed = metastore_blocking::spawn_blocking(move || store.flush()).await;
            if !matches!(flushed, Ok(Ok(_))) {
                tracing::warn!("failed to flush the state; the next start replays the log");
            }
        }

        self.inner.raft.stop().await;

        let tokens = self.inner.tokens.save(&self.view().auth());
        if !self.inner.raft.has_lost_files()
            && let Err(error) = self.inner.token_file.write(&tokens)
        {
            tracing::warn!(%error, "failed to save the simple tokens; their clients must authenticate again after the next start");
        }

        if let Some(runtime) = self.inner.raft_runtime.lock().take() {
            runtime.shutdown_background();
        }
    }

    pub(crate) fn lessor(&self) -> &Lessor {
        &self.inner.lessor
    }

    /// Returns whether the member was told to stop.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.inner.stopped.load(Ordering::Relaxed)
    }
}
