//! A member as the binary `metastore` runs it, with simulated connections.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use anyhow::Result;
use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use metastore_api::{AccessControl, ClientApi, ConnectionOptions, TokenProvider, serve_stream};
use metastore_data_dir::{DataDirectory, Identity, IdentityError, Location};
use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_metrics::Collect;
use metastore_node::{
    Access, Connect, ConsistencyChecks, DataState, Failure, InitialMember, Limits, MemberRules,
    Node, Options, PeerStream, StartError, Versions,
};
use metastore_repair::{Cause, Flags, Outcome, PeerCertificates, Repairer};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::address::Address;
use crate::checks::metrics;
use crate::network::{Network, Stream};
use crate::small_limits;

const CLUSTER_ID: u64 = 0xc1;
/// etcd's defaults.
const HEARTBEAT: Duration = Duration::from_millis(100);
pub(crate) const ELECTION: Duration = Duration::from_secs(1);
/// Time between two checks of a member's metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of progress notifications for idle watches. By default, it is ten minutes, longer than most simulations.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    /// Whether the members have the [`small_limits`].
    pub(crate) has_limits: bool,
    pub(crate) has_repair: bool,
}

/// What a member knows about its cluster at its first start.
#[derive(Clone, Debug)]
pub(crate) struct MemberConfig {
    pub(crate) id: u64,
    /// Whether the member was added to a running cluster.
    pub(crate) joins: bool,
    pub(crate) features: Features,
    /// The ids of all members.
    pub(crate) members: BTreeMap<Address, u64>,
}

/// Why a member does not run.
#[derive(Clone, Debug)]
pub(crate) enum MemberFailure {
    /// It has learned that it was removed from its cluster, at its start or later.
    Removed,
    /// A repair needs a new process.
    Restart,
    Other(String),
}

impl From<anyhow::Error> for MemberFailure {
    fn from(error: anyhow::Error) -> Self {
        match error.downcast_ref() {
            Some(StartError::Raft(metastore_raft::StartError::Removed(_))) => Self::Removed,
            _ => Self::Other(format!("{error:#}")),
        }
    }
}

impl fmt::Display for MemberFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Removed => f.write_str("it was removed from the cluster"),
            Self::Restart => f.write_str("it restarts"),
            Self::Other(error) => f.write_str(error),
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Member {
    pub(crate) address: Address,
    /// None until the member has joined its group.
    node: Arc<Mutex<Option<Node>>>,
    failure: Arc<Mutex<Option<MemberFailure>>>,
    is_ready: Arc<Mutex<bool>>,
    /// None until the member serves clients.
    metrics: Arc<Mutex<Option<Arc<dyn Collect + Send + Sync>>>>,
}

impl Member {
    /// Starts a member with the data in `directory`. Returns immediately.
    pub(crate) fn start(
        (network, runtime): (&Network, &Handle),
        address: Address,
        config: MemberConfig,
        directory: &Path,
    ) -> Self {
        let member = Self {
            address,
            ..Self::default()
        };
        let location = Location {
            directory: directory.join("data"),
            log_directory: None,
            engine: Kind::Memory,
        };
        let (started, network) = (member.clone(), network.clone());
        runtime.spawn(async move {
            let ended = if config.features.has_repair {
                started.run_with_repair(&network, &config, &location).await
            } else {
                started.run(&network, &config, &location, None).await
            };
            *started.failure.lock() = Some(ended.unwrap_or_else(MemberFailure::from));
        });
        member
    }

    /// Returns the node, if it has started.
    pub(crate) fn node(&self) -> Option<Node> {
        self.node.lock().clone()
    }

    /// Returns whether the member serves clients.
    pub(crate) fn is_ready(&self) -> bool {
        *self.is_ready.lock()
    }

