//! The safety rules. Each can reject a step, whichever stage has proposed it. [`crate::plan`]
//! checks every proposal against the rules that `cost.rs` lists for its step, and then against
//! `preconditions.rs`. The rules themselves are in `safety.rs` and `guards.rs`.

pub(crate) mod cost;
mod guards;
pub(crate) mod preconditions;
pub mod safety;

use crate::{ObservedCluster, Reason, Step};

/// A rule that can reject steps.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// What the rule guarantees.
    pub name: &'static str,
    /// The reason to report if the rule rejects a step.
    pub reason: Reason,
    /// Returns whether the step may be taken in this state of the cluster.
    pub allows: fn(&ObservedCluster, &Step) -> bool,
}
