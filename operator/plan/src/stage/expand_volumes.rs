//! Expands volumes to the size in the spec, one by one, while their members run. Afterwards the
//! StatefulSet is recreated, because its claim templates are immutable.

use super::rolling_update::restart_pod;
use crate::rollout::{awaits_approval, forbids_interruption};
use crate::volumes::{desired_bytes, next_to_expand, undersized_volumes};
use crate::{Claim, ObservedCluster, Ordinal, Plan, Pod, Reason, StatefulSetState, Step};

/// Time in which a kubelet resizes the file system of a mounted volume, if it supports that, in
/// seconds.
const ONLINE_RESIZE_TIMEOUT: i64 = 300;

/// What to expand next.
enum Expansion<'a> {
    Volume(Ordinal, &'a Claim),
    /// The claim template of the StatefulSet, for future volumes.
    Set,
}

fn next(observed: &ObservedCluster) -> Option<Expansion<'_>> {
    let set = observed
        .set
        .as_ref()
        .filter(|_| observed.record.is_bootstrapped())?;
    if let Some((ordinal, claim)) = undersized_volumes(observed).next() {
        return Some(Expansion::Volume(ordinal, claim));
    }
    let is_small = set.storage < desired_bytes(&observed.cluster);
    (is_small && can_recreate_stateful_set(observed, set)).then_some(Expansion::Set)
}

/// Returns whether the StatefulSet can be recreated: only from the template that all members run,
/// so that the recreation does not start, finish or revert a rollout.
pub(super) fn can_recreate_stateful_set(
    observed: &ObservedCluster,
    set: &StatefulSetState,
) -> bool {
    observed.record.rollout.template.as_ref() == Some(&set.template)
}

/// Expands the next volume, or recreates the StatefulSet with the new size.
pub(super) fn expand_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let plan = |step| vec![Plan::new(step, Reason::GrowingVolumes)];
    match next(observed) {
        Some(Expansion::Volume(ordinal, claim)) if next_to_expand(observed).is_some() => {
            let claim = claim.uid.clone();
            plan(Step::ExpandVolume { ordinal, claim })
        }
        Some(Expansion::Volume(ordinal, claim)) => restart_to_resize(observed, ordinal, claim),
        // Until the StatefulSet exists again, a failed pod does not restart.
        Some(Expansion::Set) if observed.is_stable() => plan(Step::OrphanPods),
        Some(Expansion::Set) | None => Vec::new(),
    }
}

/// Reports that volumes are still being expanded.
pub(super) fn explain_expansion(observed: &ObservedCluster) -> Vec<Plan> {
    let is_growing = observed.members.is_some() && next(observed).is_some();
    let wait = is_growing.then(|| Plan::wait(Reason::GrowingVolumes));
    wait.into_iter().collect()
}

/// Restarts a pod whose file system can only be resized when it is mounted. A pod that was created
/// after the expansion has mounted it already.
fn restart_to_resize(observed: &ObservedCluster, ordinal: Ordinal, claim: &Claim) -> Vec<Plan> {
    let is_late = |since: &i64| observed.seconds_since(*since) >= ONLINE_RESIZE_TIMEOUT;
    let Some(since) = claim.pending_since.filter(is_late) else {
        return Vec::new();
    };
    let pod = observed.pods.get(&ordinal);
    let pod = pod.filter(|pod| !pod.is_terminating && pod.created <= since);
    let may_restart =
        |pod: &&Pod| !awaits_approval(observed, ordinal) && !forbids_interruption(observed, pod);
    let Some(pod) = pod.filter(may_restart) else {
        return Vec::new();
    };
    restart_pod(observed, ordinal, pod, Reason::GrowingVolumes)
}
