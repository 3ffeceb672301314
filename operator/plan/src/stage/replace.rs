//! The stages that replace a member whose volume is lost or corrupt with a new member of the same
//! ordinal. They also add the members of a growing cluster. A new member is a learner until it has
//! received the log.
//!
//! The former member is removed first. Then the new volume is recorded, the new member is added,
//! and only after that its pod may start. So no volume ever gets the identity of another one, even
//! if a step is interrupted.
//!
//! A volume whose claim is terminating counts as lost. Its member is replaced while its pod still
//! runs.

use crate::members::damage::{can_replace_damaged, has_damaged_member};
use crate::proposals::{delete_volume, remove};
use crate::{
    Health, Member, ObservedCluster, Ordinal, Plan, Pod, Reason, Step, VolumeContent,
    VolumeIdentity,
};

/// Proposes steps that add a member for each ordinal that should have one and does not.
pub(super) fn replace_lost_members(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_none() {
        return Vec::new();
    }

    let pods = observed
        .pods
        .iter()
        .filter(|(ordinal, pod)| **ordinal < observed.desired_members() && !pod.is_terminating);
    let mut replacements: Vec<_> = pods
        .map(|(ordinal, pod)| add_replacement(observed, *ordinal, pod))
        .collect();

    // A permanently lost member still counts for the quorum, so all of them are removed before a
    // new one is added.
    let removes = |plan: &Plan| matches!(plan.step, Step::RemoveMember { .. });
    replacements.sort_by_key(|plans| !plans.iter().any(removes));
    replacements.into_iter().flatten().collect()
}

/// Proposes the next steps that give an ordinal a member with usable data. It proposes nothing if
/// the ordinal has one.
fn add_replacement(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> Vec<Plan> {
    let member = observed.member(ordinal);
    // A damaged member keeps running. `can_replace_damaged` tells whether it is its turn, and the
    // leader is intact.
    if let Some(member) = member
        && (has_lost_its_data(observed, member, pod) || can_replace_damaged(observed, member))
    {
        return remove(observed, member, Reason::DataUnreadable);
    }

    // The next step depends on what the pod has found on its volume when it started: `Member` is
    // the data of a member, `Blank` an empty volume with its ID, and `Copied` data of another
    // cluster.
    match &pod.volume {
        // The volume has corrupt data. It is unknown to which member that belongs, but the ordinal
        // has no member any more.
        VolumeContent::Unknown if pod.has_corrupt_data && member.is_none() => {
            delete_volume(observed, ordinal).into_iter().collect()
        }
        // The volume has the data of a removed member, which cannot rejoin.
        VolumeContent::Member(id) if member.is_none_or(|member| member.id != *id) => {
            delete_volume(observed, ordinal).into_iter().collect()
        }
        // A terminating volume is replaced even if its content is unknown: the kubelet does not
        // mount such a volume, so its pod would wait forever.
        _ if observed.is_volume_terminating(ordinal) => {
            delete_terminating_volume(observed, ordinal)
        }
        VolumeContent::Unknown | VolumeContent::Member(_) | VolumeContent::Copied(_) => Vec::new(),
        // The volume was empty when the pod started, and has been used by its member since. It is
        // deleted if that member has been removed.
        VolumeContent::Blank(_) if pod.has_data() => {
            if member.is_some() {
                return Vec::new();
            }
            delete_volume(observed, ordinal).into_iter().collect()
        }
        VolumeContent::Blank(volume) if is_volume_recorded(observed, ordinal, volume) => {
            // The volume is recorded for the next member, which can now be added. Raft adds one
            // learner at a time.
            let has_learner = observed.known_members().any(|member| member.is_learner);
            if member.is_some() || has_learner {
                return Vec::new();
            }
            vec![Plan::new(Step::AddLearner { ordinal }, Reason::ScalingOut)]
        }
        // The volume is new. A safety rule lets it be recorded only after the former member, if
        // there is one, has been removed.
        VolumeContent::Blank(volume) => {
            let volume = volume.clone();
            let mut plans = vec![Plan::new(
                Step::RecordVolume { ordinal, volume },
                Reason::ScalingOut,
            )];
            if let Some(member) = member {
                let step = Step::RemoveMember { member: member.id };
                plans.push(Plan::new(step, Reason::VolumeLost));
            }
            plans
        }
    }
}

/// Deletes an unused terminating volume immediately, so that the next pod gets a new one. A member
/// on such a volume is removed when all others are stable, or immediately if it does not count for
/// the quorum.
fn delete_terminating_volume(observed: &ObservedCluster, ordinal: Ordinal) -> Vec<Plan> {
    let Some(member) = observed.member(ordinal) else {
        return delete_volume(observed, ordinal).into_iter().collect();
    };

    let is_needed = !member.is_learner && member.health != Health::Unreachable;
    if is_needed && !(has_all_voters(observed) && observed.is_stable_except(ordinal)) {
        return Vec::new();
    }
    remove(observed, member, Reason::VolumeLeaving)
}

/// Returns whether the cluster has the requested number of voters, and more than one.
fn has_all_voters(observed: &ObservedCluster) -> bool {
    let voters = i32::try_from(observed.voters().count());
    voters.is_ok_and(|voters| voters > 1 && voters >= observed.desired_members())
}

/// Reports damaged members that cannot be replaced yet.
pub(super) fn explain_damage(observed: &ObservedCluster) -> Vec<Plan> {
    if observed.members.is_some() && has_damaged_member(observed) {
        return vec![Plan::wait(Reason::DataUnreadable)];
    }
    Vec::new()
}

/// Reports members on terminating volumes. The member of a cluster of one is not reported here,
/// because it cannot leave its volume.
pub(super) fn explain_terminating_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let mut members = observed.known_members();
    let has_terminating_volume =
        members.any(|member| observed.is_volume_terminating(member.ordinal));
    if has_terminating_volume && observed.desired_members() > 1 {
        return vec![Plan::wait(Reason::VolumeLeaving)];
    }
    Vec::new()
}

/// Returns whether a member does not run because its data is corrupt. That does not count while its
/// pod runs a former template. Such a pod is restarted first, because a change that has been
/// reverted since may have been the cause.
fn has_lost_its_data(observed: &ObservedCluster, member: &Member, pod: &Pod) -> bool {
    let set = observed.set.as_ref();
    let runs_current_template = set.is_some_and(|set| set.template == pod.template);
    pod.has_corrupt_data && runs_current_template && member.health == Health::Unreachable
}

/// Returns whether a volume is recorded for the ordinal's next member. The volume of an initial
/// member that was removed before it started does not count as recorded.
fn is_volume_recorded(observed: &ObservedCluster, ordinal: Ordinal, volume: &str) -> bool {
    let may_start = |identity: &VolumeIdentity| {
        identity.initial_members.is_none() || observed.member(ordinal).is_some()
    };
    let recorded = observed.record.volumes.get(&ordinal);
    recorded.is_some_and(|identity| identity.volume == volume && may_start(identity))
}

/// Promotes learners as soon as the rules allow it, except those that scaling in removes.
pub(super) fn promote_learners(observed: &ObservedCluster) -> Vec<Plan> {
    let learners = observed
        .known_members()
        .filter(|member| member.is_learner && member.ordinal < observed.desired_members());
    learners
        .map(|member| {
            Plan::new(
                Step::PromoteLearner { member: member.id },
                Reason::ScalingOut,
            )
        })
        .collect()
}
