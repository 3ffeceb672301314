//! An archive of all changes of a cluster after a snapshot, for point-in-time recovery.
//!
//! ```text
//! source ──► archiver ──► recorder ──► files ──► coverage ──► selection ──► replay
//! ```
//!
//! The first four modules write an archive, and the last three restore it. Without an archive,
//! `rewind` takes a restored snapshot back to an earlier revision.
//!
//! Guarantees that the restored state is the one that the cluster had at the target, or that the
//! restore fails. `pieces` detects corruption, `lineage` detects missing files and forks, and
//! `overlap_check` detects changes that do not belong to the snapshot. A time can be restored only
//! if the archiver was observing the cluster then (`observation`, `timeline`), and if the clock has
//! shown that time only once (`windows`).
//!
//! Users and roles are those of the snapshot, because a watch does not report their changes.

mod archiver;
mod change_times;
mod coverage;
mod failure;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod hash;
mod lineage;
mod observation;
mod overlap_check;
mod pieces;
mod recorder;
mod replay;
mod restore;
mod rewind;
mod selection;
mod source;
mod timeline;
mod timestamp;
mod windows;

pub use archiver::{ArchiveProgress, HistoryLost, LossKind, ProgressCallback, archive_changes};
pub use change_times::ChangeTimes;
pub use coverage::{Branch, Coverage, read_coverage};
pub use failure::{FailedSide, Failure};
pub use files::{ArchiveDirectory, ArchiveReader, disk_bytes};
pub use hash::hash_archived;
pub use observation::PRECISION_MS;
pub use pieces::FIRST_REVISION;
pub use replay::{AllRevisions, Replayed};
pub use restore::{ArchivedChanges, RestoreStage, Restored, restore, restore_all_revisions};
pub use rewind::{oldest_revision, rewind};
pub use selection::{History, Part, RecoveryTarget, Selection, Target, Window, select};
pub use source::{ChangeSource, ChangeWatch};
pub use timeline::{ReachedTime, Span};
pub use timestamp::{format_time, parse_time, unix_millis, unix_time};
