//! The safety rules on which the stages rely: a stage may propose a step that is not safe yet, and
//! these rules hold it back. The simulation fails if any of them is removed. `cost.rs` says to
//! which step each rule applies.
//!
//! The `name` of each rule says what it guarantees. Its function returns whether a step may be
//! taken now, and rejects the steps that it does not know. `observed.members` is `None` while no
//! quorum responds, and `observed.record` is what the operator has recorded in the cluster's
//! status.

use crate::members::alarm::is_corrupt_member;
use crate::members::recovery::{lost_members, recovery_blocker};
use crate::members::zones::is_on_leaving_node;
use crate::observed::{is_data_being_replaced, is_stable_member};
use crate::quorum::{quorum_size, reachable_or_terminating_peers, reachable_peers};
use crate::rules::Rule;
use crate::volumes::copied::is_copy;
use crate::volumes::has_no_data;
use crate::{
    Health, Member, MemberId, ObservedCluster, Pod, Reason, StartMode, Step, VolumeContent, rollout,
};

/// All rules of this module.
pub const SAFETY_RULES: &[Rule] = &[
    BOOTSTRAPS_ONCE,
    FREE_ORDINAL,
    RECORDED_VOLUME,
    UNUSED_VOLUME,
    REMOVAL_LEAVES_QUORUM,
    PROMOTION_LEAVES_QUORUM,
    STABLE_PEERS,
    KEEPS_PODS_OF_MEMBERS,
    LOST_QUORUM,
    STOPPED_FOR_ISOLATION,
    STOPPED_FOR_RESTORE,
    KEEPS_RECOVERY_DATA,
    STABLE_TEMPLATE,
    HEALTHY_MEMBERS,
    UNTRIED_TEMPLATE,
];

pub(super) const BOOTSTRAPS_ONCE: Rule = Rule {
    name: "a cluster is bootstrapped only once",
    reason: Reason::IdentityInUse,
    allows: bootstraps_once,
};
pub(super) const FREE_ORDINAL: Rule = Rule {
    name: "an empty volume is recorded only for an ordinal without a member",
    reason: Reason::IdentityInUse,
    allows: records_volume_for_free_ordinal,
};
pub(super) const RECORDED_VOLUME: Rule = Rule {
    name: "a pod is assigned only the recorded volume",
    reason: Reason::IdentityInUse,
    allows: assigns_recorded_volume,
};
pub(super) const UNUSED_VOLUME: Rule = Rule {
    name: "a volume is deleted only if no member uses it",
    reason: Reason::IdentityInUse,
    allows: deletes_unused_volume_only,
};
pub(super) const REMOVAL_LEAVES_QUORUM: Rule = Rule {
    name: "a removal leaves a quorum",
    reason: Reason::QuorumAtRisk,
    allows: removal_leaves_a_quorum,
};
pub(super) const PROMOTION_LEAVES_QUORUM: Rule = Rule {
    name: "a promotion leaves a quorum",
    reason: Reason::CatchingUp,
    allows: promotion_leaves_a_quorum,
};
pub(super) const STABLE_PEERS: Rule = Rule {
    name: "a running member restarts only while all others are stable",
    reason: Reason::OneAtATime,
    allows: restart_waits_for_peers,
};
pub(super) const KEEPS_PODS_OF_MEMBERS: Rule = Rule {
    name: "scaling in removes no pod of a member",
    reason: Reason::QuorumAtRisk,
    allows: scale_in_keeps_members,
};
pub(super) const LOST_QUORUM: Rule = Rule {
    name: "a survivor is recorded only if no quorum can return",
    reason: Reason::QuorumAtRisk,
    allows: survivor_needs_quorum_loss,
};
pub(super) const STOPPED_FOR_ISOLATION: Rule = Rule {
    name: "a survivor becomes the only member only after all pods have terminated",
    reason: Reason::Recovering,
    allows: isolation_needs_stopped_pods,
};
pub(super) const STOPPED_FOR_RESTORE: Rule = Rule {
    name: "pods use restored data only after all others have terminated",
    reason: Reason::Restoring,
    allows: restored_data_needs_stopped_pods,
};
pub(super) const KEEPS_RECOVERY_DATA: Rule = Rule {
    name: "data from before a recovery is never deleted",
    reason: Reason::DataRetained,
    allows: keeps_recovery_data,
};
pub(super) const STABLE_TEMPLATE: Rule = Rule {
    name: "a template is recorded only after all members have run it for a while",
    reason: Reason::Starting,
    allows: rollout::records_stable_template,
};
pub(super) const HEALTHY_MEMBERS: Rule = Rule {
    name: "a template changes only while all members are stable",
    reason: Reason::OneAtATime,
    allows: rollout::changes_when_members_healthy,
};
pub(super) const UNTRIED_TEMPLATE: Rule = Rule {
    name: "a template that has failed is not applied again",
    reason: Reason::RolloutFailed,
    allows: rollout::rejects_failed_template,
};

