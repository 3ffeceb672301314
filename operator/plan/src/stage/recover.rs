//! The stage that recovers a cluster which has lost its quorum for good. A user selects the
//! survivor with the task `recoverQuorum` (docs/decisions/0031-recovery-from-one-member.md).
//!
//! 1. The status records the survivor, and all pods are deleted.
//! 2. The survivor starts in a separate pod that clients cannot reach, the isolation pod, and
//!    becomes the only member.
//! 3. The status records that, and the isolation pod is deleted.
//! 4. The StatefulSet gets its pods back. The survivor restarts first, with its usual flags, and
//!    the others join as after any loss of a volume.

use crate::members::recovery::claims_to_retain;
use crate::proposals::{scale, wait_for_termination};
use crate::{ObservedCluster, Ordinal, Plan, Reason, Step, VolumeContent};

/// Recovers a cluster without a quorum from one member if a user requested it.
pub(super) fn recover_quorum(observed: &ObservedCluster) -> Vec<Plan> {
    let plan = |step| Plan::new(step, Reason::Recovering);
    let wait = || Plan::wait(Reason::Recovering);

    // The survivor is pending from step 1 until step 3 has recorded it as the only member.
    match (&observed.isolation_pod, observed.record.pending_survivor()) {
        (Some(pod), _) if pod.is_terminating => vec![wait()],
        (Some(pod), Some(survivor)) if pod.is_ready => {
            vec![plan(Step::RecordRecovery { survivor })]
        }
        (Some(pod), Some(_)) => {
            // A safety rule holds the start back until all other pods have terminated.
            let mut plans = Vec::new();
            if !pod.may_start {
                let pod = pod.uid.clone();
                plans.push(plan(Step::StartIsolationPod { pod }));
            }
            plans.extend(stop_all_pods(observed).map(plan));
            plans.push(wait_for_termination(observed, Reason::Recovering));
            plans
        }
        (None, Some(survivor)) => vec![plan(Step::CreateIsolationPod { survivor })],
        // No survivor is pending, so the isolation pod has done its work, or a request that arrived
        // late has created it.
        (Some(pod), None) => vec![plan(Step::DeleteIsolationPod {
            pod: pod.uid.clone(),
        })],
        // If a survivor is recorded, it is the only member by now, and step 4 follows.
        (None, None) => match observed.record.survivor {
            Some(survivor) => restore_pods(observed, survivor)
                .map(plan)
                .into_iter()
                .collect(),
            None => finish_or_begin(observed).into_iter().map(plan).collect(),
        },
    }
}

/// Returns the steps while no recovery is recorded: the last step of a former recovery, and the
/// first step of a requested one.
fn finish_or_begin(observed: &ObservedCluster) -> Vec<Step> {
    let mut steps = Vec::new();

    // The record of a recovery ends when the survivor serves, even if the StatefulSet still has
    // only the survivor's pod. `first` is the ordinal of its first pod, so the pods below it are
    // added here.
    if let Some(set) = &observed.set
        && set.first > 0
    {
        let all = observed
            .desired_members()
            .max(observed.record.required_pods());
        steps.push(scale(set, all));
    }
    if let Some(survivor) = observed.requested_survivor {
        steps.push(record_survivor(observed, survivor));
    }
    steps
}

fn record_survivor(observed: &ObservedCluster, survivor: Ordinal) -> Step {
    let claims = claims_to_retain(observed, survivor);
    Step::RecordSurvivor {
        survivor,
        retained: claims.map(|(_, claim)| claim.uid.clone()).collect(),
    }
}

/// Stops all pods. If their StatefulSet was deleted, a new one without replicas deletes them.
fn stop_all_pods(observed: &ObservedCluster) -> Option<Step> {
    match &observed.set {
        Some(set) if set.replicas > 0 => Some(scale(set, 0)),
        None if !observed.pods.is_empty() => Some(Step::CreateStatefulSet { replicas: 0 }),
        Some(_) | None => None,
    }
}

/// Creates the survivor's pod first, and the other pods only when the survivor has a node. If nodes
/// or zones are lost, the spec may allow fewer pods than there are members, and a pod with an empty
/// volume must not take the only place.
fn restore_pods(observed: &ObservedCluster, survivor: Ordinal) -> Option<Step> {
    let set = observed.set.as_ref()?;
    // The StatefulSet has no pod for the survivor yet.
    if set.replicas <= survivor {
        return Some(Step::StartSurvivor { survivor });
    }

    let pod = observed.pods.get(&survivor)?;
    // A pod that has reported the content of its volume has run, so it has a node.
    let has_node = pod.node.is_some() || pod.volume != VolumeContent::Unknown;
    let to = observed.desired_members().max(survivor + 1);
    if has_node && (set.first > 0 || set.replicas < to) {
        return Some(scale(set, to));
    }
    None
}
