//! Replaces a member whose volume is lost or corrupt with a new member of the same ordinal. The new
//! member receives the log before it becomes a voter.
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

fn add_replacement(observed: &ObservedCluster, ordinal: Ordinal, pod: &Pod) -> Vec<Plan> {
    let member = observed.member(ordinal);
    let needs_replacement = |member: &&Member| {
        has_lost_its_data(observed, member, pod) || can_replace_damaged(observed, member)
    };
    if let Some(member) = member.filter(needs_replacement) {
        return remove(observed, member, Reason::DataUnreadable);
    }
    match &pod.volume {
        // It is unknown to which member the corrupt data belongs.
        VolumeContent::Unknown if pod.has_corrupt_data && member.is_none() => {
            delete_volume(observed, ordinal).into_iter().collect()
        }
        // Data of a removed member, which cannot rejoin.
        VolumeContent::Member(id) if member.is_none_or(|member| member.id != *id) => {
            delete_volume(observed, ordinal).into_iter().collect()
        }
        // This includes volumes with unknown content: the kubelet does not mount a terminating
        // volume, and its pod would wait forever.
        _ if observed.is_volume_terminating(ordinal) => {
            delete_terminating_volume(observed, ordinal)
        }
        VolumeContent::Unknown | VolumeContent::Member(_) | VolumeContent::Copied(_) => Vec::new(),
        // The volume was empty when the pod started, and has been used by its member since.
        VolumeContent::Blank(_) if pod.has_data() => {
            let unused = delete_volume(observed, ordinal).filter(|_| member.is_none());
            unused.into_iter().collect()
        }
        // Raft adds one learner at a time.
        VolumeContent::Blank(volume) if is_volume_recorded(observed, ordinal, volume) => {
            let add = Plan::new(Step::AddLearner { ordinal }, Reason::ScalingOut);
            let has_learner = observed.known_members().any(|member| member.is_learner);
            let can_join = member.is_none() && !has_learner;
            can_join.then_some(add).into_iter().collect()
        }
        VolumeContent::Blank(volume) => {
            let volume = volume.clone();
            let record = Plan::new(Step::RecordVolume { ordinal, volume }, Reason::ScalingOut);
            let remove = member.map(|member| {
                Plan::new(Step::RemoveMember { member: member.id }, Reason::VolumeLost)
            });
            std::iter::once(record).chain(remove).collect()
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
    let is_waiting = observed.members.is_some() && has_damaged_member(observed);
    let wait = is_waiting.then(|| Plan::wait(Reason::DataUnreadable));
    wait.into_iter().collect()
}

/// Reports members on terminating volumes. A single member cannot leave its volume.
pub(super) fn explain_terminating_volumes(observed: &ObservedCluster) -> Vec<Plan> {
    let mut members = observed.known_members();
    let has_terminating_volume =
        members.any(|member| observed.is_volume_terminating(member.ordinal));
    let wait = (has_terminating_volume && observed.desired_members() > 1)
        .then(|| Plan::wait(Reason::VolumeLeaving));
    wait.into_iter().collect()
}

/// Returns whether a member has corrupt data. If its pod runs a former template, it is restarted
/// first: a change that was reverted since may have been the cause.
fn has_lost_its_data(observed: &ObservedCluster, member: &Member, pod: &Pod) -> bool {
    let set = observed.set.as_ref();
    let runs_current_template = set.is_some_and(|set| set.template == pod.template);
    pod.has_corrupt_data && runs_current_template && member.health == Health::Unreachable
}

/// Returns whether a volume is recorded for the ordinal's next member. That of an initial member
/// that was removed before it started is not.
fn is_volume_recorded(observed: &ObservedCluster, ordinal: Ordinal, volume: &str) -> bool {
    let may_start = |identity: &VolumeIdentity| {
        identity.initial_members.is_none() || observed.member(ordinal).is_some()
    };
    let recorded = observed.record.volumes.get(&ordinal);
    recorded.is_some_and(|identity| identity.volume == volume && may_start(identity))
}

/// Promotes learners as soon as the rules allow it.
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
