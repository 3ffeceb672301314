//! The stage that expands volumes to the size in the spec, one by one, while their members run.
//! Afterwards the StatefulSet is recreated with the new size, because its claim templates are
//! immutable.

use super::rolling_update::restart_pod;
use crate::rollout::{awaits_approval, forbids_interruption};
use crate::volumes::{desired_bytes, next_to_expand, undersized_volumes};
use crate::{Claim, ObservedCluster, Ordinal, Plan, Reason, StatefulSetState, Step};

/// Seconds within which a kubelet resizes the file system of a mounted volume, if it can do that at
/// all.
const ONLINE_RESIZE_TIMEOUT: i64 = 300;

/// What to expand next.
enum Expansion<'a> {
    Volume(Ordinal, &'a Claim),
    /// The claim template of the StatefulSet, for future volumes.
    Set,
}

fn next(observed: &ObservedCluster) -> Option<Expansion<'_>> {
    let set = observed.set.as_ref()?;
    if !observed.record.is_bootstrapped() {
        return None;
    }

    if let Some((ordinal, claim)) = undersized_volumes(observed).next() {
        return Some(Expansion::Volume(ordinal, claim));
    }
    let is_small = set.storage < desired_bytes(&observed.cluster);
    if is_small && can_recreate_stateful_set(observed, set) {
        return Some(Expansion::Set);
    }
    None
}

/// Returns whether the StatefulSet can be recreated. That is allowed only if it has the template
/// that all members run, so that the recreation does not start, finish or revert a rollout.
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
        // `next_to_expand` is set as long as the size that this claim requests has to change.
        Some(Expansion::Volume(ordinal, claim)) if next_to_expand(observed).is_some() => {
            let claim = claim.uid.clone();
            plan(Step::ExpandVolume { ordinal, claim })
        }
        // The claim requests the new size already, and its volume has not grown yet.
        Some(Expansion::Volume(ordinal, claim)) => restart_to_resize(observed, ordinal, claim),
        // `OrphanPods` deletes the StatefulSet but not its pods, and another stage creates it
        // again. All members must be stable, because a failed pod does not restart in between.
        Some(Expansion::Set) if observed.is_stable() => plan(Step::OrphanPods),
        Some(Expansion::Set) | None => Vec::new(),
    }
}

/// Reports that volumes are still being expanded.
pub(super) fn explain_expansion(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_some() && next(observed).is_some() {
        return vec![Plan::wait(Reason::GrowingVolumes)];
    }
    Vec::new()
}

/// Restarts a pod whose file system has not been resized in time, because some drivers do that only
/// when they mount the volume. A pod that was created after the expansion is not restarted, because
/// it has mounted the expanded volume already.
fn restart_to_resize(observed: &ObservedCluster, ordinal: Ordinal, claim: &Claim) -> Vec<Plan> {
    let Some(since) = claim.pending_since else {
        return Vec::new();
    };
    if observed.seconds_since(since) < ONLINE_RESIZE_TIMEOUT {
        return Vec::new();
    }

    let Some(pod) = observed.pods.get(&ordinal) else {
        return Vec::new();
    };
    if pod.is_terminating || pod.created > since {
        return Vec::new();
    }
    // As in a rollout, the restart waits if it needs the user's approval, or if it would interrupt
    // a cluster whose spec forbids that.
    if awaits_approval(observed, ordinal) || forbids_interruption(observed, pod) {
        return Vec::new();
    }
    restart_pod(observed, ordinal, pod, Reason::GrowingVolumes)
}
