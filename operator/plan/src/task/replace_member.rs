//! The task `replaceMember`, which replaces a member and its volume with a new member of the same
//! ordinal. The task only removes the member. The rest happens as after the loss of a volume
//! (`stage/replace.rs`). The exception is a volume that no pod can mount because it is lost with
//! its node: the task deletes its claim.

use metastore_crd::ReplaceMember;

use super::State;
use crate::members::alarm::removal_keeps_consistent_majority;
use crate::members::placement::{can_place_new_member, can_replace_volume, no_place_message};
use crate::proposals::{delete_volume, remove};
use crate::{Health, MemberId, ObservedCluster, Ordinal, Plan, Reason, Step, Task, VolumeContent};

pub(super) fn target_member_id(
    observed: &ObservedCluster,
    request: &ReplaceMember,
) -> Option<MemberId> {
    observed.member(request.ordinal).map(|member| member.id)
}

/// Returns the UID of the member's pod if the task declares its node as shut down. A pod that is
/// younger than the task is not meant, and may be on another node.
pub(super) fn fenced_pod(
    observed: &ObservedCluster,
    request: &ReplaceMember,
    task_created: i64,
) -> Option<String> {
    let pod = observed.pods.get(&request.ordinal)?;
    if !request.fenced || pod.created > task_created {
        return None;
    }
    Some(pod.uid.clone())
}

pub(super) fn state(observed: &ObservedCluster, task: &Task, request: &ReplaceMember) -> State {
    let Some(members) = &observed.members else {
        return State::waiting(observed);
    };
    let name = observed.name_of(request.ordinal);
    let cluster = &observed.cluster.name;
    // `task.member` is the recorded result of `target_member_id`: the member to replace.
    let Some(former) = task.member else {
        return State::rejected(format!("{name} is no member of {cluster}"));
    };

    // The ordinal has the `former` member at first, then none, and finally the new one.
    match observed.member(request.ordinal) {
        Some(_) if request.ordinal >= observed.desired_members() => State::rejected(format!(
            "{name} is about to be removed: {cluster} has too many members"
        )),
        Some(member) if member.id == former && members.len() == 1 => State::rejected(format!(
            "{name} is the only member: no other one has the data"
        )),
        Some(member) if member.id == former && !observed.is_stable_except(request.ordinal) => {
            State::waiting(observed)
        }
        Some(member) if member.id == former && lacks_node(observed, request) => {
            State::rejected(no_place_message(observed, request.ordinal))
        }
        Some(member) if member.id == former && is_needed_for_comparison(observed, former) => {
            State::running(
                format!(
                    "waiting: members have inconsistent data, and without {name} it may remain unknown which are correct; if its \
                     volume is lost with its node, create another task with `fenced: true`"
                ),
                Vec::new(),
            )
        }
        Some(member) if member.id == former => State::running(
            format!("{name} is being replaced"),
            remove(observed, member, Reason::Requested),
        ),
        Some(member) if !member.is_learner && member.health == Health::Healthy => {
            State::succeeded(format!("{name} is replaced, and the new member is a voter"))
        }
        _ => State::running(
            format!("{name} joins as a new member"),
            delete_unreachable_claim(observed, task, request.ordinal),
        ),
    }
}

/// Returns whether the task would exchange a member that runs, or may return, for a new member that
/// cannot start.
fn lacks_node(observed: &ObservedCluster, request: &ReplaceMember) -> bool {
    let member = observed.member(request.ordinal);
    let is_silent = member.is_some_and(|member| member.health == Health::Unreachable);
    if !is_silent {
        return !can_replace_volume(observed, request.ordinal);
    }

    // The member does not respond. If its node is shut down or deleted, it cannot return, so
    // nothing is lost by removing it. Otherwise a node for the new member is required, but no free
    // volume: the user may erase the hand-made volume of a member that does not run, and provide it
    // again.
    let is_lost = request.fenced || observed.is_volume_gone(request.ordinal);
    !is_lost && !can_place_new_member(observed, request.ordinal)
}

/// Returns whether the members have inconsistent data, and might have no majority with equal data
/// without this one.
fn is_needed_for_comparison(observed: &ObservedCluster, member: MemberId) -> bool {
    !removal_keeps_consistent_majority(observed, &Step::RemoveMember { member })
}

/// Deletes the removed member's claim if no pod can mount its volume. Only a claim that is older
/// than both the task and the pod is deleted. So the claim of the new member is never deleted by
/// mistake: it is younger than the task and, even if the operator's clock is wrong, not older than
/// its pod.
fn delete_unreachable_claim(
    observed: &ObservedCluster,
    task: &Task,
    ordinal: Ordinal,
) -> Vec<Plan> {
    let Some(pod) = observed.pods.get(&ordinal) else {
        return Vec::new();
    };
    let Some(claim) = observed.claims.get(&ordinal) else {
        return Vec::new();
    };

    let is_stuck = pod.volume == VolumeContent::Unknown && !pod.is_terminating;
    // A task that has not started gets the time 0, so that no claim counts as older.
    let is_former = claim.created < pod.created.min(task.started_at.unwrap_or(0));
    if !is_stuck || !is_former {
        return Vec::new();
    }
    delete_volume(observed, ordinal).into_iter().collect()
}
