//! Tells which members clients can reach, for the cluster's status and conditions. A member that
//! responds to the operator does not always serve clients: the operator queries each member by its
//! own name, but the client Service leads only to pods that Kubernetes considers ready.

use crate::{Health, ObservedCluster, Ordinal, Pod};

/// Seconds after the creation of a pod for which its member counts as starting.
const STARTUP_SECONDS: i64 = 120;

/// Returns the number of voters that respond, and to which the client Service leads.
pub fn serving_members(observed: &ObservedCluster) -> usize {
    responding_pods(observed)
        .filter(|(_, pod)| pod.is_ready && !pod.is_terminating)
        .count()
}

/// Returns the voters that respond although their pods are not ready.
fn unready_voters(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &Pod)> {
    responding_pods(observed).filter(|(_, pod)| !pod.is_ready && !pod.is_terminating)
}

/// Returns the voters that respond, and whose pods are not ready although they have had the time to
/// start.
pub(crate) fn stalled_voters(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    unready_voters(observed)
        .filter(|(_, pod)| !is_starting(observed, pod))
        .map(|(ordinal, _)| ordinal)
}

/// Returns whether there are unready voters, and all of them have just started.
pub(crate) fn are_voters_starting(observed: &ObservedCluster) -> bool {
    unready_voters(observed).next().is_some() && stalled_voters(observed).next().is_none()
}

/// Returns the ordinals that should have a member, and get none because their pods cannot run.
pub(crate) fn stalled_newcomers(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    let lacks_member = |ordinal: Ordinal| {
        let is_desired = ordinal < observed.desired_members();
        is_desired && observed.members.is_some() && observed.member(ordinal).is_none()
    };
    let is_stalled = |pod: &Pod| pod.problem.is_some() && !is_starting(observed, pod);
    let pods = observed.pods.iter();
    pods.filter(move |(ordinal, pod)| lacks_member(**ordinal) && is_stalled(pod))
        .map(|(ordinal, _)| *ordinal)
}

/// Returns whether time alone explains why a pod is not ready.
pub(crate) fn is_starting(observed: &ObservedCluster, pod: &Pod) -> bool {
    let is_recent = observed.maintenance.now - pod.created < STARTUP_SECONDS;
    is_recent && pod.failure.is_none() && !pod.is_node_down
}

/// Returns the pods of the voters that respond to the operator.
fn responding_pods(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &Pod)> {
    let responds = |ordinal: Ordinal| {
        let member = observed.member(ordinal);
        member.is_some_and(|member| !member.is_learner && member.health != Health::Unreachable)
    };
    let pods = observed.pods.iter().map(|(ordinal, pod)| (*ordinal, pod));
    pods.filter(move |(ordinal, _)| responds(*ordinal))
}
