//! An archive of all changes of a cluster after a snapshot, for point-in-time recovery.
//!
//! ```text
//! cluster ──► archiver ──► files ──► replay ──► a state after the snapshot's
//! ```
//!
//! Guarantees that the restored history is the cluster's, revision by revision, or that the restore fails. Missing
//! files are detected by their missing revisions, other corruption by the hash that a member has returned for its keys.
//! Users and roles are those of the snapshot, because a watch does not report their changes.

mod archiver;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod replay;
mod timestamp;

pub use archiver::{ArchiveProgress, HistoryLost, ProgressCallback, archive_changes};
pub use files::ArchiveDirectory;
pub use replay::RecoveryTarget;
pub(crate) use replay::{compact_replayed, replay};
pub use timestamp::parse_time;
