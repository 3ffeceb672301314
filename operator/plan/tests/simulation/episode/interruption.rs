//! Crashes of the operator during a step. The next operator finds what was done, but no record of it.

use std::collections::BTreeSet;

use metastore_plan::Step;
use rand::RngExt as _;

use super::Episode;
use crate::world::{Moment, Violation, World};

/// Points around and within a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CrashPoint {
    /// Before any change.
    Before,
    /// After the first of several changes.
    Within,
    /// After all changes, before the report.
    After,
    /// The same, but the request was sent twice because the response was lost.
    Again,
}

/// Names of steps, and the points at which the operator crashed.
pub(crate) type Interruptions = BTreeSet<(&'static str, CrashPoint)>;

const CRASH_POINTS: [CrashPoint; 4] = [
    CrashPoint::Before,
    CrashPoint::Within,
    CrashPoint::After,
    CrashPoint::Again,
];

impl Episode<'_> {
    /// Crashes the operator here at random. Returns whether it did. The next one runs for at least one pass.
    pub(super) fn interrupt(
        &mut self,
        step: &Step,
        observed_at: Moment,
    ) -> Result<bool, Violation> {
        let is_new = std::mem::take(&mut self.interrupted);
        if *step == Step::NoOp || is_new || !self.random.random_ratio(1, 3) {
            return Ok(false);
        }
        let point = match CRASH_POINTS[self.random.random_range(0..CRASH_POINTS.len())] {
            CrashPoint::Within if !self.world.apply_first_change(step) => CrashPoint::Before,
            point => point,
        };
        self.history
            .push(format!("the operator crashes: {point:?}"));
        if matches!(point, CrashPoint::After | CrashPoint::Again) {
            self.apply_step(step, observed_at)?;
        }
        if point == CrashPoint::Again {
            self.apply_step(step, observed_at)?;
        }
        self.interruptions.insert((step.name(), point));
        self.interrupted = true;
        Ok(true)
    }
}

impl World {
    /// Executes the first of several changes of a step. Returns whether the step has several.
    fn apply_first_change(&mut self, step: &Step) -> bool {
        match step {
            // The pod still uses the claim, which is deleted with it.
            Step::DeleteVolume { claim, .. } => {
                self.deleted_claims.insert(claim.parse().unwrap());
            }
            Step::DetachVolumes => self.detach_volumes(1),
            // The failure is recorded, but the template was not changed yet.
            Step::RevertTemplate { .. } => self.record_rollout(step, false),
            // A revision without a reference; a claim without a Job; a completed maintenance step without a record of
            // its time.
            Step::RecordTemplate { .. }
            | Step::Restore
            | Step::Defragment { .. }
            | Step::Compact { .. } => {}
            _ => return false,
        }
        true
    }
}
