//! The status of a member: its leader, its term and its positions in the log. The client API
//! reports it, and the background tasks use it to find out whether this member is the leader.

/// The status of a member in its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The id of the current leader; 0 if there is none.
    pub leader: u64,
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
    pub fn is_leader(&self) -> bool {
        self.leader != 0 && self.leader == self.member_id
    }

    /// Returns the current term if this member is the leader. A decision that it makes as the
    /// leader is valid only in that term.
    pub fn leading_term(&self) -> Option<u64> {
        self.is_leader().then_some(self.term)
    }

    pub fn has_leader(&self) -> bool {
        self.leader != 0
    }
}
