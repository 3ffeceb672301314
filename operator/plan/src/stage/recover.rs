//! Recovers a cluster with permanent quorum loss from the member that a user chose.
//!
//! All pods are deleted first. The survivor then starts in a separate pod that clients cannot
//! reach, and becomes the only member. This is recorded, the pod is deleted, and the StatefulSet
//! gets its pods back: the survivor restarts first, with its usual flags, and the others join as
//! after any volume loss (docs/decisions/0031-recovery-from-one-member.md).

use crate::members::recovery::claims_to_retain;
use crate::proposals::{scale, wait_for_termination};
use crate::{IsolationPod, ObservedCluster, Ordinal, Plan, Reason, Step, VolumeContent};

/// Recovers a cluster without a quorum from one member if a user requested it.
pub(super) fn recover_quorum(observed: &ObservedCluster) -> Vec<Plan> {
    let plan = |step| Plan::new(step, Reason::Recovering);
    let wait = || Plan::wait(Reason::Recovering);
    match (&observed.isolation_pod, observed.record.pending_survivor()) {
        (Some(pod), _) if pod.is_terminating => vec![wait()],
        (Some(pod), Some(survivor)) if pod.is_ready => {
            vec![plan(Step::RecordRecovery { survivor })]
        }
        (Some(pod), Some(_)) => start_isolation_pod(pod)
            .into_iter()
            .chain(stop_all_pods(observed))
            .map(plan)
            .chain([wait_for_termination(observed, Reason::Recovering)])
            .collect(),
        (None, Some(survivor)) => vec![plan(Step::CreateIsolationPod { survivor })],
        // The pod has finished, or an outdated request created it.
        (Some(pod), None) => vec![plan(Step::DeleteIsolationPod {
            pod: pod.uid.clone(),
        })],
        (None, None) => match observed.record.survivor {
            Some(survivor) => restore_pods(observed, survivor)
                .map(plan)
                .into_iter()
                .collect(),
            None => {
                let requested = observed.requested_survivor;
                let record = requested.map(|survivor| record_survivor(observed, survivor));
                // The recovery ends when the survivor serves, even if the other pods are still
                // missing.
                let set = observed.set.as_ref().filter(|set| set.first > 0);
                let all = observed
                    .desired_members()
                    .max(observed.record.required_pods());
                let steps = set.map(|set| scale(set, all)).into_iter().chain(record);
                steps.map(plan).collect()
            }
        },
    }
}

fn record_survivor(observed: &ObservedCluster, survivor: Ordinal) -> Step {
    let claims = claims_to_retain(observed, survivor);
    Step::RecordSurvivor {
        survivor,
        retained: claims.map(|(_, claim)| claim.uid.clone()).collect(),
    }
}

fn start_isolation_pod(isolation_pod: &IsolationPod) -> Option<Step> {
    let pod = isolation_pod.uid.clone();
    (!isolation_pod.may_start).then_some(Step::StartIsolationPod { pod })
}

/// Stops all pods. If their StatefulSet was deleted, a new one without replicas deletes them.
fn stop_all_pods(observed: &ObservedCluster) -> Option<Step> {
    match &observed.set {
        Some(set) => (set.replicas > 0).then_some(scale(set, 0)),
        None => (!observed.pods.is_empty()).then_some(Step::CreateStatefulSet { replicas: 0 }),
    }
}

/// Creates the survivor's pod, and the others when it has a node. If nodes or zones are lost, the
/// spec may allow fewer pods than there are members, and one with an empty volume must not take the
/// only place.
fn restore_pods(observed: &ObservedCluster, survivor: Ordinal) -> Option<Step> {
    let set = observed.set.as_ref()?;
    if set.replicas <= survivor {
        return Some(Step::StartSurvivor { survivor });
    }
    let pod = observed.pods.get(&survivor)?;
    let has_node = pod.node.is_some() || pod.volume != VolumeContent::Unknown;
    let to = observed.desired_members().max(survivor + 1);
    (has_node && (set.first > 0 || set.replicas < to)).then(|| scale(set, to))
}
