//! The reasons why etcd's log cannot be imported. In the comments, "the database" is etcd's bbolt
//! file, which includes the entries of the log up to some index.

use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}: {error}", .path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{} holds no log of etcd", .0.display())]
    Missing(PathBuf),
    /// A segment has invalid data.
    #[error("{} is damaged at byte {offset}: {reason}", .path.display())]
    Corrupt {
        path: PathBuf,
        /// The end of the last valid record in this segment.
        offset: u64,
        reason: String,
    },
    /// The log starts too late: the first entry that the database does not include is missing.
    #[error("{} lacks entries: the database includes the log up to index {applied}, and the next entry is missing", .path.display())]
    Gap {
        path: PathBuf,
        /// The last entry that the database includes.
        applied: u64,
    },
    /// The log ends before the last entry that the database includes, so later entries may be lost
    /// too.
    #[error(
        "{} is damaged at byte {offset}: the log ends there, but the database includes it up to index {applied}",
        .path.display()
    )]
    Short {
        path: PathBuf,
        /// The end of the last valid record in the last segment.
        offset: u64,
        /// The last entry that the database includes.
        applied: u64,
    },
    /// At the index of the database's last entry, the log has an entry of another term.
    #[error(
        "{} is not the log of this database: its entry {index} has term {found}, and the database term {expected}",
        .path.display()
    )]
    OtherLog {
        path: PathBuf,
        /// The last entry that the database includes.
        index: u64,
        found: u64,
        expected: u64,
    },
    /// The log has several changes of the members that the database does not include, so the
    /// quorums of two members may not overlap. The value is the index of the second change.
    #[error(
        "etcd was stopped directly after several changes of its members (log entry {0}): start etcd again on all members, \
         wait until the cluster is healthy, and stop it with SIGTERM"
    )]
    MembershipChanges(u64),
    /// The entry at this index is invalid, or was written by an unsupported version of etcd.
    #[error("log entry {0} holds a request that etcd 3.5 to 3.7 does not write")]
    UnknownRequest(u64),
}

impl Error {
    pub(crate) fn io(path: &Path, error: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            error,
        }
    }
}
