//! Judgements about conflicts, which are objects of other owners with names that a cluster needs:
//! which names are still needed, and which pods are in the way. `read/conflicts.rs` looks for such
//! objects in each reconcile pass.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::{ConflictCause, ObjectConflict, Reason, RecordedState};
use serde_json::Value;

use super::cluster::ordinal;

/// Returns the conflict for a pod of a deleted Job that may still run; `None` if the pod has
/// terminated.
pub(crate) fn terminating_pod(pod: &Pod) -> Option<ObjectConflict> {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    let has_terminated = matches!(phase, Some("Succeeded" | "Failed"));
    (!has_terminated).then(|| ObjectConflict {
        kind: "Pod".into(),
        name: pod.name_any(),
        cause: ConflictCause::Terminating,
    })
}

/// Returns whether a bootstrapped cluster may still have to create an object, so that its name must
/// be checked. That holds for the StatefulSet, and for the claim of an ordinal that has no member
/// yet.
pub(crate) fn is_still_needed(cluster: &str, record: &RecordedState, object: &Value) -> bool {
    let (kind, name) = identity(object);
    let member = ordinal(&name, &format!("data-{cluster}"));
    match kind.as_str() {
        "PersistentVolumeClaim" => member.is_some_and(|member| !record.members.contains(&member)),
        kind => kind == "StatefulSet",
    }
}

/// Returns the kind and name of an object.
pub(crate) fn identity(object: &Value) -> (String, String) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (text(&object["kind"]), text(&object["metadata"]["name"]))
}

/// Returns whether the status reports a conflict from an earlier pass.
pub(crate) fn had_conflicts(object: &MetaStoreCluster) -> bool {
    let conditions = object.status.iter().flat_map(|status| &status.conditions);
    let condition = ConditionType::UpToDate.find_in(conditions);
    let reasons = [Reason::ObjectInTheWay, Reason::ObjectRefused].map(Reason::name);
    condition.is_some_and(|condition| reasons.contains(&condition.reason.as_str()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn running_pods_of_deleted_jobs_are_conflicts() {
        let conflict = |phase: &str| {
            let pod =
                json!({ "metadata": { "name": "orders-restore-x" }, "status": { "phase": phase } });
            terminating_pod(&serde_json::from_value(pod).unwrap())
        };
        let expected = ObjectConflict {
            kind: "Pod".into(),
            name: "orders-restore-x".into(),
            cause: ConflictCause::Terminating,
        };
        for phase in ["Pending", "Running"] {
            assert_eq!(conflict(phase), Some(expected.clone()), "{phase}");
        }
        for phase in ["Succeeded", "Failed"] {
            assert_eq!(conflict(phase), None, "{phase}");
        }
    }

    #[test]
    fn bootstrapped_clusters_need_only_claims_of_new_members() {
        let record = RecordedState {
            members: [0, 1].into(),
            ..RecordedState::default()
        };
        let is_needed = |kind: &str, name: &str| {
            let object = json!({ "kind": kind, "metadata": { "name": name } });
            is_still_needed("orders", &record, &object)
        };
        assert!(is_needed("StatefulSet", "orders"));
        assert!(!is_needed("Service", "orders"));
        assert!(!is_needed("PersistentVolumeClaim", "data-orders-1"));
        assert!(is_needed("PersistentVolumeClaim", "data-orders-2"));
    }
}
