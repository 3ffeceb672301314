//! What a snapshot lacks that was salvaged from a damaged member. `snapshot save` prints each text
//! as something that is lost.

use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    #[error("key \"{}\"", .0.escape_ascii())]
    Key(Vec<u8>),
    #[error("the history before revision {0}")]
    OldRevisions(i64),
    #[error(
        "perhaps changes of unknown keys: keys can be missing, outdated, or back after their deletion"
    )]
    Revisions,
    #[error(
        "perhaps leases, users, roles and alarms, or changes of them: check whether authentication is still enabled"
    )]
    SystemRows,
    #[error(
        "all that the cluster was restored from or has imported, and its first writes: check whether authentication is still enabled"
    )]
    Beginning,
    #[error("the position of the state in the log: entries can have been applied twice")]
    Position,
    /// The indexes are shown as in the API, from 1.
    #[error("the writes of log entries {} to {}, after revision {revision}", .indexes.start + 1, .indexes.end)]
    Entries { indexes: Range<u64>, revision: i64 },
    #[error("the end of the log: any writes after revision {0}")]
    LogEnd(i64),
}
