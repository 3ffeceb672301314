//! What the cluster's status records about a stranded member, which cannot run on its node.
//! `members/countdown.rs` computes the next value in each reconcile pass.

use metastore_crd::StrandedCause;

/// The countdown until the volume of one stranded member is deleted. Times are Unix times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Countdown {
    /// UID of the member's claim.
    pub claim: String,
    pub cause: StrandedCause,
    /// Start of the delay after which the volume is deleted. It is moved forward by the length of
    /// each pause, so that pauses do not count.
    pub since: i64,
    /// Time since which the delay is paused; `None` while it runs.
    pub paused_at: Option<i64>,
    /// Earliest time of the deletion; `None` while the volume is kept.
    pub delete_at: Option<i64>,
}
