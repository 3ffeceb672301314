//! An archive of all changes of a cluster after a snapshot, for point-in-time recovery.
//!
//! ```text
//! cluster ──► archiver ──► recorder ──► files ──► replay ──► a state after the snapshot's
//! ```
//!
//! Guarantees that the restored state is the one that the cluster had at the target, or that the restore fails: `pieces`
//! detects corruption, `history` changes of another history, `timeline` a time in a gap, and `replay` missing revisions.
//! Users and roles are those of the snapshot, because a watch does not report their changes.

mod archiver;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod history;
mod pieces;
mod recorder;
mod replay;
mod timeline;
mod timestamp;

pub use archiver::{ArchiveProgress, HistoryLost, ProgressCallback, archive_changes};
pub use files::{ArchiveDirectory, ArchiveReader};
pub use replay::{RecoveryTarget, Replayed};
pub(crate) use replay::{compact_replayed, replay};
pub use timeline::ReachedTime;
pub use timestamp::{format_time, parse_time, unix_millis};
