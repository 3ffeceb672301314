//! Decides about members that keep running although their files are damaged or deleted
//! (docs/decisions/0076-replacing-damaged-members.md). `stage/replace.rs` asks when such a member
//! is replaced. This module also has the rule that protects the remaining data, and the message for
//! the cluster's conditions.

use crate::members::recovery::lost_members;
use crate::volumes::has_no_data;
use crate::{Damage, Health, Member, ObservedCluster, Ordinal, Step};

fn damage_of(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Damage> {
    observed.pods.get(&ordinal)?.damage
}

pub(crate) fn has_damaged_member(observed: &ObservedCluster) -> bool {
    observed.pods.values().any(|pod| pod.damage.is_some())
}

/// Returns whether a member reports damage, and it is its turn to be replaced. The leader must be
/// intact, because the new member needs a snapshot from it.
pub(crate) fn can_replace_damaged(observed: &ObservedCluster, member: &Member) -> bool {
    let is_next = match damage_of(observed, member.ordinal) {
        None => false,
        // A member with a corrupt file still votes, so it stays until the previous replacement has
        // become a voter. A learner, or a member whose files are gone, does not vote, and need not
        // wait.
        Some(Damage::Unreadable) if !member.is_learner => !is_replacing(observed),
        Some(_) => true,
    };
    is_next && intact_voters(observed).any(|voter| voter.is_leader)
}

/// Returns whether a replacement is under way: a member is missing, is still a learner, or has lost
/// its data.
pub(crate) fn is_replacing(observed: &ObservedCluster) -> bool {
    let pods = observed.set.as_ref().map_or(0, |set| set.replicas);
    (0..pods.min(observed.desired_members())).any(|ordinal| {
        observed
            .member(ordinal)
            .is_none_or(|member| member.is_learner)
            || lost_members(observed).any(|lost| lost == ordinal)
    })
}

/// Returns the voters that are up to date, report no damage, and keep their volumes.
fn intact_voters(observed: &ObservedCluster) -> impl Iterator<Item = &Member> {
    observed.voters().filter(|voter| {
        voter.health == Health::Healthy && !observed.is_volume_terminating(voter.ordinal)
    })
}

/// Rule: while a member is damaged, a member or a volume is given up only if another voter is
/// intact. Damaged members count for the quorum, so a quorum does not prove that the data exists.
/// Without an intact voter, each volume may have a part that the others lack.
pub(crate) fn keeps_intact_copy(observed: &ObservedCluster, step: &Step) -> bool {
    if !has_damaged_member(observed) {
        return true;
    }

    let given_up = match step {
        Step::RemoveMember { member } => {
            observed.member_by_id(*member).map(|member| member.ordinal)
        }
        // A volume that is known to be empty (`has_no_data`) can be deleted without a loss.
        Step::DeleteVolume { ordinal, .. } if !has_no_data(observed, *ordinal) => Some(*ordinal),
        // A member whose files are gone must not restart, because only its process still has the
        // deleted files.
        Step::EvictPod { ordinal, .. } => {
            return damage_of(observed, *ordinal) != Some(Damage::Gone);
        }
        _ => None,
    };
    given_up.is_none_or(|ordinal| intact_voters(observed).any(|voter| voter.ordinal != ordinal))
}

/// Returns which members report damage, and what follows from it; `None` if none does.
pub(crate) fn damage_message(observed: &ObservedCluster) -> Option<String> {
    let describe = |damage: Damage, fact: &str| {
        let pods = observed
            .pods
            .iter()
            .filter(|(_, pod)| pod.damage == Some(damage));
        let names = observed.names_of(pods.map(|(ordinal, _)| *ordinal));
        (!names.is_empty()).then(|| format!("the files of {} {fact}", names.join(", ")))
    };

    let gone = "are gone, and only until its pod restarts does such a member provide a snapshot (`etcdctl snapshot save`)";
    let facts = [
        describe(Damage::Unreadable, "are damaged"),
        describe(Damage::Gone, gone),
    ];
    let facts: Vec<_> = facts.into_iter().flatten().collect();

    let consequence = if intact_voters(observed).next().is_some() {
        "such members are replaced one at a time while an intact member leads and the others have a quorum"
    } else {
        "no member is replaced without a quorum and an intact member; if none is intact, restore a backup"
    };
    if facts.is_empty() {
        return None;
    }
    Some(format!("{}: {consequence}", facts.join("; ")))
}
