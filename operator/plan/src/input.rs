//! The input from which a reconcile pass computes its plan and the cluster's status. It consists of
//! the observation, and of the requests that the API server has rejected since the observation was
//! made.

use crate::{ObjectConflict, ObservedCluster};

/// The requests of one reconcile pass that the API server has rejected.
#[derive(Debug, Default)]
pub struct Rejections {
    /// Objects that a write or the step could not create or update.
    pub conflicts: Vec<ObjectConflict>,
    /// Why the API server refuses to expand the claim that is next to grow (see
    /// [`crate::volumes::next_to_expand`]).
    pub expansion: Option<String>,
}

/// An observation, together with the requests of the same pass that were rejected.
#[derive(Clone, Copy, Debug)]
pub struct PlanInput<'a> {
    pub observed: &'a ObservedCluster,
    pub rejections: &'a Rejections,
}

impl<'a> PlanInput<'a> {
    /// Returns the observed conflicts, followed by those of rejected requests.
    pub fn conflicts(self) -> impl Iterator<Item = &'a ObjectConflict> {
        let observed = self.observed.conflicts.iter();
        observed.chain(&self.rejections.conflicts)
    }
}

/// The input of a pass in which nothing was rejected.
impl<'a> From<&'a ObservedCluster> for PlanInput<'a> {
    fn from(observed: &'a ObservedCluster) -> Self {
        static NONE: Rejections = Rejections {
            conflicts: Vec::new(),
            expansion: None,
        };
        Self {
            observed,
            rejections: &NONE,
        }
    }
}
