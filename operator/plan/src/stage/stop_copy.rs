//! Keeps a copy of another cluster stopped until a task has replaced its data: with the same data
//! under a new identity, or with a backup (docs/decisions/0059-copied-volumes.md).

use crate::proposals::stop_pods;
use crate::volumes::copied::{copied_volumes, is_copy, wrong_domain_message};
use crate::{ObservedCluster, Plan, Reason, Step, restore, task};

/// Stops a copy, and allows no other stage but the tasks that give it data of its own.
pub(super) fn stop_copy(observed: &ObservedCluster) -> Vec<Plan> {
    let wait = Plan::wait(Reason::VolumeCopied);
    // The pods remain: without their reports the copy would look like the original.
    if wrong_domain_message(observed).is_some() {
        return vec![wait];
    }
    if observed.is_on_replaced_data() && copied_volumes(observed).next().is_some() {
        let detach = || Plan::new(Step::DetachVolumes, Reason::Detaching);
        let next = stop_pods(observed, Reason::Detaching).unwrap_or_else(detach);
        return vec![next, Plan::wait(Reason::Detaching)];
    }
    if !is_copy(observed) {
        return Vec::new();
    }
    // The StatefulSet shows whether the volumes still have the former data, so it must exist before
    // a task replaces them.
    let create = observed.task.is_some() && observed.set.is_none();
    let create = create.then_some(Step::CreateStatefulSet { replicas: 0 });
    let create = create.map(|step| Plan::new(step, Reason::VolumeCopied));
    create
        .into_iter()
        .chain(restore::change_jobs(observed))
        .chain(task::urgent_steps(observed))
        .chain(stop_pods(observed, Reason::VolumeCopied))
        .chain([wait])
        .collect()
}

/// Reports a copied volume among the cluster's own, if a member needs it.
pub(super) fn explain_copied_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let mut copied = copied_volumes(observed);
    let needed = copied.find(|(ordinal, _)| observed.pods.contains_key(ordinal));
    let wait = needed.map(|_| Plan::wait(Reason::VolumeCopied));
    wait.into_iter().collect()
}
