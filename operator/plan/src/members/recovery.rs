//! Detects that a cluster has lost its quorum for good, and checks whether it can be recovered from
//! one member, the survivor. The condition `QuorumLost`, the task `recoverQuorum` and the safety
//! rules use these answers.
//!
//! No quorum can list the members then. So "members" are those that the cluster's status has
//! recorded, and their data is judged by what their pods and claims show.

use std::cmp::Reverse;

use crate::members::full_stop::stop_blocker;
use crate::members::unreachable_node::append_unreachable_node;
use crate::observed::has_no_serving_member;
use crate::quorum::quorum_size;
use crate::{Claim, Damage, ObservedCluster, Ordinal, Pod, PodProblem, VolumeContent};

/// Returns the members whose data is lost. The volume of such a member is gone, or its pod has
/// found unusable data, or its pod has found another empty volume than the one that is recorded for
/// the member. Data is unusable if the member crashes on it, or its files are gone. A member
/// without a pod never counts as lost.
pub fn lost_members(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    let is_lost = move |ordinal: &Ordinal| {
        let Some(pod) = observed.pods.get(ordinal) else {
            return false;
        };
        if pod.has_unusable_data() {
            return true;
        }
        match &pod.volume {
            VolumeContent::Blank(volume) => {
                let recorded = observed.record.volumes.get(ordinal);
                // A blank volume has data if it has been assigned to the pod, whose member has then
                // started on it.
                !pod.has_data() && recorded.is_none_or(|identity| identity.volume != *volume)
            }
            VolumeContent::Unknown => has_no_volume(observed, *ordinal),
            VolumeContent::Member(_) | VolumeContent::Copied(_) => false,
        }
    };

    observed.record.members.iter().copied().filter(is_lost)
}

/// Returns whether a member's claim was replaced by one without a volume. The claim has to show
/// this, because no pod may ever start to report it: after the loss of a zone, the spec may allow
/// no node for the pod. A deleted Node is not enough to count a volume as lost: if the node
/// returned, its members could form the former cluster again.
fn has_no_volume(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let claim = observed.claims.get(&ordinal);
    claim.is_some_and(Claim::lacks_volume)
}

/// Returns whether so many members have lost their data that no quorum can return. Members that are
/// only unreachable do not count, because they may return.
pub fn is_quorum_lost(observed: &ObservedCluster) -> bool {
    breaks_quorum(observed, lost_members(observed).count())
}

/// Returns members whose volumes may or may not exist: no pod can mount them, or their node is
/// unreachable.
pub(crate) fn members_with_unknown_volume(
    observed: &ObservedCluster,
) -> impl Iterator<Item = Ordinal> {
    let is_unknown = move |ordinal: &Ordinal| {
        let pod = observed.pods.get(ordinal);
        pod.is_some_and(|pod| {
            let is_node_unreachable =
                (pod.is_node_down || pod.unreachable_node.is_some()) && pod.has_data();
            let is_unmounted = pod.volume == VolumeContent::Unknown
                && !has_no_volume(observed, *ordinal)
                && !waits_for_other_cause(observed, pod);
            !pod.has_unusable_data() && (is_unmounted || is_node_unreachable)
        })
    };
    observed.record.members.iter().copied().filter(is_unknown)
}

/// Returns whether something other than a lost volume explains why a pod does not start, such as
/// its image or a change of the spec.
fn waits_for_other_cause(observed: &ObservedCluster, pod: &Pod) -> bool {
    let recorded = observed.record.rollout.template.as_ref();
    let problem = pod.problem.as_ref();
    recorded.is_some_and(|recorded| *recorded != pod.template)
        || problem.is_some_and(PodProblem::is_unrelated_to_volume)
}

/// Returns members with data from which the cluster could be recovered: their pods show data that
/// is neither corrupt nor damaged.
pub(crate) fn with_data(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    let has_data = move |ordinal: &Ordinal| {
        let pod = observed.pods.get(ordinal);
        pod.is_some_and(Pod::has_readable_data)
    };
    observed.record.members.iter().copied().filter(has_data)
}

/// Returns the one of `members` whose recovery loses the fewest writes, as far as the logs are
/// known (see [`uncertain_survivor_reason`]). If no log is known, that is the lowest ordinal.
pub(crate) fn most_up_to_date(
    observed: &ObservedCluster,
    members: impl Iterator<Item = Ordinal>,
) -> Option<Ordinal> {
    members.max_by_key(|ordinal| {
        (
            observed.last_log_ids.get(ordinal).copied(),
            Reverse(*ordinal),
        )
    })
}

/// Returns members that may have usable data.
fn possibly_with_data(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    let may_have_data = move |ordinal: &Ordinal| {
        let pod = observed.pods.get(ordinal);
        let has_no_data =
            pod.is_some_and(|pod| pod.has_corrupt_data || pod.damage.is_some() || is_blank(pod));
        !has_no_data && !has_no_volume(observed, *ordinal)
    };
    observed
        .record
        .members
        .iter()
        .copied()
        .filter(may_have_data)
}

