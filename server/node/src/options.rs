//! The configuration of a member. The binary builds [`Options`] from its flags and its data
//! directory, and passes them to `Node::start`.

use std::path::PathBuf;
use std::time::Duration;

use metastore_engine::Kind;
use metastore_member_id::MemberId;
use metastore_raft::{Connect, Settings};
use metastore_state_machine::membership::identity::InitialMember;

use crate::versions::Versions;

/// The rules for changes of the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberRules {
    /// Whether changes that would endanger the quorum are rejected (etcd: --strict-reconfig-check).
    pub strict: bool,
    /// Maximum number of learners (etcd: --max-learners).
    pub learners_max: usize,
}

/// The limits for requests and for the size of the store.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum size of a request in bytes (etcd: --max-request-bytes).
    pub max_request_bytes: usize,
    /// Maximum number of operations in a transaction (etcd: --max-txn-ops).
    pub max_txn_ops: usize,
    /// The quota of the store in bytes, with the default already filled in; 0 if there is no quota
    /// (etcd: --quota-backend-bytes < 0).
    pub quota_backend_bytes: u64,
}

impl Limits {
    /// Returns the quota as etcd reports it: -1 if there is none.
    pub fn reported_quota(&self) -> i64 {
        match self.quota_backend_bytes {
            0 => -1,
            bytes => i64::try_from(bytes).unwrap_or(i64::MAX),
        }
    }
}

/// The limits for parts of the store, and what happens when the whole store is full.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuotaRules {
    pub recovery: QuotaRecovery,
    /// The share of the quota that any one group of keys may use, in percent; 0 if there is no such
    /// limit.
    pub group_percent: u64,
    /// If false, a group that exceeds its share only causes a warning.
    pub is_group_share_enforced: bool,
    pub prefixes: Vec<PrefixQuota>,
}

/// Selects the stores that recover at their quota: a member then compacts old revisions, instead of
/// raising the alarm NOSPACE.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum QuotaRecovery {
    /// Only a store that holds the data of Kubernetes recovers.
    #[default]
    Kubernetes,
    Always,
    Never,
}

/// The limits for the keys with one prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PrefixQuota {
    pub prefix: Box<[u8]>,
    pub max_bytes: Option<u64>,
    pub max_keys: Option<u64>,
}

/// Selects the groups of keys that the metrics name in a label. The other groups are summed up. The
/// choice matters because `/metrics` needs no authentication, and clients choose the names of keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GroupLabels {
    /// Only the resources of Kubernetes, and the prefixes that quotas name.
    Public,
    /// All groups if authentication is disabled, and otherwise the same as `Public`.
    #[default]
    AllWithoutAuth,
    All,
}

/// The old revisions that automatic compaction retains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoCompaction {
    /// The revisions of this duration (etcd: --auto-compaction-mode=periodic).
    Periodic(Duration),
    /// This number of revisions (etcd: --auto-compaction-mode=revision).
    Revision(i64),
}

/// The checks that compare the members with each other. The leader runs the first three at the
/// given intervals; `None` disables a check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsistencyChecks {
    /// Compares the current data (etcd: --corrupt-check-time).
    pub data: Option<Duration>,
    /// Compares the data at the last compactions (etcd: --compact-hash-check-time).
    pub compactions: Option<Duration>,
    /// Checks whether all members run the target version of a downgrade (etcd:
    /// --downgrade-check-time).
    pub downgrade: Option<Duration>,
    /// Whether this member compares its data with that of the others before it starts raft (etcd:
    /// the feature gate InitialCorruptCheck).
    pub on_start: bool,
}

/// Whether the keys of a member can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    ReadWrite,
    /// No lease expires, nothing is compacted, and the client API rejects writes.
    ReadOnly,
}

pub struct Options {
    pub access: Access,
    pub member_id: MemberId,
    pub cluster_id: u64,
    pub name: String,
    pub client_urls: Vec<String>,
    /// The URLs at which other members reach this one.
    pub peer_urls: Vec<String>,
    /// The peer URLs of the other members according to the flags. They may be long outdated.
    pub configured_urls: Vec<String>,
    /// The members of a new cluster, including this one. They are used only if this member has no
    /// data.
    pub initial_members: Vec<InitialMember>,
    /// Whether this member joins an existing cluster.
    pub joins: bool,
    /// Whether all other members are permanently lost (etcd: --force-new-cluster).
    pub force_new: bool,
    /// The amount by which `force_new` raises the revision. With `None`, a default amount applies,
    /// and only to a store of Kubernetes.
    pub revision_bump: Option<u64>,
    pub state_directory: PathBuf,
    /// The directory of the raft log.
    pub log_directory: PathBuf,
    pub engine: Kind,
    pub engine_options: metastore_engine::Options,
    pub store_options: metastore_mvcc::Options,
    pub raft: Settings,
    /// The old revisions that automatic compaction retains, if it is enabled.
    pub auto_compaction: Option<AutoCompaction>,
    pub member_rules: MemberRules,
    pub limits: Limits,
    pub quota_rules: QuotaRules,
    pub group_labels: GroupLabels,
    /// Interval of progress notifications for watches with progress_notify.
    pub watch_progress_interval: Duration,
    /// Interval of lease checkpoints, if they are enabled (feature gate LeaseCheckpoint).
    pub lease_checkpoint_interval: Option<Duration>,
    pub checks: ConsistencyChecks,
    /// Time after which an unused simple token expires (etcd: --auth-token-ttl).
    pub token_ttl: Duration,
    pub versions: Versions,
    /// Opens connections to other members.
    pub connect: Connect,
}

impl Options {
    pub(crate) fn memory_sizes(&self) -> metastore_mvcc::MemorySizes {
        metastore_mvcc::MemorySizes {
            value_cache_bytes: self.store_options.value_cache_bytes,
            pending_bytes: self.store_options.pending_bytes,
            engine_bytes: self.engine_options.memory_budget_bytes,
        }
    }
}
