//! The annotations that the operator maintains on the members' claims in every reconcile pass. A
//! volume can outlive its cluster and the cluster's status, so what the status records about a
//! volume is recorded on its claim as well.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::names::member_host;
use crate::volumes::copied::reported_host;
use crate::volumes::{needs_size_record, too_small_message};
use crate::{Claim, ObservedCluster, Ordinal, VolumeContent};

/// Annotation of a claim with data from before a recovery.
pub const RETAINED_ANNOTATION: &str = "metastore.io/kept";
/// Annotation of a claim that is older than its cluster. The value is the UID of the cluster whose
/// member uses the claim now.
pub const USED_BY_ANNOTATION: &str = "metastore.io/taken-up-by";
/// Annotation of a claim with the size that a spec has requested for it. The operator replaces such
/// a claim if the spec requests a smaller size later.
pub const SIZE_ANNOTATION: &str = "metastore.io/storage-size";
/// Annotation of a claim with the DNS name of the member for which its volume was made. A copy of
/// the claim keeps it.
pub const HOST_ANNOTATION: &str = "metastore.io/host";

/// Returns patches, by ordinal, for claims without the annotations that they should have.
pub fn claim_annotation_patches(observed: &ObservedCluster) -> Vec<(Ordinal, Value)> {
    let to_patch = |(ordinal, claim): (&Ordinal, &Claim)| {
        let patch = patch(observed, *ordinal, claim)?;
        Some((*ordinal, patch))
    };
    observed.claims.iter().filter_map(to_patch).collect()
}

fn patch(observed: &ObservedCluster, ordinal: Ordinal, claim: &Claim) -> Option<Value> {
    let cluster = &observed.cluster;
    let mut annotations = BTreeMap::new();
    if !claim.has_retained_annotation && observed.record.retained_claims.contains(&claim.uid) {
        annotations.insert(RETAINED_ANNOTATION, "true");
    }

    let is_older = claim.created < cluster.created;
    if is_older && !claim.has_used_by_annotation && is_in_use(observed, ordinal) {
        annotations.insert(USED_BY_ANNOTATION, cluster.uid.as_str());
    }

    let size = claim.requested.to_string();
    // The size of the claim is recorded when the spec requests another one, and the claim is then
    // replaced. If the new size is too small for the data, nothing is recorded, so that no trace is
    // left when the user takes the change back.
    if needs_size_record(observed, claim) && too_small_message(observed).is_none() {
        annotations.insert(SIZE_ANNOTATION, &size);
    }

    let host = new_host(observed, ordinal, claim);
    annotations.extend(host.as_deref().map(|host| (HOST_ANNOTATION, host)));

    if annotations.is_empty() {
        return None;
    }
    Some(json!({ "metadata": { "uid": claim.uid, "annotations": annotations } }))
}

/// Returns the patch that marks a copied claim as the cluster's own; `None` if the ordinal has no
/// claim.
pub fn own_host_patch(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Value> {
    let uid = &observed.claims.get(&ordinal)?.uid;
    let annotations = json!({ HOST_ANNOTATION: member_host(&observed.cluster, ordinal) });
    Some(json!({ "metadata": { "uid": uid, "annotations": annotations } }))
}

/// Returns the value that [`HOST_ANNOTATION`] has to get; `None` if the annotation stays as it is.
/// If a pod reports that its volume was made for another host, that host is written, because the
/// finding must outlive the pod.
fn new_host(observed: &ObservedCluster, ordinal: Ordinal, claim: &Claim) -> Option<String> {
    if let Some(host) = reported_host(observed, ordinal) {
        if claim.host.as_deref() == Some(host) {
            return None;
        }
        return Some(host.to_owned());
    }

    let cluster = &observed.cluster;
    // A hibernated cluster has no pods that report on their volumes. If an earlier operator has
    // hibernated it, its claims lack the annotation, and only the record shows which volumes are
    // the members'.
    let is_hibernated_member = cluster.spec.hibernated
        && observed.record.members.contains(&ordinal)
        && (claim.created >= cluster.created || claim.has_used_by_annotation);
    let is_own = is_in_use(observed, ordinal) || is_hibernated_member;
    // An existing annotation is never overwritten with the cluster's own host here, because it may
    // be what shows that the volume is a copy.
    if claim.host.is_some() || !is_own {
        return None;
    }
    Some(member_host(cluster, ordinal))
}

/// Returns whether the volume contains the data of the current member with this ordinal, not that
/// of another cluster.
fn is_in_use(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let Some(member) = observed.member(ordinal) else {
        return false;
    };
    let pod = observed.pods.get(&ordinal);
    pod.is_some_and(|pod| match pod.volume {
        VolumeContent::Member(id) => id == member.id,
        VolumeContent::Blank(_) | VolumeContent::Unknown | VolumeContent::Copied(_) => {
            pod.has_data()
        }
    })
}
