//! The stage that keeps a copy of another cluster stopped, because its members would join the
//! original (docs/decisions/0059-copied-volumes.md). The copy stays stopped until a task has
//! replaced its data: with the same data under a new identity, or with a backup.

use crate::proposals::stop_pods;
use crate::volumes::copied::{copied_volumes, is_copy, wrong_domain_message};
use crate::{ObservedCluster, Plan, Reason, Step, restore, task};

/// Stops a copy. The proposals end with a wait, so no later stage acts. Only the tasks that give
/// the copy data of its own can run, because their steps are proposed here.
pub(super) fn stop_copy(observed: &ObservedCluster) -> Vec<Plan> {
    let wait = Plan::wait(Reason::VolumeCopied);

    // A copy in a Kubernetes with another DNS domain has the same names in its spec as the
    // original. Only its pods can report that it is a copy, so they are kept. They start no member.
    if wrong_domain_message(observed).is_some() {
        return vec![wait];
    }

    // A task has replaced the data, so the cluster can take the volumes over as its own. That
    // happens when no pod is left, in which case `stop_pods` is `None`.
    if observed.is_on_replaced_data() && copied_volumes(observed).next().is_some() {
        let detach = || Plan::new(Step::DetachVolumes, Reason::Detaching);
        let next = stop_pods(observed, Reason::Detaching).unwrap_or_else(detach);
        return vec![next, Plan::wait(Reason::Detaching)];
    }

    if !is_copy(observed) {
        return Vec::new();
    }

    let mut plans = Vec::new();
    // The StatefulSet shows whether the volumes still have the former data, so it must exist before
    // a task replaces them.
    if observed.task.is_some() && observed.set.is_none() {
        let step = Step::CreateStatefulSet { replicas: 0 };
        plans.push(Plan::new(step, Reason::VolumeCopied));
    }
    plans.extend(restore::change_jobs(observed));
    plans.extend(task::urgent_steps(observed));
    plans.extend(stop_pods(observed, Reason::VolumeCopied));
    plans.push(wait);
    plans
}

/// Reports a copied volume among the cluster's own volumes, if a pod needs it.
pub(super) fn explain_copied_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let mut copied = copied_volumes(observed);
    if copied.any(|(ordinal, _)| observed.pods.contains_key(&ordinal)) {
        return vec![Plan::wait(Reason::VolumeCopied)];
    }
    Vec::new()
}
