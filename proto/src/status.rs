//! Reads the fields that MetaStore adds to etcd's `Status` response, for the operator and other
//! clients.
//!
//! etcd's fields `raftIndex` and `raftAppliedIndex` may have the revision added to them, so
//! MetaStore reports the real positions in the log in fields of its own. Members of earlier
//! versions lack these fields. The methods then fall back to etcd's fields, so that the results of
//! all members are comparable.

use crate::damage::{FILES_DAMAGED, FILES_GONE};
use crate::etcdserverpb::StatusResponse;

impl StatusResponse {
    /// Returns the position in the log of the last entry that the member knows to be committed.
    pub fn committed_position(&self) -> u64 {
        if self.has_log_indexes() {
            self.committed_log_index
        } else {
            self.raft_index
        }
    }

    /// Returns the position in the log of the last entry that the member has applied.
    pub fn applied_position(&self) -> u64 {
        if self.has_log_indexes() {
            self.applied_log_index
        } else {
            self.raft_applied_index
        }
    }

    /// Returns the bytes that remain after a compaction at the current revision.
    pub fn size_without_history(&self) -> i64 {
        self.db_size_in_use.saturating_sub(self.history_size)
    }

    /// Returns whether the member cannot read a part of its files. It still votes.
    pub fn has_damaged_files(&self) -> bool {
        self.has_error(FILES_DAMAGED)
    }

    /// Returns whether the member's directory was deleted or replaced. It no longer votes.
    pub fn has_lost_files(&self) -> bool {
        self.has_error(FILES_GONE)
    }

    fn has_error(&self, fact: &str) -> bool {
        let prefix = format!("metastore: {fact}");
        self.errors.iter().any(|error| error.starts_with(&prefix))
    }

    /// Returns whether the member has sent the log indexes. A member with an empty log sends 0 and
    /// seems to lack them. That does no harm: its store is empty too, so its `raftIndex` is at
    /// most 1.
    fn has_log_indexes(&self) -> bool {
        self.committed_log_index > 0
    }
}
