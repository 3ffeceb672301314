//! Pod templates, represented by numbers. With some of them members never become ready, with others they crash after a
//! while.

use metastore_plan::{Ordinal, Step};

use crate::world::{SimulatedPod, World};

/// A template with which members run.
pub(crate) const GOOD: &str = "0";

/// A template whose pods no node can run.
pub(crate) const UNSCHEDULABLE: &str = "996";

/// Number of different templates in each phase of a change to another issuer. It is a multiple of that of the qualities.
const TEMPLATES_PER_PHASE: u32 = 1_000;

/// Number of passes for which a member serves before it crashes.
const SERVES: u32 = 3;
/// Number of passes after which the kubelet reports that a pod fails, or after which the pod crashes for the last time.
const FAILURES_UNTIL_REPORT: u32 = 3;
/// Number of passes after which a pod without a node counts as failed: the default of `rollout.progressDeadlineSeconds`.
const PROGRESS_DEADLINE: u32 = 60;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Quality {
    Good,
    NeverReady,
    Unschedulable,
    Crashes,
}

fn quality(template: &str) -> Quality {
    match template.parse::<u32>().unwrap() % 8 {
        _ if in_phase(template, 0) == UNSCHEDULABLE => Quality::Unschedulable,
        1 | 2 => Quality::NeverReady,
        3 => Quality::Crashes,
        _ => Quality::Good,
    }
}

/// Returns whether members run with the template.
pub(crate) fn is_good(template: &str) -> bool {
    quality(template) == Quality::Good
}

/// Returns the phase of a change to another issuer in which a template was requested.
pub(crate) fn phase(template: &str) -> u32 {
    template.parse::<u32>().unwrap() / TEMPLATES_PER_PHASE
}

/// Returns the same template as it is in another phase.
pub(crate) fn in_phase(template: &str, phase: u32) -> String {
    let template = template.parse::<u32>().unwrap() % TEMPLATES_PER_PHASE;
    (phase * TEMPLATES_PER_PHASE + template).to_string()
}

/// The state of a pod with its template.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Run {
    /// Number of passes for which its member has been serving.
    served: u32,
    /// Number of passes in which its member failed or crashed.
    failures: u32,
}

impl Run {
    /// Advances the time for a pod. Returns whether its member, which was `up` or not, is up now.
    pub(crate) fn advance(&mut self, template: &str, up: bool) -> bool {
        let crashes = quality(template) == Quality::Crashes && self.served == SERVES;
        if up && !crashes {
            self.served += 1;
            return true;
        }
        self.served = 0;
        self.failures += 1;
        false
    }

    /// Returns whether its member can start now.
    pub(crate) fn starts(&self, template: &str) -> bool {
        match quality(template) {
            Quality::Good => true,
            Quality::NeverReady | Quality::Unschedulable => false,
            Quality::Crashes => self.failures < FAILURES_UNTIL_REPORT,
        }
    }

    /// Returns whether its member has served for longer than those that crash.
    pub(crate) fn is_available(&self) -> bool {
        self.served > SERVES
    }

    /// Returns whether the kubelet has enough evidence that the pod fails.
    pub(crate) fn has_failed(&self, template: &str) -> bool {
        match quality(template) {
            Quality::Good => false,
            Quality::Unschedulable => self.failures >= PROGRESS_DEADLINE,
            Quality::NeverReady | Quality::Crashes => self.failures >= FAILURES_UNTIL_REPORT,
        }
    }
}

impl SimulatedPod {
    /// Returns whether no node can run the pod.
    pub(crate) fn is_unschedulable(&self) -> bool {
        quality(&self.template) == Quality::Unschedulable
    }

    /// Returns whether the kubelet reports that the pod fails.
    pub(crate) fn fails(&self) -> bool {
        !self.up && !self.is_halted && self.run.has_failed(&self.template)
    }
}

impl World {
    /// Returns whether the `next` template is untested, and a member is unavailable for another reason than the current one.
    pub(crate) fn changes_too_early(&self, next: &String) -> bool {
        let (current, tested) = (
            &self.set.as_ref().unwrap().template,
            self.record.rollout.template.as_ref(),
        );
        let is_suspect = |pod: &SimulatedPod| {
            pod.fails()
                || self.is_pending(pod)
                || tested != Some(current) && !(pod.up && pod.run.is_available() && self.serves())
        };
        // Without a quorum the operator cannot learn that a member exits because it was removed.
        let seems_to_fail = |ordinal: &Ordinal| {
            !self.serves() && self.is_removed(*ordinal) && self.record.members.contains(ordinal)
        };
        let repairs = self.pods.iter().any(|(ordinal, pod)| {
            pod.template == *current && (is_suspect(pod) || seems_to_fail(ordinal))
        });
        tested != Some(next) && !repairs && !self.is_complete()
    }

    /// Executes steps that record the result of a change. The second half of a step may be lost.
    pub(crate) fn record_rollout(&mut self, step: &Step, set_is_same: bool) {
        let rollout = &mut self.record.rollout;
        match step {
            Step::RecordTemplate { template } => rollout.template = Some(template.clone()),
            Step::RevertTemplate { template, failed } => {
                rollout.failed = Some(failed.clone());
                if let Some(set) = self.set.as_mut().filter(|_| set_is_same) {
                    set.template.clone_from(template);
                    self.set_version += 1;
                }
            }
            _ => unreachable!("{step:?} records no rollout"),
        }
        self.record_version += 1;
    }
}