/// Returns what a user can do if no member is known to have data. A restore is only the last resort
/// while a member may still have data.
pub(crate) fn no_survivor_advice(observed: &ObservedCluster) -> String {
    let restore = "restore a backup by a MetaStoreTask with `restore`";
    let names = observed.names_of(possibly_with_data(observed));
    if names.is_empty() {
        return format!("no member has data: {restore}");
    }

    let is_placed = |(_, pod): &(&Ordinal, &Pod)| is_blank(pod) && !pod.is_terminating;
    let empty = observed.pods.iter().filter(is_placed);
    let empty = observed.names_of(empty.map(|(ordinal, _)| *ordinal));
    let displacement = if empty.is_empty() {
        String::new()
    } else {
        format!(
            " (if a pod with an empty volume has taken its node or zone: `kubectl delete pod {}`)",
            empty.join(" ")
        )
    };

    format!(
        "{} may still have data, so first let such a member start{displacement}; only if that data is permanently lost, {restore}",
        names.join(", ")
    )
}

/// Returns members that may have data and whose last log entry is unknown, for example because they
/// are starting.
pub(crate) fn members_without_log_id(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    possibly_with_data(observed).filter(move |ordinal| !observed.last_log_ids.contains_key(ordinal))
}

/// Returns why it is unknown which member has the most data; `None` if it is known. If only one
/// member may have data, it has the most.
pub(crate) fn uncertain_survivor_reason(observed: &ObservedCluster) -> Option<String> {
    let names = observed.names_of(members_without_log_id(observed));
    // The second condition counts only members that may have usable data. A member that crashes on
    // corrupt data may have reported its log before, but cannot be chosen.
    if names.is_empty() || possibly_with_data(observed).count() <= 1 {
        return None;
    }
    Some(format!(
        "it is unknown which member has the most data, because the last log entries of {} are unknown: wait until they are \
         known, or find out first why they are not",
        names.join(", "),
    ))
}

/// Returns whether no member has ever used a pod's volume.
pub(crate) fn is_blank(pod: &Pod) -> bool {
    matches!(pod.volume, VolumeContent::Blank(_)) && !pod.has_data()
}

/// Returns whether the quorum may be lost permanently.
pub(crate) fn is_quorum_possibly_lost(observed: &ObservedCluster) -> bool {
    let missing = lost_members(observed).chain(members_with_unknown_volume(observed));
    breaks_quorum(observed, missing.count())
}

/// Returns whether the members do not serve, and cannot form a quorum if `missing` of them never
/// return.
fn breaks_quorum(observed: &ObservedCluster, missing: usize) -> bool {
    let size = observed.record.members.len();
    size > 0 && size - missing < quorum_size(size) && has_no_serving_member(observed)
}

/// Returns why the cluster cannot be recovered from this member alone; `None` if it can.
pub fn recovery_blocker(observed: &ObservedCluster, survivor: Ordinal) -> Option<String> {
    let name = observed.name_of(survivor);

    if observed.record.survivor.is_some() {
        return Some("the cluster is already being recovered".into());
    }
    if !observed.record.members.contains(&survivor) {
        return Some(format!("{name} is not a member"));
    }
    if !is_quorum_lost(observed) {
        let message = "enough members have data for a quorum, or may have: if a volume is permanently lost, delete its claim and \
                       pod first, so that the next pod gets an empty one";
        return Some(append_unreachable_node(observed, message.into()));
    }

    // The survivor must have intact data, on a volume that outlives its pod.
    let pod = observed.pods.get(&survivor);
    if pod.is_some_and(|pod| pod.damage.is_some()) {
        return Some(format!(
            "the files of {name} are damaged or gone, so no member could join it"
        ));
    }
    let has_data = with_data(observed).any(|ordinal| ordinal == survivor);
    if !has_data && possibly_with_data(observed).any(|ordinal| ordinal == survivor) {
        return Some(format!(
            "it is unknown whether {name} has data, because its pod has not reported any"
        ));
    }
    if !has_data {
        return Some(format!("{name} has no data of the cluster"));
    }
    if observed.is_volume_terminating(survivor) {
        return Some(format!(
            "the claim data-{name} is terminating, and the data of {name} will be deleted with its pod: save them (`etcdctl snapshot \
             save`), and restore them by a MetaStoreTask with `restore`"
        ));
    }

    // The recovery stops all pods. That must be possible, and must not lose data.
    if let Some(blocker) = stop_blocker(observed, survivor) {
        let message = format!("the recovery has to stop all members, and {blocker}");
        return Some(append_unreachable_node(observed, message));
    }
    let mut pods = observed.pods.iter();
    let (ordinal, _) = pods.find(|(_, pod)| pod.damage == Some(Damage::Gone))?;
    Some(format!(
        "the recovery would stop {}, whose files are gone and whose process may have the newest data: save it (`etcdctl snapshot \
         save`), and then delete its pod",
        observed.name_of(*ordinal)
    ))
}

/// Returns the claims that a recovery from `survivor` retains: those of the other members that may
/// contain data, and that outlive their pods.
pub fn claims_to_retain(
    observed: &ObservedCluster,
    survivor: Ordinal,
) -> impl Iterator<Item = (Ordinal, &Claim)> {
    let is_blank = move |ordinal: Ordinal| observed.pods.get(&ordinal).is_some_and(is_blank);
    let claims = observed
        .claims
        .iter()
        .map(|(ordinal, claim)| (*ordinal, claim));
    claims.filter(move |(ordinal, claim)| {
        let is_other = *ordinal != survivor && observed.record.members.contains(ordinal);
        is_other && !claim.is_terminating && !claim.lacks_volume() && !is_blank(*ordinal)
    })
}