fn bootstraps_once(observed: &ObservedCluster, step: &Step) -> bool {
    let blank = |pod: &Pod| matches!(pod.volume, VolumeContent::Blank(_));
    let is_new = !observed.record.is_bootstrapped() && observed.members.is_none();
    match step {
        // A cluster whose spec names initial data must not be bootstrapped without that data.
        Step::RecordInitialVolumes { .. } => {
            let empty = observed.cluster.spec.bootstrap.is_none();
            is_new && empty && observed.pods.values().all(blank)
        }
        Step::Restore | Step::RecordRestoredVolume { .. } => is_new && observed.pods.is_empty(),
        _ => false,
    }
}

fn records_volume_for_free_ordinal(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::RecordVolume { ordinal, .. } => {
            observed.members.is_some() && observed.member(*ordinal).is_none()
        }
        _ => false,
    }
}

fn assigns_recorded_volume(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::AssignVolume {
        ordinal,
        volume,
        mode,
        ..
    } = step
    else {
        return false;
    };

    // An initial member that was removed before it started must not bootstrap the cluster again
    // while no other member runs. So its ordinal must still be a member: according to a quorum, or
    // else to the record. If no member is recorded yet, as in a new cluster, every ordinal counts.
    let last_members = &observed.record.members;
    let is_member = match &observed.members {
        Some(_) => observed.member(*ordinal).is_some(),
        None => last_members.is_empty() || last_members.contains(ordinal),
    };

    let recorded = observed.record.volumes.get(ordinal);
    recorded.is_some_and(|identity| {
        // The pod must start in the way that was recorded with its volume: `initial_members` is set
        // only for the volumes with which the cluster is bootstrapped.
        let is_recorded_mode = match (mode, identity.initial_members) {
            (StartMode::NewCluster(initial_members), Some(recorded)) => {
                *initial_members == recorded && is_member
            }
            (StartMode::ExistingCluster(_), None) => true,
            _ => false,
        };
        identity.volume == *volume && is_recorded_mode
    })
}

fn deletes_unused_volume_only(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::DeleteVolume { ordinal, .. } = step else {
        return false;
    };

    // `has_no_data` is true only for a claim that is known to be empty, which needs no quorum.
    if has_no_data(observed, *ordinal) {
        return true;
    }
    // An in-place restore may delete a lost volume without a quorum, because it replaces the data
    // of all members.
    if observed.is_volume_lost_with_node(*ordinal) && is_data_being_replaced(observed) {
        return true;
    }

    // Only a quorum can confirm that no member uses the volume.
    let Some(members) = &observed.members else {
        return false;
    };
    // If the pod has reported whose data the volume has, that member must be gone. Otherwise the
    // ordinal must have no member.
    match observed.pods.get(ordinal) {
        Some(Pod {
            volume: VolumeContent::Member(id),
            ..
        }) => members.iter().all(|member| member.id != *id),
        // A ready pod runs a member, even if the other members know that member under another name.
        Some(pod) if pod.is_ready => false,
        _ => observed.member(*ordinal).is_none(),
    }
}

/// Returns whether enough of the remaining voters are reachable for a quorum. Voters with
/// terminating pods usually do not count. But a learner, or a member that has lost its data, adds
/// nothing to the quorum. So it can be removed even while other pods are terminating, which may
/// last forever on an unreachable node.
fn removal_leaves_a_quorum(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::RemoveMember { member } = step else {
        return false;
    };
    let remaining = observed
        .voters()
        .filter(|voter| voter.id != *member)
        .count();

    let has_data = |voter: &Member| lost_members(observed).all(|lost| lost != voter.ordinal);
    let mut voters = observed.voters();
    // Peers with terminating pods are left out only if the member to remove is a voter with data.
    let reachable = if voters.any(|voter| voter.id == *member && has_data(voter)) {
        reachable_peers(observed, Some(*member))
    } else {
        reachable_or_terminating_peers(observed, Some(*member)).count()
    };

    remaining > 0 && reachable >= quorum_size(remaining)
}

/// Returns whether a learner is up to date, and the reachable voters together with it form a
/// quorum. The status must have recorded the learner first: if the quorum is lost, only the record
/// shows that its pod is needed.
fn promotion_leaves_a_quorum(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::PromoteLearner { member } = step else {
        return false;
    };

    let mut members = observed.known_members();
    let may_vote = members.any(|learner| {
        let is_recorded = observed.record.members.contains(&learner.ordinal);
        learner.id == *member && learner.health == Health::Healthy && is_recorded
    });

    may_vote && reachable_peers(observed, None) + 1 >= quorum_size(observed.voters().count() + 1)
}

