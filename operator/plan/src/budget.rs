//! Computes the PodDisruptionBudget, so that no eviction takes a vote or a copy of the data that
//! the cluster needs (docs/decisions/0087-drains-take-nothing-needed.md). The operator applies the
//! budget in every reconcile pass, and once more before it removes a member.
//!
//! Kubernetes counts the ready pods. The budget applies until the next reconcile pass, so it must
//! also hold for what happens in between. A learner that responds may be promoted, so it counts as
//! a voter already. The pod of a removed member stays ready for a while, and the remaining voters
//! tolerate fewer failures, so the budget is raised before a removal.

use serde::Serialize;

use crate::quorum::quorum_size;
use crate::{Health, Member, MemberId, ObservedCluster, Ordinal, Pod, VolumeContent};

/// The fields of the disruption budget that depend on the state of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// The number of pods that must stay ready.
    pub min_available: usize,
    pub unready_pods: UnreadyPods,
}

/// When a running pod that is not ready may be evicted, in the words of Kubernetes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum UnreadyPods {
    #[default]
    AlwaysAllow,
    /// Such a pod may be evicted only while `min_available` other pods are ready. Without a quorum
    /// no pod is ready.
    IfHealthyBudget,
}

/// Returns the budget until the next reconcile pass. `removed` is a member that will be removed
/// before that pass.
pub fn budget(observed: &ObservedCluster, removed: Option<MemberId>) -> Budget {
    let min_available = match observed.members {
        Some(_) => min_available_with_quorum(observed, removed),
        None => min_available_without_quorum(observed),
    };
    Budget {
        min_available,
        unready_pods: unready_pods(observed),
    }
}

/// Returns whether so few pods are ready that the budget refuses even the eviction of an unready
/// pod. The operator then has to delete an unready pod that it wants to restart.
pub fn is_short(observed: &ObservedCluster) -> bool {
    let budget = budget(observed, None);
    budget.unready_pods == UnreadyPods::IfHealthyBudget
        && counted_pods(observed).count() < budget.min_available
}

/// Returns the UIDs of the pods that must still exist when the member `removed` is removed. The
/// operator checks them directly before the removal, because one may have been evicted since the
/// observation. These are all pods except that member's own pod and those that are terminating
/// already.
pub fn other_pods(observed: &ObservedCluster, removed: MemberId) -> impl Iterator<Item = &str> {
    let removed_ordinal = observed.member_by_id(removed).map(|member| member.ordinal);
    let pods = observed.pods.iter();
    pods.filter(move |(ordinal, pod)| Some(**ordinal) != removed_ordinal && !pod.is_terminating)
        .map(|(_, pod)| pod.uid.as_str())
}

/// Returns when unready pods may be evicted. The cluster can need an unready member: all members
/// are unready without a quorum, and a damaged member still votes. But the nodes of a cluster of
/// one or two members can be drained in any state, unless interruptions are forbidden.
fn unready_pods(observed: &ObservedCluster) -> UnreadyPods {
    let voters = match observed.members {
        Some(_) => observed.voters().count(),
        None => observed.record.members.len(),
    };
    if voters > 2 || forbids_interruption(observed) {
        UnreadyPods::IfHealthyBudget
    } else {
        UnreadyPods::AlwaysAllow
    }
}

/// Returns how many pods must stay ready, according to the members that a quorum has reported.
fn min_available_with_quorum(observed: &ObservedCluster, removed: Option<MemberId>) -> usize {
    let remaining: Vec<&Member> = observed
        .known_members()
        .filter(|member| Some(member.id) != removed)
        .collect();
    let may_vote = |member: &Member| !member.is_learner || member.health != Health::Unreachable;
    let voters = remaining.iter().filter(|member| may_vote(member)).count();
    let mut min_available = voters.saturating_sub(tolerated_failures(observed, voters));

    // Kubernetes notices only after some time that a member is removed, or that its node is off.
    // Until then it counts the pod as ready although the pod has no vote, so the budget requires
    // one more pod for each such pod.
    let has_vote = |ordinal: Ordinal, pod: &Pod| {
        let member = member_of(observed, ordinal, pod);
        member.is_some_and(|member| member.health != Health::Unreachable)
    };
    let removed_ordinal = removed.and_then(|id| Some(observed.member_by_id(id)?.ordinal));
    min_available += counted_pods(observed)
        .filter(|(ordinal, pod)| Some(*ordinal) != removed_ordinal && !has_vote(*ordinal, pod))
        .count();

    // The pod of the member that is being removed was left out above. It always adds one, even if
    // it was not ready, because it may have become ready since it was observed.
    if removed.is_some() {
        min_available += 1;
    }
    min_available
}

/// Returns how many pods must stay ready while the voters are unknown. The budget must not fall
/// because `replicas` was lowered or because a request failed: the last known members may still
/// run.
fn min_available_without_quorum(observed: &ObservedCluster) -> usize {
    let desired = usize::try_from(observed.desired_members()).unwrap_or(0);
    let expected = desired.max(observed.record.members.len());

    // A ready pod may belong to a member that was removed a moment ago.
    let pods = expected.max(counted_pods(observed).count());
    let min_available = pods.saturating_sub(tolerated_failures(observed, expected));
    // `observed.min_available` is the value of the existing budget, which was computed from the
    // last known members.
    min_available.max(observed.min_available)
}

/// Returns how many of this number of voters may be unavailable at the same time. That is at least
/// one, unless interruptions are forbidden.
fn tolerated_failures(observed: &ObservedCluster, voters: usize) -> usize {
    let spare = voters - quorum_size(voters).min(voters);
    if forbids_interruption(observed) {
        spare
    } else {
        spare.max(1)
    }
}

/// Returns whether a drain must wait rather than interrupt the cluster. Clusters of one or two
/// members tolerate no failure, so their nodes could never be drained without an interruption; it
/// is forbidden only if their spec says so. If the spec requests three or more members
/// (`tolerates_failure`), it is always forbidden: such a cluster has fewer only for a while, and a
/// drain waits for that to end.
fn forbids_interruption(observed: &ObservedCluster) -> bool {
    observed.cluster.spec.scheduling.forbid_interruption || observed.tolerates_failure()
}

/// Returns the member that a pod runs; `None` if that member has been removed.
fn member_of<'a>(observed: &'a ObservedCluster, ordinal: Ordinal, pod: &Pod) -> Option<&'a Member> {
    match pod.volume {
        VolumeContent::Member(id) => observed.member_by_id(id),
        _ => observed.member(ordinal),
    }
}

/// Returns the pods that Kubernetes counts as available.
fn counted_pods(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &Pod)> {
    let pods = observed.pods.iter().map(|(ordinal, pod)| (*ordinal, pod));
    pods.filter(|(_, pod)| pod.is_ready && !pod.is_terminating)
}
