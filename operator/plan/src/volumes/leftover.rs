//! The safety rule and the message for leftover claims, which a deleted cluster with the same name
//! has left behind. The operator neither deletes nor uses such a claim, so a cluster that needs its
//! ordinal waits until a user deletes it.

use crate::{ObservedCluster, Ordinal, Step};

/// Rule: a leftover claim is not deleted, and no pod is created for it.
pub(crate) fn leaves_leftover_claims(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::DeleteVolume { ordinal, .. } => !is_leftover_claim(observed, *ordinal),
        Step::Scale { from, to } => {
            !(*from..*to).any(|ordinal| is_leftover_claim(observed, ordinal))
        }
        _ => true,
    }
}

/// Returns whether an ordinal's unused volume belongs to a deleted cluster: it is older than this
/// cluster, and no member of this cluster has used it. A user who retains volumes
/// (`storage.retention`) may need its data.
fn is_leftover_claim(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let cluster_created = observed.cluster.created;
    let claim = observed.claims.get(&ordinal);
    let is_former =
        claim.is_some_and(|claim| claim.created < cluster_created && !claim.has_used_by_annotation);
    let is_used = observed.pods.contains_key(&ordinal) || observed.member(ordinal).is_some();
    // Only a quorum can confirm that the ordinal has no member.
    is_former && !is_used && observed.members.is_some()
}

pub(crate) fn leftover_claims_message(observed: &ObservedCluster) -> Option<String> {
    let mut claims = observed.claims.keys();
    let ordinal = claims.find(|ordinal| is_leftover_claim(observed, **ordinal))?;
    let claim = format!("data-{}", observed.name_of(*ordinal));
    Some(format!(
        "{claim} has data of a deleted cluster, which is retained: to replace it with a new member, run `kubectl delete pvc {claim}`"
    ))
}
