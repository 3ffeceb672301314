//! The configuration of a member.

use std::path::PathBuf;
use std::time::Duration;

use metastore_engine::Kind;
use metastore_raft::Connect;
use metastore_state_machine::membership::identity::InitialMember;

use crate::membership::MemberRules;
use crate::versions::Versions;

/// Limits of requests.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum size of a request in bytes (etcd: --max-request-bytes).
    pub max_request_bytes: usize,
    /// Maximum number of operations in a transaction (etcd: --max-txn-ops).
    pub max_txn_ops: usize,
    /// The quota in bytes, after resolving the default; 0 if there is none (etcd: --quota-backend-bytes < 0).
    pub quota_backend_bytes: u64,
}

/// The history that automatic compaction retains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoCompaction {
    /// The history of this duration (etcd: --auto-compaction-mode=periodic).
    Periodic(Duration),
    /// This number of revisions (etcd: --auto-compaction-mode=revision).
    Revision(i64),
}

/// Intervals of the checks between members; None disables a check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsistencyChecks {
    /// Compares the current data (etcd: --corrupt-check-time).
    pub data: Option<Duration>,
    /// Compares the data at the last compactions (etcd: --compact-hash-check-time).
    pub compactions: Option<Duration>,
    /// Checks whether all members run the target version of a downgrade (etcd: --downgrade-check-time).
    pub downgrade: Option<Duration>,
    /// Whether this member compares its data with the others before it joins the group (etcd: the feature gate
    /// InitialCorruptCheck).
    pub on_start: bool,
}

/// The configuration of a member.
pub struct Options {
    /// The id of this member.
    pub member_id: u64,
    /// The id of the cluster.
    pub cluster_id: u64,
    /// The name of this member.
    pub name: String,
    /// The URLs for clients.
    pub client_urls: Vec<String>,
    /// The URLs for other members.
    pub peer_urls: Vec<String>,
    /// The initial members for a member without data, including this one.
    pub initial_members: Vec<InitialMember>,
    /// Whether this member joins an existing cluster.
    pub joins: bool,
    /// Whether all other members are permanently lost (etcd: --force-new-cluster).
    pub force_new: bool,
    /// The directory of the state.
    pub state_directory: PathBuf,
    /// The directory of the raft log.
    pub log_directory: PathBuf,
    /// The storage engine.
    pub engine: Kind,
    /// The limits of the engine.
    pub engine_options: metastore_engine::Options,
    /// The limits of the store.
    pub store_options: metastore_mvcc::Options,
    /// Time between heartbeats.
    pub heartbeat: Duration,
    /// Time without a heartbeat after which a follower starts an election.
    pub election: Duration,
    /// Whether to check the support of a quorum before an election (etcd: --pre-vote).
    pub pre_vote: bool,
    /// Whether to start an election after a start as soon as it is clear that there is no leader (etcd:
    /// --initial-election-tick-advance).
    pub early_election: bool,
    /// Maximum size of log entries that are retained for slow followers.
    pub log_retention_bytes: u64,
    /// Whether to sync to disk before acknowledging (etcd: false with --unsafe-no-fsync).
    pub fsync: bool,
    /// Idle timeout of connections to other members (etcd: --raft-read-timeout).
    pub peer_idle_timeout: Duration,
    /// Log entries that take longer to apply are logged (etcd: --warning-apply-duration).
    pub slow_apply: Duration,
    /// The history that automatic compaction retains, if it is enabled.
    pub auto_compaction: Option<AutoCompaction>,
    /// The rules for membership changes.
    pub member_rules: MemberRules,
    /// The limits of requests.
    pub limits: Limits,
    /// Interval of progress notices for watches with progress_notify.
    pub watch_progress_interval: Duration,
    /// Interval of lease checkpoints, if they are enabled (feature gate LeaseCheckpoint).
    pub lease_checkpoint_interval: Option<Duration>,
    /// The checks between members.
    pub checks: ConsistencyChecks,
    /// Time after which an unused simple token expires (etcd: --auth-token-ttl).
    pub token_ttl: Duration,
    /// The versions that this member reports.
    pub versions: Versions,
    /// Opens connections to other members.
    pub connect: Connect,
}
