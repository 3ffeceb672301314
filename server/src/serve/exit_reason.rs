//! The reasons for which a member stops without an error. The steps of a member's start and its
//! supervision return such a reason, and the parent module then ends the process accordingly.

use crate::signal::Signal;

/// The message of a removed member (etcd: `applyEntries` in `server/etcdserver/server.go`).
const MEMBER_REMOVED_MESSAGE: &str = "the member has been permanently removed from the cluster";

/// Why a running member has stopped.
pub(super) enum ExitReason {
    Signal(Signal),
    /// The member was removed from its cluster.
    Removed,
    /// A repair has prepared the files of a new member, and the process restarts to use them.
    Restart,
}

impl ExitReason {
    /// Logs the removal as etcd does, and returns [`Self::Removed`].
    pub(super) fn removed() -> Self {
        tracing::warn!(error = MEMBER_REMOVED_MESSAGE, "server error");
        tracing::warn!("data-dir used by this member must be removed");
        Self::Removed
    }
}
