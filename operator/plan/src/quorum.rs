//! The size of a quorum, and the voters that count for it. The safety rules use these functions to
//! check that a step leaves a quorum.

use crate::{Health, Member, MemberId, ObservedCluster};

/// Returns how many of this number of voters form a majority.
pub fn quorum_size(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the number of reachable voters other than `member`. A voter with a terminating pod does
/// not count, although it still responds.
pub(crate) fn reachable_peers(observed: &ObservedCluster, member: Option<MemberId>) -> usize {
    let is_not_terminating = |voter: &&Member| {
        let pod = observed.pods.get(&voter.ordinal);
        pod.is_none_or(|pod| !pod.is_terminating)
    };
    reachable_or_terminating_peers(observed, member)
        .filter(is_not_terminating)
        .count()
}

/// Returns the reachable voters other than `member`, including those with terminating pods.
pub(crate) fn reachable_or_terminating_peers(
    observed: &ObservedCluster,
    member: Option<MemberId>,
) -> impl Iterator<Item = &Member> {
    let is_reachable =
        move |voter: &&Member| Some(voter.id) != member && voter.health != Health::Unreachable;
    observed.voters().filter(is_reachable)
}
