//! The status of a member: its leader, its term and its positions in the log. The client API
//! reports it, and the background tasks use it to find out whether this member is the leader.

use metastore_member_id::MemberId;

/// The status of a member in its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub member_id: MemberId,
    pub cluster_id: u64,
    /// The current leader, if there is one.
    pub leader: Option<MemberId>,
    pub term: u64,
    /// Index of the last log entry that is known to be committed. Like in etcd, the first index
    /// is 1.
    pub committed_index: u64,
    /// Index of the last applied log entry. Like in etcd, the first index is 1.
    pub applied_index: u64,
    pub is_learner: bool,
}

/// The raft indexes that a member reports under etcd's names, in `Status` responses, metrics and
/// `/debug/vars`. They are not positions in the log: `Node::reported_indexes` adds the revision,
/// because tools expect an index for each write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedIndexes {
    /// The value of `raftIndex`.
    pub committed: u64,
    /// The value of `raftAppliedIndex`.
    pub applied: u64,
    /// The revision of the store that belongs to these indexes.
    pub revision: i64,
}

impl Status {
    /// Returns the status of a member that knows neither a leader nor a term yet.
    pub fn new(member_id: MemberId, cluster_id: u64) -> Self {
        Self {
            member_id,
            cluster_id,
            leader: None,
            term: 0,
            committed_index: 0,
            applied_index: 0,
            is_learner: false,
        }
    }

    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.member_id)
    }

    /// Returns the current term if this member is the leader. A decision that it makes as the
    /// leader is valid only in that term.
    pub fn leading_term(&self) -> Option<u64> {
        self.is_leader().then_some(self.term)
    }

    pub fn has_leader(&self) -> bool {
        self.leader.is_some()
    }
}
