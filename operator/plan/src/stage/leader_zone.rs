//! The stage that moves the leader to a zone that `scheduling.leaderZones` prefers. It is the last
//! stage that changes anything: a stage that stops a member first transfers its leadership, and
//! this stage must not return the leadership immediately.

use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::rollout::outdated_pods;
use crate::{Member, ObservedCluster, Plan, Reason, Step};

/// Transfers leadership to a member in a better zone.
pub(super) fn transfer_leadership_to_preferred_zone(observed: &ObservedCluster) -> Vec<Plan> {
    let is_idle = observed.is_stable() && outdated_pods(observed).next().is_none();
    if !is_idle {
        return Vec::new();
    }
    let Some(leader) = observed.voters().find(|member| member.is_leader) else {
        return Vec::new();
    };

    // A lower rank is a better zone. A node is leaving if it is cordoned or not ready.
    let is_better = |member: &&Member| {
        !is_on_leaving_node(observed, member)
            && leader_zone_rank(observed, member) < leader_zone_rank(observed, leader)
    };
    let candidates = observed.voters().filter(is_better);
    let Some(best) = candidates.min_by_key(|member| leader_zone_rank(observed, member)) else {
        return Vec::new();
    };

    let step = Step::TransferLeadership {
        from: leader.id,
        to: best.id,
    };
    vec![Plan::new(step, Reason::PreferredZone)]
}
