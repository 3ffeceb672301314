//! Applies the steps of a rollout to an observed cluster, so that a test can plan the next one.

use metastore_plan::{ObservedCluster, Ordinal, Step};

/// Gives the pods, the StatefulSet and the record the template with this hash.
pub(crate) fn set_all_templates(observed: &mut ObservedCluster, hash: &str) {
    for pod in observed.pods.values_mut() {
        pod.template = hash.into();
    }
    observed.set.as_mut().unwrap().template = hash.into();
    observed.record.rollout.template = Some(hash.into());
}

/// Restarts a pod from the template of the StatefulSet.
pub(crate) fn restart_pod(observed: &mut ObservedCluster, ordinal: Ordinal) {
    let template = observed.set.as_ref().unwrap().template.clone();
    observed.pods.get_mut(&ordinal).unwrap().template = template;
}

/// Applies a step that restarts no pod. Panics if it does not belong to a rollout.
pub(crate) fn apply_step(observed: &mut ObservedCluster, step: &Step) {
    match step {
        Step::NoOp => {}
        Step::SetTemplate { template } => {
            observed.set.as_mut().unwrap().template = template.clone();
        }
        Step::RecordTemplate { template } => {
            observed.record.rollout.template = Some(template.clone());
        }
        Step::TransferLeadership { to, .. } => {
            for member in observed.members.iter_mut().flatten() {
                member.is_leader = member.id == *to;
            }
        }
        step => panic!("{step:?} does not belong to a rollout"),
    }
}
