//! Tells whether a member that is to be replaced has committed entries that the others lack.

use metastore_proto::peerpb::{HistoryReport, LogId};

use super::difference::{find, lacks, last_applied};

/// What is known about the history of a member. What cannot be read is missing.
#[derive(Debug, Clone, Default)]
pub struct KnownHistory {
    pub state: HistoryReport,
    /// The last entry that the log records as committed.
    pub committed: Option<LogId>,
    /// Whether the member has recorded that it has entries of its own.
    pub is_diverged: bool,
    /// Whether this history is known to have left authentication enabled.
    pub is_auth_enabled: bool,
}

impl KnownHistory {
    /// Returns how this history differs from another member's. If that one `is_complete`, it must
    /// also have all of this one.
    pub fn find_difference(&self, other: &HistoryReport, is_complete: bool) -> Option<String> {
        if self.is_diverged {
            return Some("this member has committed entries apart from its cluster".to_owned());
        }
        if let Some(difference) = find(&self.state, other) {
            return Some(difference.to_string());
        }
        let mut entries = last_applied(&self.state).into_iter().chain(self.committed);
        let missing = entries.find(|entry| is_complete && lacks(other, *entry))?;
        Some(format!(
            "only this member has committed index {} in term {}",
            missing.index + 1,
            missing.term
        ))
    }
}
