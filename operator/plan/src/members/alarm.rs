//! Interprets the alarms of a cluster: which member has inconsistent data, and whether the cause of
//! an alarm still exists. `stage/alarm.rs` proposes steps from the answers, and the condition
//! `Degraded` reports them.

use crate::members::recovery::lost_members;
use crate::quorum::quorum_size;
use crate::{
    Alarm, AlarmKind, DataHash, DatabaseSize, Health, Member, MemberId, ObservedCluster,
    PodProblem, Step,
};

/// How to resolve inconsistent data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CorruptionVerdict<'a> {
    /// This member has to be replaced. The others form a quorum with equal data.
    Replace(&'a Member),
    /// A quorum has equal data, no member is known to differ from it, and the alarm names no
    /// current member. Diverged members are not considered.
    Consistent,
    /// No quorum is known to have equal data.
    Undecided,
}

pub(crate) fn active_alarms(
    observed: &ObservedCluster,
    kind: AlarmKind,
) -> impl Iterator<Item = Alarm> {
    let alarms = observed.maintenance.alarms.iter().copied();
    alarms.filter(move |alarm| alarm.kind == kind)
}

/// Decides how to resolve the alarm CORRUPT. All members are compared with the hash that a quorum
/// has, whichever member the alarm names: the leader raises the alarm by comparing with its own
/// data, which may be the corrupt data. If all hashes are equal, the member that the alarm names is
/// still replaced.
pub(crate) fn resolve_corruption(observed: &ObservedCluster) -> CorruptionVerdict<'_> {
    let Some(expected) = quorum_hash(observed) else {
        return CorruptionVerdict::Undecided;
    };
    // A single voter has no other member with which its data could be compared.
    if observed.voters().count() <= 1 {
        return CorruptionVerdict::Undecided;
    }

    // A diverged member is never selected. It serves no client, and may have the only copy of a
    // write.
    let has_diverged = |member: &Member| {
        let pod = observed.pods.get(&member.ordinal);
        pod.is_some_and(|pod| matches!(pod.problem, Some(PodProblem::Diverged(_))))
    };
    let members = || {
        observed
            .known_members()
            .filter(|member| !has_diverged(member))
    };

    // Two hashes can be compared only if both members have compacted to the same revision.
    let differs = |member: &&Member| {
        let hash = observed.maintenance.hashes.get(&member.id);
        hash.is_some_and(|actual| {
            actual.compacted == expected.compacted && actual.hash != expected.hash
        })
    };
    let is_named_by_alarm = |member: &&Member| {
        active_alarms(observed, AlarmKind::Corrupt).any(|alarm| alarm.member == Some(member.id))
    };

    let suspect = members()
        .find(differs)
        .or_else(|| members().find(is_named_by_alarm));
    match suspect {
        Some(member) => CorruptionVerdict::Replace(member),
        None => CorruptionVerdict::Consistent,
    }
}

/// Returns whether the members have inconsistent data, and the member with this ID is the one to
/// replace.
pub(crate) fn is_corrupt_member(observed: &ObservedCluster, member: MemberId) -> bool {
    let is_inconsistent = observed.has_alarm(AlarmKind::Corrupt);
    is_inconsistent
        && matches!(resolve_corruption(observed), CorruptionVerdict::Replace(corrupt) if corrupt.id == member)
}

/// Returns the hash that a quorum of voters has.
fn quorum_hash(observed: &ObservedCluster) -> Option<DataHash> {
    let quorum = quorum_size(observed.voters().count());
    let count = |hash: &DataHash| hashes(observed).filter(|other| other == hash).count();
    hashes(observed).find(|hash| count(hash) >= quorum)
}

/// Returns the hashes that the voters have reported.
fn hashes(observed: &ObservedCluster) -> impl Iterator<Item = DataHash> {
    let by_member = &observed.maintenance.hashes;
    let voters = observed.voters();
    voters.filter_map(move |voter| by_member.get(&voter.id).copied())
}

/// Rule: while members have inconsistent data, no member is removed if the others would then have
/// no majority with the same data. Otherwise it would remain unknown which member is corrupt.
pub(crate) fn removal_keeps_consistent_majority(observed: &ObservedCluster, step: &Step) -> bool {
    let Step::RemoveMember { member } = step else {
        return true;
    };
    if !observed.has_alarm(AlarmKind::Corrupt) {
        return true;
    }
    // If there is no such majority now, a removal cannot lose it.
    if !may_have_consistent_majority(observed, None) {
        return true;
    }
    may_have_consistent_majority(observed, Some(*member))
}

/// Returns whether a majority of the voters may have the same data after the member `removed`, if
/// any, has been removed. The data of an unreachable member is unknown, so it may be the same.
fn may_have_consistent_majority(observed: &ObservedCluster, removed: Option<MemberId>) -> bool {
    let voters = observed.voters();
    let voters: Vec<_> = voters.filter(|voter| Some(voter.id) != removed).collect();
    let mut with_data = voters.clone();
    with_data.retain(|voter| !has_lost_data(observed, voter));

    let by_member = &observed.maintenance.hashes;
    let hashes = with_data
        .iter()
        .filter_map(|voter| by_member.get(&voter.id));
    let differing = |hash: &DataHash| {
        let others = hashes.clone();
        let differs =
            |other: &&DataHash| other.compacted == hash.compacted && other.hash != hash.hash;
        others.filter(differs).count()
    };

    // The largest group with possibly equal data is the one from which the fewest members are known
    // to differ.
    let fewest = hashes.clone().map(differing).min().unwrap_or(0);
    with_data.len() - fewest >= quorum_size(voters.len())
}

/// Returns whether a member can never return with its data, as far as is known.
fn has_lost_data(observed: &ObservedCluster, member: &Member) -> bool {
    let ordinal = member.ordinal;
    let is_terminating =
        member.health == Health::Unreachable && observed.is_volume_terminating(ordinal);
    // With `fenced`, a user has declared that the node of the member to replace is shut down.
    let task = observed.task.as_ref();
    let is_fenced = task.is_some_and(|task| {
        let request = task.spec.replace_member.as_ref();
        task.member == Some(member.id) && request.is_some_and(|request| request.fenced)
    });
    is_terminating || is_fenced || lost_members(observed).any(|lost| lost == ordinal)
}

/// Returns whether every reachable member has at least a tenth of its quota free again; false if no
/// member has reported its size.
pub(crate) fn has_quota_headroom(observed: &ObservedCluster) -> bool {
    let sizes = &observed.maintenance.database_sizes;
    !sizes.is_empty() && sizes.values().all(DatabaseSize::has_headroom)
}
