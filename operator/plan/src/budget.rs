//! Computes `minAvailable` of the PodDisruptionBudget so that evictions cannot cost the cluster its quorum.
//!
//! Kubernetes counts all ready pods that match the selector, and the budget applies until the next reconcile pass, so
//! it must also hold for what happens in between. Adding or promoting a member is safe: its pod becomes ready only
//! after another pass, and a promoted learner does not need a larger budget. Removing a member is not: its pod still
//! counts for a while, and the remaining voters tolerate fewer failures. The budget is therefore raised before the
//! removal.

use crate::quorum::quorum_size;
use crate::{ObservedCluster, Ordinal, Pod, VolumeContent};

/// Returns the number of pods that must stay available until the next reconcile pass. `removed` is a member that will
/// be removed before.
pub fn min_available(observed: &ObservedCluster, removed: Option<u64>) -> usize {
    let Some(members) = &observed.members else {
        // Without a quorum the voters are unknown. The budget must not fall because `replicas` was lowered or because a
        // request failed: the last known members may still run.
        let desired = usize::try_from(observed.desired_members()).unwrap_or(0);
        let expected = desired.max(observed.record.members.len());
        // A ready pod may belong to a member that was removed a moment ago.
        let ready = observed
            .pods
            .values()
            .filter(|pod| counts_for_budget(pod))
            .count();
        return expected
            .max(ready)
            .saturating_sub(tolerated_failures(observed, expected))
            .max(observed.min_available);
    };
    let voters = observed.voters().filter(|voter| Some(voter.id) != removed);
    let pods = members.len() + non_member_pods(observed);
    pods.saturating_sub(tolerated_failures(observed, voters.count()))
}

/// Returns the UIDs of the pods that must still exist when a member is removed: all but its own pod and those that are
/// terminating already.
pub fn other_pods(observed: &ObservedCluster, removed: u64) -> impl Iterator<Item = &str> {
    let removed_ordinal = observed.member_by_id(removed).map(|member| member.ordinal);
    let pods = observed.pods.iter();
    pods.filter(move |(ordinal, pod)| Some(**ordinal) != removed_ordinal && !pod.is_terminating)
        .map(|(_, pod)| pod.uid.as_str())
}

/// Returns how many of this number of voters may be unavailable at the same time.
fn tolerated_failures(observed: &ObservedCluster, voters: usize) -> usize {
    let spare = voters - quorum_size(voters).min(voters);
    // Clusters of one or two tolerate no failure, so their nodes could never be drained. Larger clusters do so only
    // while a member is being replaced, and a drain waits for that.
    let strict = observed.cluster.spec.scheduling.forbid_interruption;
    if strict || observed.tolerates_failure() {
        spare
    } else {
        spare.max(1)
    }
}

/// Returns the number of counted pods without a member, such as that of a member that was removed a moment ago.
fn non_member_pods(observed: &ObservedCluster) -> usize {
    let is_member = |ordinal: Ordinal, pod: &Pod| match pod.volume {
        VolumeContent::Member(id) => observed.member_by_id(id).is_some(),
        _ => observed.member(ordinal).is_some(),
    };
    let pods = observed.pods.iter();
    pods.filter(|(ordinal, pod)| counts_for_budget(pod) && !is_member(**ordinal, pod))
        .count()
}

/// Returns whether Kubernetes counts a pod as available.
fn counts_for_budget(pod: &Pod) -> bool {
    pod.is_ready && !pod.is_terminating
}
