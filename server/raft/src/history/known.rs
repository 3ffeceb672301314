//! Tells whether a member that is to be repaired has committed entries that the others lack. Such a
//! member refuses its repair, because its files may have the only copy of a write.

use metastore_proto::peerpb::{HistoryReport, LogId};

use super::difference::{find, lacks, last_applied};

/// What is known about the history of a member. A part that cannot be read has its default value.
#[derive(Debug, Clone, Default)]
pub struct KnownHistory {
    /// The history of the entries that the state includes.
    pub state: HistoryReport,
    /// The last entry that the log records as committed.
    pub committed: Option<LogId>,
    /// Whether the file `OUTDATED` records that the member has committed entries apart from its
    /// cluster.
    pub is_diverged: bool,
    /// Whether this history is known to have left authentication enabled.
    pub is_auth_enabled: bool,
}

impl KnownHistory {
    /// Returns how this history contradicts that of another member, if it does.
    pub fn find_difference(&self, other: &HistoryReport) -> Option<String> {
        if self.is_diverged {
            return Some("this member has committed entries apart from its cluster".to_owned());
        }
        find(&self.state, other).map(|difference| difference.to_string())
    }

    /// Describes a committed entry of this history that another member lacks, if there is one. That
    /// proves a difference only if the other member is known to have all committed entries.
    pub fn find_missing_entry(&self, other: &HistoryReport) -> Option<String> {
        let mut entries = last_applied(&self.state).into_iter().chain(self.committed);
        let missing = entries.find(|entry| lacks(other, *entry))?;
        Some(format!(
            "only this member has committed index {} in term {}",
            missing.index + 1,
            missing.term
        ))
    }
}
