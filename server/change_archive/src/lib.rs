//! An archive of all changes of a cluster after a snapshot, for point-in-time recovery.
//!
//! ```text
//! source ──► archiver ──► recorder ──► files ──► replay ──► a state after the snapshot's
//! ```
//!
//! Guarantees that the restored state is the one that the cluster had at the target, or that the restore fails: `pieces`
//! detects corruption, `history` changes of another history, `timeline` a time in a gap, and `replay` missing revisions.
//! Users and roles are those of the snapshot, because a watch does not report their changes.

mod archiver;
mod coverage;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod history;
mod pieces;
mod recorder;
mod replay;
mod restore;
mod source;
mod timeline;
mod timestamp;

pub use archiver::{ArchiveProgress, HistoryLost, ProgressCallback, archive_changes};
pub use coverage::{Coverage, Window, read_coverage};
pub use files::{ArchiveDirectory, ArchiveReader, disk_bytes};
pub use replay::{RecoveryTarget, Replayed};
pub use restore::{RestoreStage, Restored, restore};
pub use source::{ChangeSource, ChangeWatch};
pub use timeline::ReachedTime;
pub use timestamp::{format_time, parse_time, unix_millis, unix_time};
