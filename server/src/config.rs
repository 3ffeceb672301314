//! The configuration of a member, typed and validated once.
//!
//! Guarantees that etcd 3.7 would have started with the same configuration, and that what etcd
//! rejects is rejected with its message ([`ConfigError`]). [`Config::members_of_new_cluster`]
//! checks what only matters for an empty data directory (the initial cluster), because etcd ignores
//! it otherwise. Opens no files except for the configuration file and those with the memory limit.

mod advertise;
mod auth;
pub(crate) mod backup;
mod bootstrap;
mod build;
mod check;
mod compaction;
mod discovery;
mod error;
mod load;
mod log_config;
mod log_options;
mod quota;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use metastore_data_dir::Location;
use metastore_node::{
    AutoCompaction, ConsistencyChecks, GroupLabels, MemberRules, QuotaRules, RaftSettings,
};
use metastore_transport::tls::TlsOptions;
use metastore_transport::url::Url;

use crate::flag::feature_gates::FeatureGates;
use crate::memory_limit::MemoryBudget;

pub use bootstrap::{format_members, has_duplicate_url, parse_members, resolve_to_same_addresses};
pub use discovery::{Discovery, Dns, Registry};
pub use error::{AUTH_TOKEN_FORMS, ConfigError};
pub use load::{LoadError, load};

/// All settings of a member.
#[derive(Clone, Debug)]
pub struct Config {
    pub name: String,
    pub data: DataStorage,
    /// If --backup-dir is set.
    pub backups: Option<metastore_backup::Options>,
    pub raft: RaftSettings,
    pub peer_dial: PeerDial,
    pub listen: Listen,
    pub advertise: Advertise,
    pub cluster: Cluster,
    /// TLS of the client port, and of metrics listeners.
    pub client_tls: TlsOptions,
    /// TLS of the peer port, in both directions.
    pub peer_tls: TlsOptions,
    pub limits: Limits,
    pub quota_rules: QuotaRules,
    pub group_labels: GroupLabels,
    pub grpc: Grpc,
    pub http: Http,
    pub auth: Auth,
    pub compaction: Compaction,
    pub checks: ConsistencyChecks,
    /// Interval between progress notifications of a watch that requests them
    /// (--watch-progress-notify-interval).
    pub watch_progress_interval: Duration,
    /// A unary request that takes longer is logged (--warning-unary-request-duration).
    pub warning_unary_request: Duration,
    /// The collector for spans, if tracing is enabled (--enable-distributed-tracing).
    pub tracing: Option<Tracing>,
    /// Whether clients can request profiles of the process (--enable-pprof).
    pub profiles: bool,
    pub features: FeatureGates,
    /// Lock all memory into RAM (--memory-mlock).
    pub lock_memory: bool,
    /// --transparent-huge-pages.
    pub huge_pages: bool,
    /// With the limit at the start.
    pub memory: MemoryBudget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataStorage {
    /// --data-dir, or `<name>.etcd`; --wal-dir and --storage-engine.
    pub location: Location,
    /// --group-depth.
    pub group_depth: usize,
}

/// Outgoing connections to other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerDial {
    /// --raft-write-timeout, at least 5s.
    pub write_timeout: Duration,
    /// The local address of connections to other members (gate SetMemberLocalAddr).
    pub local_address: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// --listen-peer-urls; not empty.
    pub peer: Vec<Url>,
    /// --listen-client-urls; not empty.
    pub client: Vec<Url>,
    /// --listen-client-http-urls: if it is not empty, HTTP is served here and not on `client`.
    pub client_http: Vec<Url>,
    /// --listen-metrics-urls.
    pub metrics: Vec<Url>,
    pub reuse_port: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertise {
    /// --initial-advertise-peer-urls.
    pub peer: Vec<Url>,
    /// --advertise-client-urls.
    pub client: Vec<Url>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// --initial-cluster as given or discovered; [`Config::members_of_new_cluster`] parses it.
    pub initial: String,
    /// How the members are discovered if --initial-cluster does not name them.
    pub discovery: Option<Discovery>,
    /// --initial-cluster-token, or that of the registry.
    pub token: String,
    pub state: ClusterState,
    pub force_new: bool,
    pub auto_repair: bool,
    /// --force-new-cluster-bump-amount, if it is set.
    pub revision_bump: Option<u64>,
    pub member_rules: MemberRules,
}

/// --initial-cluster-state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

/// Name and peer URLs of each member of a new cluster.
pub type Members = BTreeMap<String, Vec<Url>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub max_request_bytes: usize,
    pub max_txn_ops: usize,
    pub max_concurrent_streams: u32,
    /// --quota-backend-bytes with the default applied; `None` if there is no quota.
    pub quota_backend_bytes: Option<u64>,
}

/// gRPC on the client port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grpc {
    /// --grpc-keepalive-interval and --grpc-keepalive-timeout, if the server sends pings.
    pub keepalive: Option<Keepalive>,
    /// --enable-grpc-gateway.
    pub gateway: bool,
}

/// The server's pings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// Idle time before a ping.
    pub interval: Duration,
    pub timeout: Duration,
}

/// HTTP on the client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// --cors; only `*` if all are allowed.
    pub origins: BTreeSet<String>,
    /// --host-whitelist; only `*` if all are allowed.
    pub hosts: BTreeSet<String>,
    /// --metrics=extensive.
    pub extensive_metrics: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    /// --auth-token.
    pub token: AuthToken,
    /// --bcrypt-cost, between 4 and 31.
    pub bcrypt_cost: u32,
    /// --auth-token-ttl.
    pub token_ttl: Duration,
    /// --client-cert-auth: the common name of a client's certificate is its user.
    pub client_cert: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthToken {
    /// Random tokens, which only this member knows.
    Simple,
    /// JSON web tokens, with the given options: `sign-method`, `pub-key`, `priv-key`, `ttl`.
    Jwt(BTreeMap<String, String>),
    /// No tokens: users cannot log in.
    None,
}

/// Export of spans to an OpenTelemetry collector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tracing {
    /// --distributed-tracing-address: host and port of the collector.
    pub address: String,
    pub service_name: String,
    /// --distributed-tracing-instance-id, if it is set.
    pub instance_id: Option<String>,
    /// --distributed-tracing-sampling-rate, at most a million.
    pub sampled_per_million: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// --auto-compaction-mode and --auto-compaction-retention, if enabled.
    pub auto: Option<AutoCompaction>,
    /// --compaction-batch-limit; `None` for the store's default.
    pub batch_limit: Option<usize>,
    /// --compaction-sleep-interval; `None` for the store's default.
    pub sleep_interval: Option<Duration>,
}
