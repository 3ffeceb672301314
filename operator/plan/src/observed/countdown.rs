//! What the status records about a member that cannot run on its node.

use metastore_crd::StrandedCause;

/// The record about one stranded member. Times are Unix times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Countdown {
    /// UID of the member's claim.
    pub claim: String,
    pub cause: StrandedCause,
    /// Start of the delay, moved forward by the time that did not count.
    pub since: i64,
    /// Time since which the delay does not count.
    pub paused_at: Option<i64>,
    /// Earliest time of the deletion; `None` while the volume is kept.
    pub delete_at: Option<i64>,
}
