//! The task `moveLeader`, which transfers leadership to the member that a user has chosen. The task
//! is rejected if another stage would take the leadership away from that member again at once.

use metastore_crd::MoveLeader;

use super::State;
use crate::members::zones::{is_on_leaving_node, leader_zone_rank};
use crate::{Health, Member, ObservedCluster, Plan, Reason, Step};

pub(super) fn state(observed: &ObservedCluster, request: &MoveLeader) -> State {
    let Some(members) = &observed.members else {
        return State::waiting(observed);
    };
    let name = observed.name_of(request.ordinal);
    let Some(next) = observed.member(request.ordinal) else {
        let cluster = &observed.cluster.name;
        return State::rejected(format!("{name} is no member of {cluster}"));
    };
    if next.is_leader {
        return State::succeeded(format!("{name} is the leader"));
    }

    // Other stages move leadership away from a node that is cordoned or not ready, unless all
    // voters are on such nodes, and to the zone that the spec prefers.
    let is_leaving = |member| is_on_leaving_node(observed, member);
    if is_leaving(next) && !observed.voters().all(is_leaving) {
        return State::rejected(format!(
            "leadership would return immediately: the node of {name} is cordoned or not ready"
        ));
    }
    let is_preferred = |member: &Member| {
        member.health == Health::Healthy
            && !is_on_leaving_node(observed, member)
            && leader_zone_rank(observed, member) < leader_zone_rank(observed, next)
    };
    if let Some(other) = observed.voters().find(|member| is_preferred(member)) {
        return State::rejected(format!(
            "leadership would return immediately: {} is in a zone that `scheduling.leaderZones` prefers to that of {name}",
            observed.name_of(other.ordinal),
        ));
    }

    if next.is_learner {
        return State::running(format!("waiting: {name} is still a learner"), Vec::new());
    }
    if next.health != Health::Healthy {
        return State::running(
            format!("waiting: {name} is unreachable or not up to date"),
            Vec::new(),
        );
    }
    let Some(leader) = members.iter().find(|member| member.is_leader) else {
        return State::running("waiting: there is no leader", Vec::new());
    };

    let from = leader.id;
    let to = next.id;
    let step = Plan::new(Step::TransferLeadership { from, to }, Reason::Requested);
    State::running(format!("transferring leadership to {name}"), vec![step])
}
