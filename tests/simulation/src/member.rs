//! A member as the program `metastore` runs it, with simulated connections.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use metastore_api::{AccessControl, ClientApi, ConnectionOptions, TokenProvider, serve_stream};
use metastore_data_dir::{DataDirectory, Location};
use metastore_engine::Kind;
use metastore_node::{
    ConsistencyChecks, InitialMember, Limits, MemberRules, Node, Options, PeerStream, Versions,
};
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::checks::metrics;
use crate::network::{Address, Network, Stream};

const CLUSTER_ID: u64 = 0xc1;
/// etcd's defaults.
const HEARTBEAT: Duration = Duration::from_millis(100);
pub(crate) const ELECTION: Duration = Duration::from_secs(1);
/// Time between two checks of a member's metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
/// Interval of progress notices for idle watches. By default, it is ten minutes, longer than most simulations.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(7);

/// How a member became a part of its cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberOrigin {
    /// It is one of so many initial members.
    Initial(usize),
    /// It was added with this id. Its address follows those of the other members.
    Added(u64),
}

/// A member.
#[derive(Clone, Default)]
pub(crate) struct Member {
    pub(crate) address: Address,
    /// None until the member has joined its group.
    node: Arc<Mutex<Option<Node>>>,
    failure: Arc<Mutex<Option<String>>>,
    is_ready: Arc<Mutex<bool>>,
}

impl Member {
    /// Starts a member with the data in `directory`. Returns immediately.
    pub(crate) fn start(
        (network, runtime): (&Network, &Handle),
        address: Address,
        origin: MemberOrigin,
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
            if let Err(error) = started.run(&network, origin, &location).await {
                *started.failure.lock() = Some(format!("{error:#}"));
            }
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

    /// Returns why the member has failed.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    async fn run(
        &self,
        network: &Network,
        origin: MemberOrigin,
        location: &Location,
    ) -> Result<()> {
        let directory = DataDirectory::open(location)?;
        let options = options(network, self.address, origin, &directory);
        let (name, client_urls) = (options.name.clone(), options.client_urls.clone());
        let node = Node::start(options).await?;
        directory.record_log_path()?;
        *self.node.lock() = Some(node.clone());
        serve_members(network, self.address, &node);
        tokio::select! {
            () = node.wait_ready(&name, &client_urls) => {}
            failure = node.wait_failed() => bail!("{failure:?}"),
        }
        let registry = Registry::new();
        let api = ClientApi::new(node.clone(), api_options(registry.clone()))?;
        serve_clients(network, self.address, api);
        *self.is_ready.lock() = true;
        tokio::select! {
            failure = node.wait_failed() => bail!("{failure:?}"),
            checked = check_metrics(&registry) => checked,
        }
    }
}

/// Returns an error as soon as a metric exceeds its limit.
async fn check_metrics(registry: &Registry) -> Result<()> {
    loop {
        sleep(METRICS_INTERVAL).await;
        metrics::check(&registry.gather())?;
    }
}

/// Returns the URL for clients.
pub(crate) fn client_url(address: Address) -> String {
    format!("http://member{address}:2379")
}

/// Returns the URL for other members.
pub(crate) fn peer_url(address: Address) -> String {
    format!("http://member{address}:2380")
}

/// Serves connections of other members.
fn serve_members(network: &Network, address: Address, node: &Node) {
    let (routes, runtime) = (
        node.peer_routes().into_axum_router(),
        node.peer_runtime().clone(),
    );
    let accept = move |stream: Stream| {
        let service = TowerToHyperService::new(routes.clone());
        runtime.spawn(async move {
            let builder = auto::Builder::new(TokioExecutor::new());
            let served = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
            if let Err(error) = served.await {
                tracing::debug!(%error, "a connection has ended");
            }
        });
    };
    network.listen(&peer_url(address), address, Arc::new(accept));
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

async fn connect(network: Network, from: Address, url: String) -> io::Result<Box<dyn PeerStream>> {
    Ok(Box::new(network.connect(from, &url).await?))
}

fn api_options(registry: Registry) -> metastore_api::Options {
    metastore_api::Options {
        registry,
        extensive_metrics: false,
        election_timeout: ELECTION,
        slow_request: Duration::from_millis(300),
        slow_read: Duration::from_millis(100),
        features: Vec::new(),
        watch_progress_interval: PROGRESS_INTERVAL,
        snapshot_read_timeout: Duration::from_secs(30),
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
    origin: MemberOrigin,
    directory: &DataDirectory,
) -> Options {
    let network = network.clone();
    let (member_id, members) = match origin {
        MemberOrigin::Initial(members) => (address as u64, members),
        MemberOrigin::Added(id) => (id, address),
    };
    let member = |at: Address| InitialMember {
        id: if at == address { member_id } else { at as u64 },
        name: format!("member{at}"),
        peer_urls: vec![peer_url(at)],
    };
    Options {
        member_id,
        cluster_id: CLUSTER_ID,
        name: format!("member{address}"),
        client_urls: vec![client_url(address)],
        joins: matches!(origin, MemberOrigin::Added(_)),
        force_new: false,
        member_rules: MemberRules {
            strict: true,
            learners_max: 1,
        },
        initial_members: (1..=members).map(member).collect(),
        state_directory: directory.state().to_owned(),
        log_directory: directory.log().to_owned(),
        engine: Kind::Memory,
        engine_options: metastore_engine::Options::default(),
        store_options: metastore_mvcc::Options::default(),
        heartbeat: HEARTBEAT,
        election: ELECTION,
        pre_vote: true,
        early_election: true,
        // Little, so that a member that does not run for a while needs a snapshot.
        log_retention_bytes: 256 << 10,
        fsync: true,
        peer_idle_timeout: Duration::from_secs(5),
        slow_apply: Duration::from_millis(100),
        auto_compaction: None,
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
            server: "3.7.4".to_owned(),
            metastore: "0.1.0".to_owned(),
        },
        connect: Arc::new(move |url| Box::pin(connect(network.clone(), address, url))),
    }
}
