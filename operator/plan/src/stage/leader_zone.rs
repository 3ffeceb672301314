//! Moves the leader to the preferred zone. This is the last change: a step that stops a member
//! transfers its leadership first, and it must not return immediately.

use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::rollout::outdated_pods;
use crate::{Member, ObservedCluster, Plan, Reason, Step};

/// Transfers leadership to a member in a better zone.
pub(super) fn transfer_leadership_to_preferred_zone(observed: &ObservedCluster) -> Vec<Plan> {
    let is_idle = observed.is_stable() && outdated_pods(observed).next().is_none();
    let leader = observed.voters().find(|member| member.is_leader);
    let Some(leader) = leader.filter(|_| is_idle) else {
        return Vec::new();
    };
    let is_better = |member: &&Member| {
        !is_on_leaving_node(observed, member)
            && leader_zone_rank(observed, member) < leader_zone_rank(observed, leader)
    };
    let candidates = observed.voters().filter(is_better);
    let best = candidates.min_by_key(|member| leader_zone_rank(observed, member));
    let step = best.map(|best| Step::TransferLeadership {
        from: leader.id,
        to: best.id,
    });
    step.map(|step| Plan::new(step, Reason::PreferredZone))
        .into_iter()
        .collect()
}