/// Returns whether a pod may be restarted, or leadership may be transferred.
///
/// An unavailable member may always be restarted, because that may repair it. A running member is
/// restarted only if all others are stable, so that the quorum survives one more failure. If the
/// spec requests one or two members, the cluster has no spare member, and is interrupted briefly.
/// If it requests more and the cluster has fewer than three voters, the restart waits for the
/// missing one.
fn restart_waits_for_peers(observed: &ObservedCluster, step: &Step) -> bool {
    let ordinal = match step {
        Step::EvictPod { ordinal, .. } => Some(*ordinal),
        Step::TransferLeadership { from, to }
            if is_leader_being_removed(observed, *from, *to)
                || escapes_drain(observed, *from, *to) =>
        {
            return true;
        }
        // Any other transfer happens only if a restart of the leader could follow.
        Step::TransferLeadership { from, .. } => {
            observed.member_by_id(*from).map(|leader| leader.ordinal)
        }
        _ => return false,
    };
    let Some(ordinal) = ordinal else {
        return false;
    };
    let Some(pod) = observed.pods.get(&ordinal) else {
        return false;
    };

    // The member may be unreachable only for the operator, so it counts as unavailable only if its
    // pod is unready as well. A damaged member is unready, but still votes.
    let is_reachable = observed
        .member(ordinal)
        .is_some_and(|member| member.health != Health::Unreachable);
    let is_unavailable = !is_reachable && !pod.is_ready && pod.damage.is_none();
    if is_unavailable {
        return true;
    }

    let can_tolerate_restart = observed.voters().count() > 2 || !observed.tolerates_failure();
    let mut others = observed
        .known_members()
        .filter(|member| member.ordinal != ordinal);
    let are_others_stable = others.all(|member| is_stable_member(observed, member));
    observed.members.is_some() && can_tolerate_restart && are_others_stable
}

/// Returns whether the leader is about to be removed: by scaling in, by a task that replaces it, or
/// because its data is inconsistent. The removal does not wait for unavailable members, so neither
/// does the transfer of leadership. When scaling in, the highest ordinal is removed first and
/// leadership must move to a lower one. Otherwise it could pass back and forth between two members
/// that are both to be removed.
fn is_leader_being_removed(observed: &ObservedCluster, leader: MemberId, next: MemberId) -> bool {
    let ordinal_of = |id| {
        let member = observed.voters().find(|voter| voter.id == id);
        member.map(|member| member.ordinal)
    };
    let ordinals = ordinal_of(leader).zip(ordinal_of(next));
    let is_surplus = ordinals
        .is_some_and(|(leader, next)| leader >= observed.desired_members() && next < leader);

    let task = observed.task.as_ref();
    let is_replaced = task.is_some_and(|task| task.member == Some(leader));
    is_surplus || is_replaced || is_corrupt_member(observed, leader)
}

/// Returns whether leadership moves from a node that is about to go to one that stays. Such a
/// transfer does not wait for the other members to be stable.
fn escapes_drain(observed: &ObservedCluster, leader: MemberId, next: MemberId) -> bool {
    let is_leaving = |id| Some(is_on_leaving_node(observed, observed.member_by_id(id)?));
    is_leaving(leader) == Some(true) && is_leaving(next) == Some(false)
}

fn scale_in_keeps_members(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::Scale { from, to } = step else {
        return false;
    };
    // An in-place restore whose backup is known to be restorable, a copy and hibernation stop
    // members on purpose.
    if *to == 0 && (is_data_being_replaced(observed) || is_copy(observed)) {
        return true;
    }
    if to >= from || observed.cluster.spec.hibernated {
        return true;
    }

    match &observed.members {
        Some(members) => members.iter().all(|member| member.ordinal < *to),
        // During a recovery there is no quorum that scaling in could break.
        None if observed.record.pending_survivor().is_some() => true,
        None => {
            // Without a quorum it is unknown which pods have members. So only a cluster that has
            // never been bootstrapped, and has no data on its volumes, may lose pods.
            let mut pods = observed.pods.values();
            !observed.record.is_bootstrapped()
                && pods.all(|pod| !matches!(pod.volume, VolumeContent::Member(_)))
        }
    }
}

fn survivor_needs_quorum_loss(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        // `recovery_blocker` finds an obstacle unless the quorum is lost for good, the survivor has
        // intact data, and all pods can be stopped.
        Step::RecordSurvivor { survivor, .. } => recovery_blocker(observed, *survivor).is_none(),
        _ => false,
    }
}

fn isolation_needs_stopped_pods(observed: &ObservedCluster, step: &Step) -> bool {
    matches!(step, Step::StartIsolationPod { .. }) && observed.pods.is_empty()
}

fn restored_data_needs_stopped_pods(observed: &ObservedCluster, step: &Step) -> bool {
    let is_scaled_down = || observed.set.as_ref().is_some_and(|set| set.replicas == 0);
    matches!(step, Step::StartOnRestoredData { .. }) && observed.pods.is_empty() && is_scaled_down()
}

fn keeps_recovery_data(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::DeleteVolume { claim, .. } => !observed.is_retained(claim),
        _ => false,
    }
}
