//! The type that the stages propose and that planning returns: a step, its reason, and the time
//! until the next reconcile pass.

use std::time::Duration;

use crate::{Reason, Step};

/// The next step for a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub step: Step,
    /// Why the step is taken, or why no step is taken.
    pub reason: Reason,
    /// Time until the next reconcile pass if no event triggers one earlier.
    pub requeue_after: Duration,
}

impl Plan {
    /// Returns a plan with a step. The next pass follows after a second.
    pub fn new(step: Step, reason: Reason) -> Self {
        Self {
            step,
            reason,
            requeue_after: Duration::from_secs(1),
        }
    }

    /// Returns the plan for a cluster that is as requested. It has no step.
    pub fn idle() -> Self {
        Self {
            step: Step::NoOp,
            reason: Reason::AsWanted,
            requeue_after: Duration::from_secs(30),
        }
    }

    /// Returns a plan that waits for something else to happen first.
    pub fn wait(reason: Reason) -> Self {
        Self {
            step: Step::NoOp,
            reason,
            requeue_after: Duration::from_secs(5),
        }
    }
}
