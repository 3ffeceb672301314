//! The safety rules and the condition message for terminating volumes, whose claims were deleted
//! while pods still use them. Kubernetes deletes such a volume, and with it a member's data, when
//! its pod ends. The steps that replace these volumes are proposed in `stage/replace.rs`.

use crate::observed::is_data_being_replaced;
use crate::{ObservedCluster, Ordinal, Step};

/// Rule: no member starts on a terminating volume.
pub(crate) fn avoids_terminating_volume(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::RecordInitialVolumes { .. } => {
            let mut ordinals = observed.pods.keys();
            !ordinals.any(|ordinal| observed.is_volume_terminating(*ordinal))
        }
        Step::RecordVolume { ordinal, .. }
        | Step::AssignVolume { ordinal, .. }
        | Step::AddLearner { ordinal } => !observed.is_volume_terminating(*ordinal),
        _ => true,
    }
}

/// Rule: a pod is not deleted if that would delete the data of a member that is needed. An in-place
/// restore replaces all data and may delete such pods.
pub(crate) fn keeps_terminating_volume(observed: &ObservedCluster, step: &Step) -> bool {
    // `deleted` is the range of the ordinals whose pods the step deletes. A StatefulSet deletes all
    // pods from the ordinal `to` on. A new StatefulSet does so, too, because it adopts the pods
    // that a deleted one has left.
    let deleted = match step {
        Step::EvictPod { ordinal, .. } => *ordinal..ordinal + 1,
        Step::Scale { to, .. } | Step::CreateStatefulSet { replicas: to } => *to..Ordinal::MAX,
        _ => return true,
    };
    let mut needed = members_on_terminating_volumes(observed);
    is_data_being_replaced(observed) || !needed.any(|ordinal| deleted.contains(&ordinal))
}

/// Returns the needed members whose data will be deleted with their pods. In a recovery only the
/// survivor is needed. Otherwise all members that a quorum reports are needed, or without a quorum
/// all recorded ones, because each may be needed to form one again.
fn members_on_terminating_volumes(observed: &ObservedCluster) -> impl Iterator<Item = Ordinal> {
    let survivor = observed.record.pending_survivor();
    let is_member = move |ordinal: Ordinal| match (survivor, &observed.members) {
        (Some(survivor), _) => ordinal == survivor,
        (None, Some(_)) => observed.member(ordinal).is_some(),
        (None, None) => observed.record.members.contains(&ordinal),
    };

    // A pod that is terminating already is left out, because its deletion cannot be held back any
    // more.
    let pods = observed.pods.iter();
    let with_data = pods.filter(|(_, pod)| pod.has_data() && !pod.is_terminating);
    let ordinals = with_data.map(|(ordinal, _)| *ordinal);
    ordinals.filter(move |ordinal| observed.is_volume_terminating(*ordinal) && is_member(*ordinal))
}

/// Returns a condition message about a member whose data will be deleted with its pod.
pub(crate) fn terminating_volume_message(observed: &ObservedCluster) -> Option<String> {
    let name = observed.name_of(members_on_terminating_volumes(observed).next()?);
    let problem = format!(
        "the claim data-{name} is terminating, and the data of {name} will be deleted with its pod"
    );
    Some(if observed.desired_members() > 1 {
        format!("{problem}: a new member replaces it when all others are stable")
    } else {
        format!(
            "{problem}; no other member has this data: set `replicas` to 3 until it is replaced"
        )
    })
}
