//! Selects the exit code and the advice for a member that stops because of its data.
//!
//! Corruption means only files that MetaStore has written and that have changed since. Then a restart does not help, and an
//! operator may replace the data directory if the others have a quorum. Not corruption: a full, read-only or failing disk,
//! missing permissions, inconsistent flags, a directory in use, and data of a later version or of another program.

use std::path::Path;

use metastore_data_dir as data_dir;
use metastore_node::{Failure, StartError};
use metastore_repair::Cause;

use super::identity;

/// Exit code of such a member: `EX_DATAERR` of `sysexits.h`. The operator depends on it
/// (`operator/src/observe/kubelet.rs`).
pub const EXIT_DATA_CORRUPT: i32 = 65;
pub(super) const REPAIR_HINT: &str =
    "with --auto-repair on all members, a member replaces such files itself";

/// Logs what to do about the error that stopped a member, and returns the exit code.
///
/// Corrupt files cannot tell whether the member is alone, so the advice covers both cases, and never is to delete them.
pub(super) fn log_advice(error: &anyhow::Error, data_dir: &Path) -> i32 {
    let (code, first_step) = match is_corruption(error) {
        None => return 1,
        Some(true) => (
            EXIT_DATA_CORRUPT,
            "the data of this member is corrupt or incomplete, and another start does not help",
        ),
        Some(false) => (
            1,
            "correct the cause of the following error, such as the disk, permissions, flags or version, and start \
             again. Only if the files cannot be used any more",
        ),
    };
    tracing::error!(
        "{first_step}: keep the data directory, which may hold the only copy of a write. If the other members have a \
         quorum, replace this member by one with a new directory. Otherwise recover from an intact member, or restore \
         a backup or the result of `metastore snapshot save --salvage --data-dir {} FILE`",
        data_dir.display()
    );
    code
}

/// Returns why `--auto-repair` may cure an error.
pub(super) fn repair_cause(error: &anyhow::Error) -> Option<Cause> {
    match error.downcast_ref() {
        Some(identity::Error::File(error)) => error.is_corruption().then_some(Cause::Files),
        // The flags of a member are outdated once other members have joined.
        Some(identity::Error::Joining(_) | identity::Error::Flags(_)) => Some(Cause::Rejected),
        None => Cause::of(error),
    }
}

pub(super) fn is_repairable(error: &anyhow::Error) -> bool {
    repair_cause(error) == Some(Cause::Files)
}

/// Logs the error after which a member waits for its repair.
pub(super) fn log_repair(error: &anyhow::Error, cause: Cause, data_dir: &Path) {
    match cause {
        Cause::Rejected => {
            tracing::warn!(%error, "failed to join; waiting briefly for the offer of a repair")
        }
        Cause::Files => tracing::error!(
            %error,
            "the data of this member is corrupt or incomplete; it repairs itself when the others are a quorum without it. If they \
             cannot be one, stop it, and recover from an intact member, or restore a backup or the result of `metastore snapshot \
             save --salvage --data-dir {} FILE`",
            data_dir.display()
        ),
    }
}

/// Returns whether corruption has caused an error; none if the error is not about the member's data.
fn is_corruption(error: &anyhow::Error) -> Option<bool> {
    if let Some(error) = error.downcast_ref::<data_dir::Error>() {
        Some(error.is_corruption())
    } else if let Some(identity::Error::File(error)) = error.downcast_ref() {
        Some(error.is_corruption())
    } else if let Some(error) = error.downcast_ref::<data_dir::IdentityError>() {
        Some(error.is_corruption())
    } else if let Some(error) = error.downcast_ref::<StartError>() {
        Some(error.is_corruption())
    } else {
        let failure = error.downcast_ref::<Failure>();
        failure.map(|failure| failure.is_corruption)
    }
}
