//! Rules that can reject a step, whichever stage proposed it.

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
    /// The reason to report if it rejects a step.
    pub reason: Reason,
    pub allows: fn(&ObservedCluster, &Step) -> bool,
}
