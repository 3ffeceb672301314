//! Starts a member. [`Node::start`] opens the engine, the store and the state machine, and then
//! starts raft and the background tasks. [`Node::wait_ready`] then waits until the member can serve
//! clients. The binary calls both, after it has prepared the data directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use metastore_blocking::TaskThread;
use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_proto::commandpb::{MemberAttributes, command::Request};
use metastore_proto::requests::command;
use metastore_raft::{
    DataState, Leadership, LocalMemberInfo, PeerQuery, RaftHandle, Severity, StateDirectory,
    types::PeerNode,
};
use metastore_state_machine::{ApplyEvents, StateMachine, StateView};
use metastore_watch::WatchableStore;
use tokio::sync::{Notify, watch};

use crate::background;
use crate::command_cost;
use crate::downgrade::ClusterDowngrade;
use crate::kubernetes::revision_bump;
use crate::lessor::Lessor;
use crate::local_lessor::LocalLessor;
use crate::membership::Membership;
use crate::metrics::{ApplyTimer, NodeMetrics};
use crate::node::{Node, NodeInner};
use crate::options::{AutoCompaction, Options};
use crate::quota::Quota;
use crate::simple_tokens::{SimpleTokens, TokenApplyObserver};
use crate::status::Status;
use crate::token_file::TokenFile;
use crate::usage::LabelPolicy;
use crate::versions::Version;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("open state: {0}")]
    State(#[from] metastore_raft::StateError),
    #[error("open store: {0}")]
    Store(#[from] metastore_mvcc::Error),
    #[error("open state machine: {0}")]
    StateMachine(#[from] metastore_state_machine::FatalError),
    #[error(transparent)]
    Raft(#[from] metastore_raft::StartError),
    /// Other members have different data at the same revision. The value is the ID of this member.
    #[error("{0:x} found data inconsistency with peers")]
    Inconsistent(MemberId),
    /// The cluster version is newer than this member.
    #[error(
        "invalid downgrade; server version {server} is lower than determined cluster version {cluster}"
    )]
    DataNewerThanServer { server: Version, cluster: Version },
    #[error(transparent)]
    System(#[from] std::io::Error),
}

impl StartError {
    /// Returns whether the cluster has rejected a member without data.
    pub fn is_rejected_by_cluster(&self) -> bool {
        matches!(self, Self::Raft(error) if error.is_rejected_by_cluster())
    }

    /// Returns what this error says about the member's data: whether that may be replaced.
    pub fn data_state(&self) -> DataState {
        match self {
            Self::State(error) => error.data_state(),
            Self::Store(error) => DataState::of_storage_error(error.is_corruption()),
            Self::StateMachine(error) => DataState::of_storage_error(error.is_corruption()),
            Self::Raft(error) => error.data_state(),
            Self::Inconsistent(_) | Self::DataNewerThanServer { .. } | Self::System(_) => {
                DataState::MayBeOnlyCopy
            }
        }
    }
}

/// The facts about this member that raft tells other members.
struct LocalInfo {
    engine: &'static str,
    version: String,
    view: StateView,
}

impl LocalMemberInfo for LocalInfo {
    fn engine(&self) -> &str {
        self.engine
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn has_published(&self, member_id: MemberId) -> bool {
        self.view.members().has_published(member_id.get())
    }
}

impl Node {
    /// Opens the data and starts raft. The caller must serve the peer port from now on, and the
    /// client ports only after [`Node::wait_ready`].
    pub async fn start(options: Options) -> Result<Self, StartError> {
        let (directory, store, mut machine) = open(&options).await?;
        let view = machine.view();
        let events = machine.events();
        let token_file = TokenFile::of(&options.state_directory);
        let (metrics, tokens) = observe(&mut machine, &options, &token_file);

        let peer_query = peer_query(&options);
        initial_consistency_check(&options, &store, &view, &peer_query).await?;

        let watchable = WatchableStore::new(store.clone());
        let lessor = Arc::new(Lessor::default());
        let local_lessor = LocalLessor {
            lessor: lessor.clone(),
            view: view.clone(),
            metrics: metrics.clone(),
        };
        let raft_options = raft_options(&options, view.clone(), local_lessor);
        let (raft, runtime) = start_raft(raft_options, machine, store.clone(), directory).await?;

        let (status, receiver) = watch::channel(Status::new(options.member_id, options.cluster_id));
        let node = Self {
            inner: Arc::new(NodeInner {
                member_id: options.member_id,
                cluster_id: options.cluster_id,
                membership: Membership {
                    member_id: options.member_id,
                    rules: options.member_rules,
                    raft: raft.clone(),
                    view: view.clone(),
                    status: receiver.clone(),
                    metrics: metrics.clone(),
                },
                downgrade: ClusterDowngrade {
                    raft: raft.clone(),
                    view: view.clone(),
                    changed: Notify::new(),
                },
                quota: Quota::new(&options, raft.clone(), store.clone(), view.clone()),
                raft,
                store,
                view,
                watchable,
                lessor,
                metrics,
                tokens,
                token_file,
                label_policy: LabelPolicy::new(&options),
                limits: options.limits,
                access: options.access,
                initial_sizes: options.memory_sizes(),
                workers: tokio::runtime::Handle::current().metrics().num_workers() as u64,
                versions: options.versions.clone(),
                status: receiver,
                min_lease_ttl: min_lease_ttl(options.raft.heartbeat, options.raft.election),
                next_id: AtomicI64::new(first_request_id(options.member_id)),
                stopped: AtomicBool::new(false),
                was_ready: AtomicBool::new(false),
                peer_query,
                defragmenting: tokio::sync::Mutex::default(),
                raft_runtime: parking_lot::Mutex::new(Some(runtime)),
            }),
        };

        tokio::spawn(follow_status(node.clone(), status));
        spawn_background_tasks(&node, &options, events);
        Ok(node)
    }

    /// Waits until clients can be served: there is a leader, everything that was committed before
    /// is applied on this member, and the cluster knows this member's client URLs.
    ///
    /// The call also returns if the member is stopped, or halted by damage. A halted member only
    /// tells its clients about the damage.
    pub async fn wait_ready(&self, name: &str, client_urls: &[String]) {
        self.catch_up_and_publish(name, client_urls).await;
        self.inner.was_ready.store(true, Ordering::Relaxed);
    }

    /// Returns whether it makes sense to go on waiting for the cluster. It does not if the member
    /// is stopped, or if it is halted by damage and reports no leader, so that it rejects requests.
    /// The exception is a halted sole voter: raft soon ends its process, so it goes on waiting
    /// instead of serving clients until then.
    fn can_catch_up(&self) -> bool {
        let is_halted = self.has_damage(Severity::Halted) && !self.status().has_leader();
        !self.is_stopped() && (!is_halted || self.is_sole_voter())
    }

    /// Waits until this member has applied the log of its leader, and then publishes its name and
    /// client URLs through raft, unless the cluster already has them.
    async fn catch_up_and_publish(&self, name: &str, client_urls: &[String]) {
        while self.can_catch_up() {
            // `confirm_history` checks that the applied entries are the leader's, and not those of
            // another history with the same terms and indexes.
            match self.read_barrier().await {
                Ok(_) if self.inner.raft.confirm_history().await => break,
                Ok(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                Err(_) => {}
            }
        }

        self.simple_tokens().caught_up();
        // Determine soon which members are reachable, so that members can be added as early as in
        // etcd.
        let raft = self.inner.raft.clone();
        tokio::spawn(async move { raft.probe_members().await });

        let attributes = MemberAttributes {
            member_id: self.inner.member_id.get(),
            name: name.to_owned(),
            client_urls: client_urls.to_vec(),
        };
        while self.can_catch_up() {
            let members = self.view().members();
            let member = members.get(self.inner.member_id.get());
            let is_current = member
                .is_some_and(|member| member.name == name && member.client_urls == client_urls);
            // After an import, the attributes may be current because etcd has published them. The
            // member publishes them once more if the cluster has no proposal of it yet
            // (`lacks_own_switch`), because a proposal proves that it has switched to MetaStore.
            if is_current && !self.inner.raft.lacks_own_switch() {
                tracing::info!(
                    local_member_id = format_args!("{:x}", self.inner.member_id),
                    cluster_id = format_args!("{:x}", self.inner.cluster_id),
                    client_urls = ?client_urls,
                    "published local member to cluster through raft"
                );
                return;
            }
            let request = Request::MemberAttributes(attributes.clone());
            if let Err(error) = self.propose(command(request)).await {
                tracing::warn!(error = %error, "failed to publish local member to cluster through raft");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Creates the metrics and the simple tokens, and lets the state machine update both for each
/// command that it applies.
fn observe(
    machine: &mut StateMachine,
    options: &Options,
    token_file: &TokenFile,
) -> (Arc<NodeMetrics>, Arc<SimpleTokens>) {
    let metrics = Arc::new(NodeMetrics::default());
    let timer = ApplyTimer::new(metrics.clone(), options.raft.slow_apply);
    machine.add_observer(Box::new(timer));

    let tokens = Arc::new(SimpleTokens::new(options.token_ttl));
    let view = machine.view();
    tokens.restore(&token_file.read(), &view.auth());
    machine.add_observer(Box::new(TokenApplyObserver {
        tokens: tokens.clone(),
        view,
    }));
    (metrics, tokens)
}

/// Starts raft on a thread of its own, and returns that thread too.
async fn start_raft(
    options: metastore_raft::Options,
    machine: StateMachine,
    store: Store,
    directory: StateDirectory,
) -> Result<(RaftHandle, TaskThread), StartError> {
    // One thread is enough. The tasks of raft wake each other with every message, which is cheapest
    // on the same thread.
    let runtime = TaskThread::start("raft")?;
    match RaftHandle::start(options, machine, store, directory, runtime.handle().clone()).await {
        Ok(raft) => Ok((raft, runtime)),
        Err(error) => {
            runtime.shutdown_background();
            Err(error.into())
        }
    }
}

fn spawn_background_tasks(node: &Node, options: &Options, events: ApplyEvents) {
    // After a change of the leader, leases are extended by one election timeout.
    tokio::spawn(background::run_lessor(
        node.clone(),
        events,
        options.raft.election,
    ));
    tokio::spawn(background::run_version_monitor(node.clone()));
    if node.is_read_only() {
        return;
    }

    tokio::spawn(background::run_lease_expiry(node.clone()));
    if let Some(interval) = options.lease_checkpoint_interval {
        tokio::spawn(background::run_lease_checkpointer(node.clone(), interval));
    }
    if let Some(interval) = options.checks.data {
        tokio::spawn(background::run_periodic_check(node.clone(), interval));
    }
    if let Some(interval) = options.checks.compactions {
        tokio::spawn(background::run_compact_hash_check(node.clone(), interval));
    }
    if let Some(interval) = options.checks.downgrade {
        tokio::spawn(background::run_downgrade_monitor(node.clone(), interval));
    }
    match options.auto_compaction {
        Some(AutoCompaction::Periodic(period)) => {
            tokio::spawn(background::run_periodic_compactor(node.clone(), period));
        }
        Some(AutoCompaction::Revision(retention)) => {
            tokio::spawn(background::run_revision_compactor(node.clone(), retention));
        }
        None => {}
    }
}

/// Returns the client with which this member asks others for their versions and hashes.
fn peer_query(options: &Options) -> PeerQuery {
    let request_timeout = Duration::from_secs(5) + 2 * options.raft.election;
    PeerQuery {
        connect: options.connect.clone(),
        cluster_id: options.cluster_id,
        member_id: options.member_id,
        idle_timeout: options.raft.peer_idle_timeout,
        hello_timeout: request_timeout,
        hash_timeout: request_timeout,
    }
}

/// Rejects data whose cluster version is newer than this server. If the check at the start is
/// enabled, it also rejects data that differs from that of the other members.
async fn initial_consistency_check(
    options: &Options,
    store: &Store,
    view: &StateView,
    peer_query: &PeerQuery,
) -> Result<(), StartError> {
    let members = view.members();
    let server = Version::read(&options.versions.server);
    let cluster = members.cluster_version().and_then(Version::read);
    if let (Some(server), Some(cluster)) = (server, cluster)
        && server < cluster
    {
        return Err(StartError::DataNewerThanServer { server, cluster });
    }

    // Members that start at the same time do not answer each other yet, and so wait for this whole
    // timeout. It is therefore shorter than the usual one.
    let peer_query = PeerQuery {
        hello_timeout: options.raft.election.max(Duration::from_secs(1)),
        ..peer_query.clone()
    };
    if options.checks.on_start && !background::initial_check(store, &members, &peer_query).await? {
        return Err(StartError::Inconsistent(options.member_id));
    }
    Ok(())
}

/// Opens the engine, the store and the state machine, on a thread that may block.
async fn open(options: &Options) -> Result<(StateDirectory, Store, StateMachine), StartError> {
    let path = options.state_directory.clone();
    let log = options.log_directory.clone();
    let kind = options.engine;
    let engine_options = options.engine_options.clone();
    let limited = options.quota_rules.prefixes.iter();
    let store_options = metastore_mvcc::Options {
        tracked_prefixes: limited.map(|quota| quota.prefix.clone()).collect(),
        ..options.store_options.clone()
    };
    let identity = metastore_state_machine::Options {
        member_id: options.member_id.get(),
        cluster_id: options.cluster_id,
    };

    let task = metastore_blocking::spawn_blocking(move || {
        let (directory, engine) = StateDirectory::open(&path, &log, kind, engine_options)?;
        let (store, writer) = Store::open(engine, store_options)?;
        let machine = StateMachine::open(store.clone(), writer, identity)?;
        Ok((directory, store, machine))
    });
    task.await.map_err(std::io::Error::other)?
}

fn raft_options(
    options: &Options,
    view: StateView,
    lessor: LocalLessor,
) -> metastore_raft::Options {
    let members = options.initial_members.iter().map(|member| {
        let name = member.name.as_str().into();
        let peer_urls = member.peer_urls.as_slice().into();
        (MemberId::new(member.id), PeerNode { name, peer_urls })
    });
    let version = options.versions.server.clone();

    metastore_raft::Options {
        cluster_id: options.cluster_id,
        member_id: options.member_id,
        initial_members: members.collect(),
        joins: options.joins,
        force_new: options
            .force_new
            .then(|| revision_bump(options.revision_bump)),
        peer_urls: options.peer_urls.clone(),
        configured_urls: options.configured_urls.clone(),
        settings: options.raft,
        log_directory: options.log_directory.clone(),
        connect: options.connect.clone(),
        identity: Arc::new(LocalInfo {
            engine: options.engine.name(),
            version,
            view,
        }),
        lessor: Arc::new(lessor),
        needs_space: command_cost::needs_space,
        is_slow_command: command_cost::is_slow_command,
    }
}

/// Returns the minimum TTL of a lease in seconds. Follows etcd: minTTL = (3 * electionTicks) / 2 *
/// heartbeat, in whole seconds rounded up (server/etcdserver/server.go). The election timeout is
/// rounded to whole heartbeats.
pub fn min_lease_ttl(heartbeat: Duration, election: Duration) -> i64 {
    let heartbeat = heartbeat.as_millis().max(1);
    let millis = 3 * (election.as_millis() / heartbeat) / 2 * heartbeat;
    i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Returns the first ID of a sequence that is unique over members and restarts. The member takes
/// its lease IDs from that sequence. As in etcd's generator (pkg/idutil), an ID has two bytes of
/// the member ID, and then the time.
fn first_request_id(member_id: MemberId) -> i64 {
    let since_epoch = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    let millis = since_epoch.as_millis() as u64;
    ((member_id.get() << 48) | ((millis << 8) & 0x0000_ffff_ffff_ffff)) as i64
}

/// Copies each change of the leader that raft reports into the member's status, and logs it.
async fn follow_status(node: Node, status: watch::Sender<Status>) {
    let mut leadership = node.inner.raft.watch_leadership();
    let mut previous = None;
    loop {
        let Leadership {
            leader,
            term,
            is_learner,
        } = *leadership.borrow_and_update();
        if !node.is_stopped() {
            log_leader_change(node.inner.member_id, previous, leader, term);
        }
        previous = leader;

        status.send_replace(Status {
            leader,
            term,
            is_learner,
            ..Status::new(node.inner.member_id, node.inner.cluster_id)
        });

        // After a stop, the task goes on until it has published that there is no leader.
        if (node.is_stopped() && leader.is_none()) || leadership.changed().await.is_err() {
            return;
        }
    }
}

/// Logs a change of the leader with the messages of etcd's raft (`node.go`).
fn log_leader_change(
    local_id: MemberId,
    previous: Option<MemberId>,
    leader: Option<MemberId>,
    term: u64,
) {
    match (previous, leader) {
        (None, None) => {}
        (Some(previous), Some(leader)) if previous == leader => {}
        (None, Some(leader)) => {
            tracing::info!("raft.node: {local_id:x} elected leader {leader:x} at term {term}");
        }
        (Some(previous), None) => {
            tracing::info!("raft.node: {local_id:x} lost leader {previous:x} at term {term}")
        }
        (Some(previous), Some(leader)) => tracing::info!(
            "raft.node: {local_id:x} changed leader from {previous:x} to {leader:x} at term {term}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_lease_follows_the_election_timeout_as_in_etcd() {
        let ttl = |heartbeat, election| {
            min_lease_ttl(
                Duration::from_millis(heartbeat),
                Duration::from_millis(election),
            )
        };
        assert_eq!(ttl(100, 1000), 2);
        assert_eq!(ttl(10, 100), 1);
        // Five ticks times three halves, rounded down, are seven.
        assert_eq!(ttl(1000, 5000), 7);
    }

    #[test]
    fn request_ids_of_members_differ() {
        assert_ne!(
            first_request_id(MemberId::new(1)) >> 48,
            first_request_id(MemberId::new(2)) >> 48
        );
    }
}
