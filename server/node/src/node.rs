//! The operations of a member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use metastore_blocking::TaskThread;
use metastore_mvcc::{HashKv, Store};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{LeaseCheckpoint, LeaseCheckpointRequest, ResponseHeader};
use metastore_raft::{Counters, Failure, PeerQuery, ProposeError, RaftHandle, ReadError, Routes};
use metastore_snapshot::Export;
use metastore_state_machine::{AppliedCommand, StateView};
use metastore_watch::WatchableStore;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};

use crate::error::Error;
use crate::lessor::Lessor;
use crate::metrics::NodeMetrics;
use crate::options::{Limits, MemberRules};
use crate::simple_tokens::SimpleTokens;
use crate::status::{ReportedIndexes, Status};
use crate::token_file::TokenFile;
use crate::versions::Versions;

pub(crate) struct NodeInner {
    pub(crate) member_id: u64,
    pub(crate) cluster_id: u64,
    pub(crate) raft: RaftHandle,
    pub(crate) store: Store,
    pub(crate) view: StateView,
    pub(crate) watchable: WatchableStore,
    pub(crate) lessor: Arc<Lessor>,
    pub(crate) metrics: Arc<NodeMetrics>,
    pub(crate) tokens: Arc<SimpleTokens>,
    pub(crate) token_file: TokenFile,
    pub(crate) limits: Limits,
    /// The limit of the engine's memory.
    pub(crate) engine_memory_bytes: u64,
    /// The limit of cached values.
    pub(crate) value_cache_bytes: u64,
    pub(crate) versions: Versions,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) min_lease_ttl: i64,
    pub(crate) member_rules: MemberRules,
    pub(crate) next_id: AtomicI64,
    pub(crate) stopped: AtomicBool,
    pub(crate) peer_query: PeerQuery,
    /// Notified when the cluster version may have to change.
    pub(crate) version_due: Notify,
    /// Locked during a defragmentation, so that there is only one.
    pub(crate) defragmenting: tokio::sync::Mutex<()>,
    pub(crate) raft_runtime: parking_lot::Mutex<Option<TaskThread>>,
}

impl Drop for NodeInner {
    /// The last handle may be dropped in a task, which must not block until a runtime has stopped.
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
    /// Proposes a command. The future resolves with its outcome on this member.
    pub fn propose(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<AppliedCommand, Error>> + Send {
        // The command is queued here, so the future does not contain it.
        let proposed = self.inner.raft.propose(command);
        async move {
            match proposed.await {
                Ok(Ok(applied)) => Ok(applied),
                Ok(Err(rejection)) => Err(Error::from(rejection)),
                Err(failure) => Err(Error::from(failure)),
            }
        }
    }

    /// Proposes a command that this member has created as the leader of `term`. In any other term, nothing is written.
    pub(crate) async fn propose_as_leader(
        &self,
        term: u64,
        command: Command,
    ) -> Result<AppliedCommand, Error> {
        match self.inner.raft.propose_as_leader(term, command).await {
            Ok(outcome) => Ok(outcome?),
            Err(error) => Err(error.into()),
        }
    }

    /// Waits until this member has applied everything that any member had responded to before the call.
    pub async fn read_barrier(&self) -> Result<(), Error> {
        match self.inner.raft.read_barrier().await {
            // etcd returns the same error for all failures of a read index.
            Err(ReadError::NoLeader) => Err(Error::Timeout),
            other => Ok(other?),
        }
    }

    /// Returns whether a linearizable read can use the current state without [`Self::read_barrier`].
    pub fn has_newest_state(&self) -> bool {
        self.inner.raft.has_newest_state()
    }

    /// Waits until this member has applied everything that was committed before the call. Unlike [`Node::read_barrier`], it
    /// also waits for changes that no client has seen yet.
    pub async fn wait_all_applied(&self) -> Result<(), Error> {
        Ok(self.inner.raft.wait_all_applied().await?)
    }

    /// Returns the store for reads.
    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    /// Returns leases, alarms, members and users, according to the applied log.
    pub fn view(&self) -> &StateView {
        &self.inner.view
    }

    /// Returns the simple tokens of authenticated users.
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

    /// Returns the current status of this member.
    pub fn status(&self) -> Status {
        let mut status = self.inner.status.borrow().clone();
        let position = self.inner.raft.log_indexes();
        status.committed_index = position.committed;
        status.applied_index = position.applied;
        status
    }

    /// Returns the indexes for tools that were written for etcd.
    ///
    /// etcd has an entry for each write, so tools take the index as an upper limit of the revision. Here an entry holds many
    /// writes, so the revision is added, unless a member is too old to do the same. `status` has the positions in the log.
    pub fn reported_indexes(&self, status: &Status) -> ReportedIndexes {
        let revision = self.store().revision();
        let offset = if self.inner.raft.counts_revisions() {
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

    /// Returns a receiver for changes of the leader. The indexes in it are not updated.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.inner.status.clone()
    }

    pub fn header(&self, revision: i64) -> ResponseHeader {
        let status = self.inner.status.borrow();
        ResponseHeader {
            cluster_id: self.inner.cluster_id,
            member_id: self.inner.member_id,
            revision,
            raft_term: status.term,
            leader_id: status.leader,
        }
    }

    pub fn limits(&self) -> &Limits {
        &self.inner.limits
    }

    /// Returns the versions that this member reports.
    pub fn versions(&self) -> &Versions {
        &self.inner.versions
    }

    /// Returns the version of the stored data. As in etcd, it follows the cluster version.
    pub fn storage_version(&self) -> String {
        let members = self.view().members();
        let cluster_version = members.cluster_version().map(str::to_owned);
        cluster_version.unwrap_or_else(|| self.versions().cluster_version())
    }

    /// Returns the number of commands that are not applied yet.
    pub fn pending_proposals(&self) -> usize {
        self.inner.raft.pending_commands()
    }

    /// Returns a new unique lease id. Like those of etcd, it is positive (server/etcdserver/v3_server.go LeaseGrant).
    pub fn new_lease_id(&self) -> i64 {
        self.inner.next_id.fetch_add(1, Ordering::Relaxed) & i64::MAX
    }

    /// Returns the minimum TTL of a lease in seconds (etcd: minTTL, derived from the election timeout).
    pub fn min_lease_ttl(&self) -> i64 {
        self.inner.min_lease_ttl
    }

    /// Restarts the TTL of a lease and returns it in seconds. A checkpoint of its remaining TTL is invalidated before
    /// (etcd: lessor.Renew, server/lease/lessor.go).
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
            self.propose(Command {
                caller: None,
                request: Some(request),
            })
            .await?;
        }
        Ok(renewal.ttl)
    }

