//! Selects the exit code and the advice for a member that stops because of its data. The parent
//! module calls this before the process exits. The module `repair` asks it whether an error can be
//! repaired.
//!
//! Data counts as corrupt only if files that MetaStore has written have changed since. A restart
//! does not help then, and the operator or an administrator may replace the data directory if the
//! other members have a quorum. These causes are not corruption: a full, read-only or failing disk,
//! missing permissions, inconsistent flags, a directory in use, and data of a later version or of
//! another program.

use std::path::Path;

use metastore_files::shell_word;
use metastore_node::DataState;
use metastore_proto::exit::{DATA_CORRUPT_CODE, ERROR_CODE};
use metastore_repair::Cause;

use super::error::Error;

pub(super) const REPAIR_HINT: &str =
    "with --auto-repair on all members, a member replaces such files itself";

/// Logs what to do about the error that stopped a member, and returns the exit code.
///
/// With corrupt files it is unknown whether the cluster has other members. So the advice covers
/// both cases, and it never says to delete the files.
pub(super) fn log_advice(error: &Error, data_dir: &Path) -> u8 {
    let Some(data) = error.data_state() else {
        return ERROR_CODE;
    };
    // The message of such an error already says what to do.
    if error.is_without_data() {
        return ERROR_CODE;
    }

    // The special code says that another start cannot help. That is not certain for
    // `MayBeOnlyCopy`, where the files may be intact; for `Missing`, where a volume may not be
    // mounted yet; or for `Rejected`, where the cluster does not accept the member's ID or flags.
    let code = match data {
        DataState::Corrupt | DataState::Outdated => DATA_CORRUPT_CODE,
        DataState::MayBeOnlyCopy | DataState::Missing | DataState::Rejected => ERROR_CODE,
    };
    let first_step = if code == DATA_CORRUPT_CODE {
        "the data of this member is corrupt or incomplete, and another start does not help"
    } else {
        "correct the cause of the following error, such as the disk, permissions, flags or version, and start \
         again. Only if the files cannot be used any more"
    };

    tracing::error!(
        "{first_step}: keep the data directory, which may hold the only copy of a write. If the other members have a \
         quorum, replace this member by one with a new directory. Otherwise recover from an intact member, or restore \
         a backup or the result of `metastore snapshot save --salvage --data-dir {} FILE`",
        shell_word(data_dir)
    );
    code
}

/// Returns the cause for which `--auto-repair` may cure an error: `Files` if they are damaged,
/// rolled back or gone, and `Rejected` if the cluster does not accept the member. Returns none if
/// new files would not help, or might cost the only copy of a write.
pub(super) fn repair_cause(error: &Error) -> Option<Cause> {
    Cause::of(error.data_state()?)
}

/// Returns whether `--auto-repair` would replace the files that have caused an error. The log then
/// recommends that flag.
pub(super) fn is_repairable(error: &Error) -> bool {
    repair_cause(error) == Some(Cause::Files) && !error.is_without_data()
}

/// Logs the error after which a member waits for its repair.
pub(super) fn log_repair(error: &Error, cause: Cause, data_dir: &Path) {
    match cause {
        Cause::Rejected => {
            tracing::warn!(%error, "failed to join; waiting briefly for the offer of a repair")
        }
        Cause::Files if error.is_without_data() => {
            tracing::error!(%error, "this member has no data; it repairs itself if its cluster calls")
        }
        Cause::Files => tracing::error!(
            %error,
            "the data of this member is corrupt or incomplete; it repairs itself when the others are a quorum without it. If they \
             cannot be one, stop it, and recover from an intact member, or restore a backup or the result of `metastore snapshot \
             save --salvage --data-dir {} FILE`",
            shell_word(data_dir)
        ),
    }
}