    /// Returns a metric without labels, if the member serves clients.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let source = self.metrics.lock().clone()?;
        metrics::value(&source.scrape().families, name)
    }

    /// Returns why the member has failed.
    pub(crate) fn failure(&self) -> Option<MemberFailure> {
        self.failure.lock().clone()
    }

    async fn run_with_repair(
        &self,
        network: &Network,
        config: &MemberConfig,
        location: &Location,
    ) -> Result<MemberFailure> {
        let repairer = Repairer::open(metastore_repair::Options {
            location: location.clone(),
            flags: repair_flags(self.address, config),
            connect: connector(network, self.address),
            peer_certificates: PeerCertificates::Unverified,
        })?;
        let member = async {
            let ended = self.run(network, config, location, Some(&repairer)).await;
            *self.is_ready.lock() = false;
            network.close_ports(self.address);
            if let Some(node) = self.node() {
                node.stop().await;
            }
            ended
        };
        let cause_of = |ended: &Result<_>| match ended {
            Ok(_) => Some(Cause::Rejected),
            Err(error) => Cause::of(data_state(error)?),
        };
        let serve = |routes| async move {
            let _connections = serve_members(network, self.address, routes, Handle::current());
            std::future::pending().await
        };
        match repairer.run(member, cause_of, serve).await? {
            Outcome::Ended(ended) => ended,
            Outcome::Restart => Ok(MemberFailure::Restart),
        }
    }

    async fn run(
        &self,
        network: &Network,
        config: &MemberConfig,
        location: &Location,
        repairer: Option<&Repairer>,
    ) -> Result<MemberFailure> {
        let directory = DataDirectory::open(location)?;
        let mut options = options(network, self.address, config, &directory);
        if config.features.has_limits {
            options.limits.quota_backend_bytes = small_limits::QUOTA_BYTES;
            options.quota_rules = small_limits::quota_rules();
        }
        if repairer.is_some() {
            directory.check_identity()?;
            use_stored_identity(&mut options, &location.directory)?;
        }
        let (name, client_urls) = (options.name.clone(), options.client_urls.clone());
        let node = Node::start(options).await?;
        directory.record_log_path()?;
        *self.node.lock() = Some(node.clone());
        let mut routes = node.peer_routes().into_axum_router();
        if let Some(repairer) = repairer {
            routes = routes.merge(repairer.attach(&node));
        }
        let runtime = node.peer_runtime().clone();
        let _connections = serve_members(network, self.address, routes, runtime);
        let serve = async {
            node.wait_ready(&name, &client_urls).await;
            self.serve(network, &node, config).await
        };
        tokio::select! {
            () = node.membership().wait_removed() => Ok(MemberFailure::Removed),
            failure = node.wait_failed() => Err(failure.into()),
            Err(error) = serve => Err(error),
        }
    }

    /// Serves clients until a metric exceeds its limit.
    async fn serve(&self, network: &Network, node: &Node, config: &MemberConfig) -> Result<()> {
        let mut options = api_options();
        if config.features.has_limits {
            options.response_memory_bytes = small_limits::RESPONSE_MEMORY_BYTES;
        }
        let api = ClientApi::new(node.clone(), options);
        let source = api.metrics();
        *self.metrics.lock() = Some(source.clone());
        serve_clients(network, self.address, api);
        *self.is_ready.lock() = true;
        loop {
            sleep(METRICS_INTERVAL).await;
            metrics::check(&source.scrape().families)?;
        }
    }
}

pub(crate) fn client_url(address: Address) -> String {
    format!("http://member{address}:2379")
}

/// Returns the URL for other members.
pub(crate) fn peer_url(address: Address) -> String {
    format!("http://member{address}:2380")
}

fn repair_flags(address: Address, config: &MemberConfig) -> Flags {
    let others = config.members.keys().filter(|other| **other != address);
    Flags {
        name: format!("member{address}"),
        peer_urls: vec![peer_url(address)],
        founded_cluster: if config.joins { None } else { Some(CLUSTER_ID) },
        initial_peers: others.map(|other| peer_url(*other)).collect(),
    }
}

/// Returns what the error that has ended a member proves about its data, if it is about that.
fn data_state(error: &anyhow::Error) -> Option<DataState> {
    if let Some(error) = error.downcast_ref::<StartError>() {
        return Some(error.data_state());
    }
    if let Some(error) = error.downcast_ref::<metastore_data_dir::Error>() {
        return Some(error.data_state());
    }
    if let Some(error) = error.downcast_ref::<IdentityError>() {
        return Some(error.data_state());
    }
    Some(error.downcast_ref::<Failure>()?.data)
}

/// Lets the stored identity override the flags, or stores theirs.
fn use_stored_identity(options: &mut Options, directory: &Path) -> Result<()> {
    if let Some(stored) = Identity::load(directory)? {
        options.member_id = stored.member_id;
        options.initial_members = stored.members;
        options.joins = stored.joins;
        return Ok(());
    }
    let identity = Identity {
        cluster_id: options.cluster_id,
        member_id: options.member_id,
        members: options.initial_members.clone(),
        joins: options.joins,
    };
    Ok(identity.save(directory)?)
}