    /// Returns the ids of all leases: on the leader in the order of their expiry (etcd: lessor.Leases,
    /// server/lease/lessor.go), on other members in ascending order.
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
        self.inner
            .raft
            .lease_remaining(id)
            .await?
            .ok_or(Error::LeaseNotFound)
    }

    /// Releases the disk space of deleted rows, without blocking other requests.
    pub async fn defragment(&self) -> Result<(), Error> {
        let _one = self.inner.defragmenting.lock().await;
        let _measured = self.inner.metrics.start_defragment();
        let store = self.inner.store.clone();
        let reclaimed = metastore_blocking::spawn_blocking(move || crate::defragment::run(&store));
        let reclaimed = reclaimed
            .await
            .map_err(|error| Error::Storage(error.to_string()))?;
        reclaimed.map_err(|error| Error::Storage(error.to_string()))
    }

    /// Returns etcd's hash of the keyspace at a revision; 0 stands for the newest.
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let store = self.inner.store.clone();
        let hashed = metastore_blocking::spawn_blocking(move || store.hash_kv(revision)).await;
        Ok(hashed.map_err(|error| Error::Storage(error.to_string()))??)
    }

    /// Returns the hash of all data of this member, which equals that of its snapshot file.
    pub async fn hash(&self) -> Result<u32, Error> {
        let store = self.inner.store.clone();
        let hashed = metastore_blocking::spawn_blocking(move || {
            let since = Instant::now();
            let hash = metastore_snapshot::hash(&store.snapshot()?)?;
            store.durations().hash.observe_duration(since.elapsed());
            Ok(hash)
        });
        let hashed = hashed
            .await
            .map_err(|error| Error::Storage(error.to_string()))?;
        hashed.map_err(|error: metastore_snapshot::Error| Error::Storage(error.to_string()))
    }

    /// Returns the current data of this member, which can be written to a snapshot file. Reads all data, blocks on the
    /// disk, and fails when the result is no longer wanted.
    pub fn export_snapshot(
        &self,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Export, metastore_snapshot::Error> {
        let store = &self.inner.store;
        let snapshot = store.snapshot().or_else(|error| {
            // Users make backups especially when the disk is full. The data that is already in the engine is consistent
            // too.
            tracing::warn!(%error, "failed to flush the newest writes; this snapshot does not contain them");
            store.persisted_snapshot()
        });
        Export::new(snapshot?, should_continue)
    }

    /// Returns the services for the peer port.
    pub fn peer_routes(&self) -> Routes {
        self.inner.raft.peer_routes()
    }

    /// Returns the runtime on which the peer port must be served.
    pub fn peer_runtime(&self) -> &Handle {
        self.inner.raft.runtime()
    }

    pub fn raft_counters(&self) -> Counters {
        self.inner.raft.counters()
    }

    /// Returns the metrics of this member.
    pub fn metrics(&self) -> &NodeMetrics {
        &self.inner.metrics
    }

    /// Resolves with the reason when the member cannot continue.
    pub async fn wait_failed(&self) -> Failure {
        self.inner.raft.wait_failed().await
    }

    /// Transfers leadership to another member, if this one is the leader and another one is suitable.
    pub async fn transfer_leadership(&self) {
        self.inner
            .raft
            .transfer_leadership(Duration::from_millis(500))
            .await;
    }

    /// Stops the member. All acknowledged writes are on disk.
    pub async fn stop(&self) {
        if self.inner.stopped.swap(true, Ordering::Relaxed) {
            return;
        }
        // The store's writer is dropped with raft. Entries that are applied after this are applied again at the next
        // start.
        let store = self.inner.store.clone();
        let flushed = metastore_blocking::spawn_blocking(move || store.flush()).await;
        if !matches!(flushed, Ok(Ok(_))) {
            tracing::warn!("failed to flush the state; the next start replays the log");
        }
        self.inner.raft.stop().await;
        let tokens = self.inner.tokens.save(&self.view().auth());
        if let Err(error) = self.inner.token_file.write(&tokens) {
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

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NoLeader => Self::NotAccepted,
            ProposeError::Timeout => Self::Timeout,
            ProposeError::LeaderFailure => Self::TimeoutDueToLeaderFailure,
            ProposeError::ConnectionLost => Self::TimeoutDueToConnectionLost,
            ProposeError::TermEnded => Self::NotLeader,
            ProposeError::TooManyRequests => Self::TooManyRequests,
            ProposeError::NoSpace => Self::DiskFull,
            ProposeError::Stopped => Self::Stopped,
        }
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => Self::NoLeader,
            ReadError::Timeout => Self::Timeout,
            ReadError::Stopped => Self::Stopped,
        }
    }
}
