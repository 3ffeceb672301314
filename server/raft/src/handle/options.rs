//! The settings and the dependencies that the node passes to `RaftHandle::start`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_peer::Connect;
use metastore_proto::commandpb::RevisionBump;

use crate::apply::adapter::IsSlowCommand;
use crate::lease_requests::PrimaryLessor;
use crate::replica::disk_space::NeedsSpace;
use crate::rpc::local_member::LocalMemberInfo;
use crate::types::PeerNode;

/// The settings that come from flags. The configuration and the node embed this struct.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// The interval between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// Time without contact to the leader after which a follower campaigns.
    pub election: Duration,
    /// Whether a candidate first checks that it would win, so that it does not disrupt a leader.
    pub pre_vote: bool,
    /// Whether a restarted member campaigns as soon as it is certain that there is no leader (etcd:
    /// --initial-election-tick-advance).
    pub early_election: bool,
    /// Size of the log that is retained for slow followers.
    pub log_retention_bytes: u64,
    /// Maximum size of the commands that wait for the log, so that a client that never waits for a
    /// response cannot exhaust the memory.
    pub max_queued_bytes: usize,
    /// Whether the disk is synced before anything is acknowledged (etcd: false with
    /// --unsafe-no-fsync).
    pub fsync: bool,
    /// How long a connection to another member may receive nothing before it is closed (etcd:
    /// --raft-read-timeout).
    pub peer_idle_timeout: Duration,
    /// An entry that takes longer to apply is logged (etcd: --warning-apply-duration).
    pub slow_apply: Duration,
}

/// The identity of a member, its settings, and what raft needs from other crates.
pub struct Options {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// The initial members of an empty member, including itself, by id.
    pub initial_members: BTreeMap<MemberId, PeerNode>,
    /// Whether an empty member joins an existing cluster, and waits for its log instead of
    /// bootstrapping.
    pub joins: bool,
    /// Set if all other members are permanently lost (etcd: --force-new-cluster). If one of these
    /// members is a voter, the revision is raised by the amount in this value.
    pub force_new: Option<RevisionBump>,
    /// The peer URLs of this member in its flags. With `force_new` they are used if the cluster has
    /// forgotten this member.
    pub peer_urls: Vec<String>,
    /// The peer URLs that the flags give to other members, which may be long outdated. A restored
    /// member that is alone searches there for a twin.
    pub configured_urls: Vec<String>,
    pub log_directory: PathBuf,
    pub settings: Settings,
    /// Opens a connection to a peer URL.
    pub connect: Connect,
    pub identity: Arc<dyn LocalMemberInfo>,
    pub lessor: Arc<dyn PrimaryLessor>,
    /// Tells which commands are rejected while the disk is full.
    pub needs_space: NeedsSpace,
    /// Tells which commands may take long to apply. Such a command is not applied on raft's thread.
    pub is_slow_command: IsSlowCommand,
}
