//! Converts the PersistentVolumeClaims of a cluster, and the claim template of its StatefulSet,
//! into the form that the plan needs. This is part of the observation.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use metastore_crd::Metadata;
use metastore_plan::build::{
    CLUSTER_KIND, HOST_ANNOTATION, RETAINED_ANNOTATION, SIZE_ANNOTATION, STORAGE_CLASS_ANNOTATION,
    USED_BY_ANNOTATION, recorded_metadata,
};
use metastore_plan::{Claim, ClusterObject, Ordinal, volumes};

use super::cluster::{created, ordinal};

/// Returns the storage size in a resource list, in bytes; 0 if there is none.
pub(crate) fn storage(sizes: Option<&BTreeMap<String, Quantity>>) -> i64 {
    let size = sizes.and_then(|sizes| volumes::parse_quantity(&sizes.get("storage")?.0));
    size.unwrap_or(0)
}

/// Returns the size that a claim requests, in bytes.
fn requested_size(claim: &PersistentVolumeClaim) -> i64 {
    let resources = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref());
    storage(resources.and_then(|resources| resources.requests.as_ref()))
}

fn actual_class(claim: &PersistentVolumeClaim) -> Option<String> {
    claim.spec.as_ref()?.storage_class_name.clone()
}

/// Returns the storage class that was requested for a claim. An annotation records it, because an
/// admission controller may have replaced the class in the spec.
fn requested_class(claim: &PersistentVolumeClaim) -> Option<String> {
    let requested = claim.annotations().get(STORAGE_CLASS_ANNOTATION).cloned();
    requested.or_else(|| actual_class(claim))
}

pub(crate) fn claim_states(
    cluster: &ClusterObject,
    claims: &[PersistentVolumeClaim],
) -> BTreeMap<Ordinal, Claim> {
    let prefix = format!("data-{}", cluster.name);
    let state = |claim: &PersistentVolumeClaim| {
        let state = claim_state(claim, &cluster.uid);
        ordinal(&claim.name_any(), &prefix).zip(state)
    };
    claims.iter().filter_map(state).collect()
}

/// Returns the metadata of a cluster's claims, by ordinal.
pub(crate) fn claim_metadata(
    cluster: &ClusterObject,
    claims: Vec<PersistentVolumeClaim>,
) -> BTreeMap<Ordinal, ObjectMeta> {
    let prefix = format!("data-{}", cluster.name);
    let numbered =
        |claim: PersistentVolumeClaim| Some((ordinal(&claim.name_any(), &prefix)?, claim.metadata));
    claims.into_iter().filter_map(numbered).collect()
}

/// Annotation of a claim whose volume Kubernetes has chosen, not the user.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

/// Returns the state of a claim; `cluster` is the cluster's UID. The fields about its node and its
/// path are set later, from the nodes and from events.
fn claim_state(claim: &PersistentVolumeClaim, cluster: &str) -> Option<Claim> {
    let owners = claim.owner_references().iter();
    let mut clusters = owners.filter(|owner| owner.kind == CLUSTER_KIND);
    // This is `None` if no cluster owns the claim.
    let is_own = clusters.next().map(|owner| owner.uid == cluster);

    let status = claim.status.as_ref();
    let annotations = claim.annotations();
    let mut conditions = status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    let pending = conditions.find(|condition| {
        condition.type_ == "FileSystemResizePending" && condition.status == "True"
    });
    let capacity = storage(status.and_then(|status| status.capacity.as_ref()));

    Some(Claim {
        uid: claim.uid()?,
        created: created(claim),
        // If another cluster owns the claim, that is a deleted one with the same name. So
        // Kubernetes will delete the claim as well.
        is_terminating: claim.metadata.deletion_timestamp.is_some() || is_own == Some(false),
        requested: requested_size(claim),
        capacity,
        recorded_size: annotations
            .get(SIZE_ANNOTATION)
            .and_then(|size| volumes::parse_quantity(size)),
        // A claim has a source if it asks for existing data: a certain volume, a snapshot, or a
        // volume with certain labels.
        has_source: claim.spec.as_ref().is_some_and(|spec| {
            // A `volumeName` counts only if a user has set it. Kubernetes also sets it when it
            // binds any claim, and then adds an annotation. A claim without a known capacity, such
            // as a lost one, is treated as if a user had set the name.
            let is_bound = capacity > 0 && annotations.contains_key(BOUND_BY_CONTROLLER);
            let names_volume = spec.volume_name.is_some() && !is_bound;
            let has_data = spec.data_source.is_some() || spec.data_source_ref.is_some();
            names_volume || has_data || spec.selector.is_some()
        }),
        class: requested_class(claim),
        records_class: annotations.contains_key(STORAGE_CLASS_ANNOTATION),
        actual_class: actual_class(claim),
        pending_since: pending
            .and_then(|pending| Some(pending.last_transition_time.as_ref()?.0.as_second())),
        is_owned: is_own == Some(true),
        has_retained_annotation: annotations.contains_key(RETAINED_ANNOTATION),
        has_used_by_annotation: annotations
            .get(USED_BY_ANNOTATION)
            .is_some_and(|uid| uid == cluster),
        host: annotations.get(HOST_ANNOTATION).cloned(),
        node: None,
        is_hand_made: false,
        has_missing_path: false,
    })
}

fn template(set: &StatefulSet) -> Option<&PersistentVolumeClaim> {
    let templates = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    templates.first()
}

/// Returns the size in bytes and the storage class of the volumes that a StatefulSet creates.
pub(crate) fn template_size_and_class(set: &StatefulSet) -> (i64, Option<String>) {
    template(set).map_or((0, None), |claim| {
        (requested_size(claim), requested_class(claim))
    })
}

