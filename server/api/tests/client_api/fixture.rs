//! Starts a member with the memory engine, and its API on a loopback port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use metastore_api::{
    AccessControl, ClientApi, ClientListener, ConnectionOptions, Listener, ListenerRole, Options,
    TokenProvider,
};
use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_node::{
    Access, ConsistencyChecks, InitialMember, Limits, MemberRules, Node, QuotaRules, Versions,
    plain_tcp,
};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_transport::connection_limit::ConnectionLimit;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

const MEMBER: u64 = 0x8e9e_05c5_2164_694d;
const CLUSTER: u64 = 0xcdf8_181e_3227_f740;

/// A member that stops when it is dropped.
pub(crate) struct TestServer {
    pub(crate) node: Node,
    pub(crate) api: Arc<ClientApi>,
    address: Option<SocketAddr>,
    pub(crate) stop: CancellationToken,
    pub(crate) task: tokio::task::JoinHandle<()>,
    _directory: TempDir,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        Self::start_with(api_options()).await
    }

    pub(crate) async fn start_with(options: Options) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        Self::start_on(Listener::Tcp(listener), options).await
    }

    pub(crate) async fn start_with_quota(bytes: u64, rules: QuotaRules) -> Self {
        Self::start_with_node(|options| {
            options.limits.quota_backend_bytes = bytes;
            options.quota_rules = rules;
        })
        .await
    }

    pub(crate) async fn start_with_node(change: impl FnOnce(&mut metastore_node::Options)) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let listener = Listener::Tcp(listener);
        Self::start_changed(listener, api_options(), connection_options(), change).await
    }

    /// Starts a member whose port gives running requests this time when it stops.
    pub(crate) async fn start_with_drain(drain: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let connections = ConnectionOptions {
            drain,
            ..connection_options()
        };
        Self::start_changed(Listener::Tcp(listener), api_options(), connections, |_| {}).await
    }

    pub(crate) async fn start_on(listener: Listener, api: Options) -> Self {
        Self::start_changed(listener, api, connection_options(), |_| {}).await
    }

    async fn start_changed(
        listener: Listener,
        api: Options,
        connections: ConnectionOptions,
        change: impl FnOnce(&mut metastore_node::Options),
    ) -> Self {
        let directory = tempfile::tempdir().expect("temporary directory");
        let mut options = node_options(directory.path());
        change(&mut options);
        let (name, urls) = (options.name.clone(), options.client_urls.clone());
        let node = Node::start(options).await.expect("member starts");
        node.wait_ready(&name, &urls).await;
        let api = ClientApi::new(node.clone(), api);
        let address = match &listener {
            Listener::Tcp(listener) => listener.local_addr().ok(),
            Listener::Unix(_) => None,
        };
        let port = ClientListener {
            listener,
            tls: None,
            traffic: ListenerRole::Both,
            limit: ConnectionLimit::new("client", 1000),
        };
        let stop = CancellationToken::new();
        let task = tokio::spawn(port.serve(api.clone(), connections, stop.clone()));
        Self {
            node,
            api,
            address,
            stop,
            task,
            _directory: directory,
        }
    }

    /// Returns the address of the API. The listener must be a TCP port.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address.expect("a TCP port")
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address())
    }

    /// Opens a new connection.
    pub(crate) async fn kv(&self) -> KvClient<Channel> {
        KvClient::connect(self.url()).await.expect("connects")
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

pub(crate) fn api_options() -> Options {
    Options {
        dropped_log_lines: || 0,
        extensive_metrics: false,
        election_timeout: Duration::from_millis(200),
        slow_request: Duration::from_millis(300),
        slow_read: Duration::from_millis(100),
        features: Vec::new(),
        watch_progress_interval: Duration::from_secs(600),
        request_memory_bytes: 768 << 20,
        response_memory_bytes: 256 << 20,
        max_response_memory_bytes: 4 << 30,
        response_stall_timeout: Duration::from_secs(30),
        access: AccessControl::default(),
        read_peer_urls: |urls| Some(urls.to_vec()),
        gateway: true,
        command_line: vec!["metastore".to_owned()],
        tracing: None,
        profiles: None,
        tokens: TokenProvider::Simple,
        bcrypt_cost: 4,
        users_by_certificate: false,
    }
}

fn connection_options() -> ConnectionOptions {
    ConnectionOptions {
        transfer_drain: Duration::from_secs(3600),
        ..ConnectionOptions::default()
    }
}

fn node_options(directory: &std::path::Path) -> metastore_node::Options {
    metastore_node::Options {
        access: Access::ReadWrite,
        member_id: MemberId::new(MEMBER),
        cluster_id: CLUSTER,
        name: "default".to_owned(),
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        peer_urls: Vec::new(),
        configured_urls: Vec::new(),
        joins: false,
        force_new: false,
        revision_bump: None,
        member_rules: MemberRules {
            strict: true,
            learners_max: 1,
        },
        initial_members: vec![InitialMember {
            id: MEMBER,
            name: "default".to_owned(),
            peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
        }],
        state_directory: directory.join("state"),
        log_directory: directory.join("log"),
        engine: Kind::Memory,
        engine_options: metastore_engine::Options::default(),
        store_options: metastore_mvcc::Options::default(),
        raft: metastore_node::RaftSettings {
            heartbeat: Duration::from_millis(20),
            election: Duration::from_millis(200),
            pre_vote: true,
            early_election: true,
            log_retention_bytes: 1 << 30,
            max_queued_bytes: 256 << 20,
            fsync: true,
            peer_idle_timeout: Duration::from_secs(5),
            slow_apply: Duration::from_millis(100),
        },
        auto_compaction: None,
        quota_rules: QuotaRules::default(),
        group_labels: metastore_node::GroupLabels::default(),
        limits: Limits {
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            quota_backend_bytes: 2 << 30,
        },
        watch_progress_interval: Duration::from_secs(600),
        lease_checkpoint_interval: None,
        checks: ConsistencyChecks::default(),
        token_ttl: Duration::from_secs(300),
        versions: Versions {
            server: "3.7.5".to_owned(),
            metastore: "0.1.0".to_owned(),
        },
        connect: plain_tcp(),
    }
}
