//! The typed configuration of a member. At the start of the process, [`load()`] builds it from the
//! flags and validates it once. The module `serve` then starts the member with it.
//!
//! This module guarantees that etcd 3.7 would have started with the same configuration, and that a
//! configuration which etcd rejects is rejected with etcd's message ([`ConfigError`]). The initial
//! cluster matters only for an empty data directory, and etcd ignores it otherwise. So it is
//! checked separately, by [`Config::members_of_new_cluster`]. The module opens no files except for
//! the configuration file and the files that state the memory limit.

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
mod source;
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
    /// The options of the member's own backups, if --backup-dir is set.
    pub backups: Option<metastore_backup::Options>,
    pub raft: RaftSettings,
    pub peer_dial: PeerDial,
    pub listen: Listen,
    pub advertise: Advertise,
    pub cluster: Cluster,
    /// The TLS options of the client ports and of the metrics ports.
    pub client_tls: TlsOptions,
    /// The TLS options for connections from other members and to them.
    pub peer_tls: TlsOptions,
    pub limits: Limits,
    /// The quotas of groups and prefixes, and whether the store recovers at its own quota.
    pub quota_rules: QuotaRules,
    /// The groups of keys that the metrics may name.
    pub group_labels: GroupLabels,
    pub grpc: Grpc,
    pub http: Http,
    pub auth: Auth,
    pub compaction: Compaction,
    /// The checks that compare this member with the others, such as --corrupt-check-time.
    pub checks: ConsistencyChecks,
    /// Interval between progress notifications of a watch that requests them
    /// (--watch-progress-notify-interval).
    pub watch_progress_interval: Duration,
    /// A unary request that takes longer is logged (--warning-unary-request-duration).
    pub warning_unary_request: Duration,
    /// The collector for spans, if tracing is enabled (--enable-distributed-tracing).
    pub tracing: Option<Tracing>,
    /// Whether clients can request profiles of the process (--enable-pprof, or --log-level=debug).
    pub profiles: bool,
    pub features: FeatureGates,
    /// Whether all memory of the process is locked into RAM (--memory-mlock).
    pub lock_memory: bool,
    /// Whether the process may get transparent huge pages (--transparent-huge-pages).
    pub huge_pages: bool,
    /// The division of the memory. It contains the memory limit that applied at the start.
    pub memory: MemoryBudget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataStorage {
    /// The directories and the engine: --data-dir (`<name>.etcd` by default), --wal-dir and
    /// --storage-engine.
    pub location: Location,
    /// The number of path segments by which keys are grouped (--group-depth).
    pub group_depth: usize,
}

/// The options for connections that this member opens to other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerDial {
    /// --raft-write-timeout, at least 5s.
    pub write_timeout: Duration,
    /// The local address of these connections, if the feature gate SetMemberLocalAddr is enabled.
    pub local_address: Option<IpAddr>,
}

/// The URLs on which the member listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// --listen-peer-urls; not empty.
    pub peer: Vec<Url>,
    /// --listen-client-urls; not empty.
    pub client: Vec<Url>,
    /// --listen-client-http-urls. If there are any, HTTP is served on them and not on `client`.
    pub client_http: Vec<Url>,
    /// --listen-metrics-urls.
    pub metrics: Vec<Url>,
    pub reuse_port: bool,
}

/// The URLs at which other members and clients are told to reach this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advertise {
    /// --initial-advertise-peer-urls.
    pub peer: Vec<Url>,
    /// --advertise-client-urls.
    pub client: Vec<Url>,
}

/// The settings with which the member founds, joins or changes its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// --initial-cluster as given or discovered; [`Config::members_of_new_cluster`] parses it.
    pub initial: String,
    /// How the members are discovered if --initial-cluster does not name them.
    pub discovery: Option<Discovery>,
    /// --initial-cluster-token, or --discovery-token if the members are discovered in a registry.
    pub token: String,
    pub state: ClusterState,
    /// --force-new-cluster.
    pub force_new: bool,
    /// --auto-repair. It is false if `force_new` is set.
    pub auto_repair: bool,
    /// --force-new-cluster-bump-amount, if it is set.
    pub revision_bump: Option<u64>,
    /// The rules for changes of the members: --strict-reconfig-check and --max-learners.
    pub member_rules: MemberRules,
}

/// --initial-cluster-state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
}

/// The name and the peer URLs of each member of a new cluster.
pub type Members = BTreeMap<String, Vec<Url>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub max_request_bytes: usize,
    pub max_txn_ops: usize,
    pub max_concurrent_streams: u32,
    /// --quota-backend-bytes with the default applied; `None` if there is no quota.
    pub quota_backend_bytes: Option<u64>,
}

/// The options of gRPC on the client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grpc {
    /// --grpc-keepalive-interval and --grpc-keepalive-timeout, if the server sends pings.
    pub keepalive: Option<Keepalive>,
    /// --enable-grpc-gateway.
    pub gateway: bool,
}

/// The pings with which the server checks a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// How long a connection is idle before the server sends a ping.
    pub interval: Duration,
    pub timeout: Duration,
}

/// The options of HTTP on the client ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Http {
    /// The allowed origins (--cors). If all are allowed, the set contains only `*`.
    pub origins: BTreeSet<String>,
    /// The allowed host names (--host-whitelist). If all are allowed, the set contains only `*`.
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
    /// Whether the common name of a client's certificate is its user (--client-cert-auth).
    pub client_cert: bool,
}

/// The kind of token that a user gets after logging in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthToken {
    /// Random tokens, which are valid only on members that have stored their hashes.
    Simple,
    /// JSON web tokens, with the given options: `sign-method`, `pub-key`, `priv-key`, `ttl`.
    Jwt(BTreeMap<String, String>),
    /// The member issues no tokens, so users cannot log in.
    None,
}

/// The options for exporting spans to an OpenTelemetry collector.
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
