//! The stages that roll out a change of the pod template, member by member. Unavailable members
//! restart first. The leader restarts last, after it has transferred its leadership. If a member
//! fails with the change, the template is reverted before anything else happens.

use crate::members::stranded::is_misplaced;
use crate::proposals::transfer_leadership;
use crate::rollout::{
    awaits_approval, forbids_interruption, outdated_pods, revert_target, was_removed,
};
use crate::{Health, Member, ObservedCluster, Ordinal, Plan, Pod, Reason, Step};

/// Reverts a change with which a member fails, before it reaches the others.
pub(super) fn revert_rollout(observed: &ObservedCluster) -> Vec<Plan> {
    let Some((template, failed)) = revert_target(observed) else {
        return Vec::new();
    };
    vec![Plan::new(
        Step::RevertTemplate { template, failed },
        Reason::RolloutFailed,
    )]
}

/// Transfers leadership from a member whose pod is terminating, while it still serves.
pub(super) fn transfer_before_shutdown(observed: &ObservedCluster) -> Vec<Plan> {
    let is_terminating = |member: &&Member| {
        let pod = observed.pods.get(&member.ordinal);
        member.health != Health::Unreachable && pod.is_some_and(|pod| pod.is_terminating)
    };
    let members = observed.known_members().filter(is_terminating);
    members
        .filter_map(|member| transfer_leadership(observed, member, Reason::LeaderEnding))
        .collect()
}

/// Proposes to record a template that all pods run, to give the StatefulSet the desired template,
/// and to restart the outdated pods.
pub(super) fn roll_out(observed: &ObservedCluster) -> Vec<Plan> {
    let Some(set) = &observed.set else {
        return Vec::new();
    };
    let mut outdated: Vec<_> = outdated_pods(observed).collect();
    outdated.sort_by_key(|(ordinal, _)| restart_order(observed.member(*ordinal)));

    let mut steps = Vec::new();
    if outdated.is_empty() && observed.record.rollout.template.as_ref() != Some(&set.template) {
        let template = set.template.clone();
        steps.push(Plan::new(
            Step::RecordTemplate { template },
            Reason::Updating,
        ));
    }
    if set.template != observed.template {
        let template = observed.template.clone();
        steps.push(Plan::new(Step::SetTemplate { template }, Reason::Updating));
    }

    // A rollout in progress continues even if the template must not change yet.
    for (ordinal, pod) in outdated {
        // The pod of a removed member is not restarted. Its volume is about to be deleted, and a
        // new pod might not reach that volume.
        let is_removed = observed.members.is_some() && was_removed(observed, ordinal, pod);
        // A restart waits if it is the last one of a supervised rollout and not approved yet, if it
        // would interrupt a cluster whose spec forbids that, or if the next pod could not return to
        // its volume.
        let must_wait = awaits_approval(observed, ordinal)
            || forbids_interruption(observed, pod)
            || is_misplaced(observed, ordinal);
        if !is_removed && !must_wait {
            steps.extend(restart_pod(observed, ordinal, pod, Reason::Updating));
        }
    }
    steps
}

/// Restarts the unavailable pods that were created from a former template, so that they get the
/// current one.
pub(super) fn restart_failed_pods(observed: &ObservedCluster) -> Vec<Plan> {
    let is_unavailable = |ordinal| {
        let member = observed.member(ordinal);
        member.is_none_or(|member| member.health == Health::Unreachable)
    };
    let outdated = outdated_pods(observed);
    let unavailable = outdated.filter(|(ordinal, pod)| !pod.is_ready && is_unavailable(*ordinal));
    unavailable
        .flat_map(|(ordinal, pod)| restart_pod(observed, ordinal, pod, Reason::Updating))
        .collect()
}

/// Reports that the last member waits for approval, or that a member must not be interrupted.
/// Approval is requested only when no other member is still restarting.
pub(super) fn explain_held_rollout(observed: &ObservedCluster) -> Vec<Plan> {
    let is_restarting = observed.pods.values().any(|pod| pod.is_terminating);
    let outdated: Vec<_> = outdated_pods(observed).collect();
    match outdated[..] {
        [(last, _)] if awaits_approval(observed, last) => {
            vec![Plan::wait(if is_restarting {
                Reason::Updating
            } else {
                Reason::WaitingForApproval
            })]
        }
        [(_, pod), ..] if forbids_interruption(observed, pod) => {
            vec![Plan::wait(Reason::InterruptionForbidden)]
        }
        _ => Vec::new(),
    }
}

/// Returns the position of a member in the order of restarts: unavailable members, followers, and
/// the leader.
fn restart_order(member: Option<&Member>) -> u8 {
    match member {
        Some(member) if member.is_leader => 2,
        Some(member) if member.health != Health::Unreachable => 1,
        _ => 0,
    }
}

/// Proposes to restart a pod. If its member is the leader, the transfer of its leadership is
/// proposed first.
pub(super) fn restart_pod(
    observed: &ObservedCluster,
    ordinal: Ordinal,
    pod: &Pod,
    reason: Reason,
) -> Vec<Plan> {
    let transfer = observed
        .member(ordinal)
        .and_then(|member| transfer_leadership(observed, member, reason));
    let restart = Plan::new(
        Step::EvictPod {
            ordinal,
            pod: pod.uid.clone(),
        },
        reason,
    );
    transfer.into_iter().chain([restart]).collect()
}