/// Returns the labels and annotations of `extraMetadata` that a StatefulSet gives to new claims.
pub(crate) fn template_metadata(set: &StatefulSet) -> Metadata {
    let recorded = template(set).map(|claim| recorded_metadata(&claim.metadata));
    recorded.unwrap_or_default()
}

/// Returns whether the claim template of a StatefulSet records the requested storage class in an
/// annotation. Those of earlier operators do not.
pub(crate) fn records_class(set: &StatefulSet) -> bool {
    template(set).is_some_and(|claim| claim.annotations().contains_key(STORAGE_CLASS_ANNOTATION))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::from_json;

    /// Returns the state of a claim of the cluster `6f1c`.
    fn state(mut claim: Value) -> Claim {
        claim["metadata"]["uid"] = json!("1");
        claim_state(&from_json(claim), "6f1c").unwrap()
    }

    #[test]
    fn reads_requested_and_actual_size() {
        let claim = state(json!({
            "metadata": {
                "creationTimestamp": "1970-01-01T00:00:30Z",
                "deletionTimestamp": "1970-01-01T00:02:00Z",
            },
            "spec": { "resources": { "requests": { "storage": "2Gi" } }, "storageClassName": "fast" },
            "status": {
                "capacity": { "storage": "1Gi" },
                "conditions": [{
                    "type": "FileSystemResizePending",
                    "status": "True",
                    "lastTransitionTime": "1970-01-01T00:01:00Z",
                }],
            },
        }));
        let expected = Claim {
            uid: "1".into(),
            created: 30,
            is_terminating: true,
            requested: 2 << 30,
            capacity: 1 << 30,
            recorded_size: None,
            has_source: false,
            node: None,
            is_hand_made: false,
            has_missing_path: false,
            records_class: false,
            class: Some("fast".into()),
            actual_class: Some("fast".into()),
            pending_since: Some(60),
            is_owned: false,
            has_retained_annotation: false,
            has_used_by_annotation: false,
            host: None,
        };
        assert_eq!(claim, expected);
    }

    #[test]
    fn detects_claims_that_will_get_existing_data() {
        let has_source = |spec: Value| state(json!({ "spec": spec })).has_source;
        let snapshot = json!({ "kind": "VolumeSnapshot", "name": "monday" });
        assert!(has_source(json!({ "dataSource": snapshot })));
        assert!(has_source(json!({ "dataSourceRef": snapshot })));
        assert!(has_source(json!({ "volumeName": "local-1" })));
        assert!(has_source(json!({ "selector": {} })));
        assert!(!has_source(json!({ "storageClassName": "fast" })));
    }

    #[test]
    fn a_bound_claim_without_a_capacity_may_have_data() {
        let has_source = |status: Value| {
            let metadata = json!({ "uid": "1", "annotations": { BOUND_BY_CONTROLLER: "yes" } });
            let claim = json!({ "metadata": metadata, "spec": { "volumeName": "pvc-1" }, "status": status });
            state(claim).has_source
        };
        assert!(!has_source(json!({ "capacity": { "storage": "1Gi" } })));
        assert!(has_source(json!({ "phase": "Lost" })));
    }

    #[test]
    fn prefers_the_recorded_class_to_the_actual_one() {
        let state = state(json!({
            "metadata": { "annotations": { STORAGE_CLASS_ANNOTATION: "fast" } },
            "spec": { "storageClassName": "encrypted" },
        }));
        assert_eq!(state.class.as_deref(), Some("fast"));
        assert_eq!(state.actual_class.as_deref(), Some("encrypted"));
    }

    #[test]
    fn detects_templates_without_a_recorded_class() {
        let set = |annotations: Value| -> StatefulSet {
            let claim = json!({
                "metadata": { "annotations": annotations },
                "spec": { "storageClassName": "fast" },
            });
            serde_json::from_value(json!({ "spec": { "volumeClaimTemplates": [claim] } })).unwrap()
        };
        for (annotations, is_recorded) in [
            (json!({ STORAGE_CLASS_ANNOTATION: "fast" }), true),
            (json!({}), false),
        ] {
            let set = set(annotations);
            assert_eq!(template_size_and_class(&set).1.as_deref(), Some("fast"));
            assert_eq!(records_class(&set), is_recorded);
        }
    }

    #[test]
    fn reads_annotations_of_retained_claims() {
        let state = |cluster: &str| {
            let annotations = json!({ RETAINED_ANNOTATION: "true", USED_BY_ANNOTATION: "6f1c" });
            let claim = json!({ "metadata": { "uid": "1", "annotations": annotations } });
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            let state = claim_state(&claim, cluster).unwrap();
            (state.has_retained_annotation, state.has_used_by_annotation)
        };
        assert_eq!(state("6f1c"), (true, true));
        assert_eq!(state("77aa"), (true, false));
    }

    #[test]
    fn claims_of_deleted_clusters_are_terminating() {
        let state = |owner: Option<&str>| {
            let owners = owner.map(|uid| {
                json!([{ "apiVersion": "metastore.io/v1alpha1", "kind": CLUSTER_KIND, "name": "orders", "uid": uid }])
            });
            let claim = json!({ "metadata": { "uid": "1", "ownerReferences": owners } });
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).unwrap();
            let state = claim_state(&claim, "6f1c").unwrap();
            (state.is_owned, state.is_terminating)
        };
        assert_eq!(state(None), (false, false));
        assert_eq!(state(Some("6f1c")), (true, false));
        assert_eq!(state(Some("1")), (false, true));
    }
}