/// Serves connections of other members. Dropping the guard closes them, as the binary does when its member ends.
fn serve_members(
    network: &Network,
    address: Address,
    routes: Router,
    runtime: Handle,
) -> DropGuard {
    let stop = CancellationToken::new();
    let guard = stop.clone().drop_guard();
    let accept = move |stream: Stream| {
        let service = TowerToHyperService::new(routes.clone());
        let stop = stop.clone();
        runtime.spawn(async move {
            let builder = auto::Builder::new(TokioExecutor::new());
            let served = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
            if let Some(Err(error)) = stop.run_until_cancelled(served).await {
                tracing::debug!(%error, "a connection has ended");
            }
        });
    };
    network.listen(&peer_url(address), address, Arc::new(accept));
    guard
}

/// Serves connections of clients on the current runtime.
fn serve_clients(network: &Network, address: Address, api: Arc<ClientApi>) {
    let runtime = Handle::current();
    let accept = move |stream: Stream| {
        let options = ConnectionOptions::default();
        runtime.spawn(serve_stream(api.clone(), options, stream));
    };
    network.listen(&client_url(address), address, Arc::new(accept));
}

fn connector(network: &Network, from: Address) -> Connect {
    let network = network.clone();
    Arc::new(move |url| Box::pin(connect(network.clone(), from, url)))
}

async fn connect(network: Network, from: Address, url: String) -> io::Result<Box<dyn PeerStream>> {
    Ok(Box::new(network.connect(from, &url).await?))
}

fn api_options() -> metastore_api::Options {
    metastore_api::Options {
        dropped_log_lines: || 0,
        extensive_metrics: false,
        election_timeout: ELECTION,
        slow_request: Duration::from_millis(300),
        slow_read: Duration::from_millis(100),
        features: Vec::new(),
        watch_progress_interval: PROGRESS_INTERVAL,
        request_memory_bytes: 768 << 20,
        response_memory_bytes: 256 << 20,
        max_response_memory_bytes: 4 << 30,
        response_stall_timeout: Duration::from_secs(30),
        read_peer_urls: |urls| Some(urls.to_vec()),
        access: AccessControl::default(),
        gateway: true,
        command_line: vec!["metastore".to_owned()],
        tracing: None,
        profiles: None,
        tokens: TokenProvider::Simple,
        // The lowest one, because hashing needs real time.
        bcrypt_cost: 4,
        users_by_certificate: false,
    }
}

fn options(
    network: &Network,
    address: Address,
    config: &MemberConfig,
    directory: &DataDirectory,
) -> Options {
    let member = |(&at, &id): (&Address, &u64)| InitialMember {
        id,
        name: format!("member{at}"),
        peer_urls: vec![peer_url(at)],
    };
    Options {
        access: Access::ReadWrite,
        member_id: MemberId::new(config.id),
        cluster_id: CLUSTER_ID,
        name: format!("member{address}"),
        client_urls: vec![client_url(address)],
        peer_urls: vec![peer_url(address)],
        configured_urls: Vec::new(),
        joins: config.joins,
        force_new: false,
        revision_bump: None,
        member_rules: MemberRules {
            strict: true,
            learners_max: 1,
        },
        initial_members: config.members.iter().map(member).collect(),
        state_directory: directory.state().to_owned(),
        log_directory: directory.log().to_owned(),
        engine: Kind::Memory,
        engine_options: metastore_engine::Options::default(),
        store_options: metastore_mvcc::Options::default(),
        raft: metastore_node::RaftSettings {
            heartbeat: HEARTBEAT,
            election: ELECTION,
            pre_vote: true,
            early_election: true,
            // Little, so that a member that does not run for a while needs a snapshot.
            log_retention_bytes: 256 << 10,
            max_queued_bytes: 256 << 20,
            fsync: true,
            peer_idle_timeout: Duration::from_secs(5),
            slow_apply: Duration::from_millis(100),
        },
        auto_compaction: None,
        quota_rules: metastore_node::QuotaRules::default(),
        group_labels: metastore_node::GroupLabels::default(),
        limits: Limits {
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            quota_backend_bytes: 2 << 30,
        },
        watch_progress_interval: PROGRESS_INTERVAL,
        lease_checkpoint_interval: None,
        checks: ConsistencyChecks::default(),
        token_ttl: Duration::from_secs(300),
        versions: Versions {
            server: "3.7.5".to_owned(),
            metastore: "0.1.0".to_owned(),
        },
        connect: connector(network, address),
    }
}
