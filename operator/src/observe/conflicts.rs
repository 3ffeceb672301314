//! Detects objects of other owners with names that a cluster needs. The operator records these
//! conflicts and continues to manage the members; `metastore_plan::object_conflict` decides what
//! follows.

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_crd::{ConditionType, MetaStoreCluster};
use metastore_plan::build::backup_jobs::restore_name;
use metastore_plan::build::{expected_objects, object_meta, ownership_conflict};
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict, Reason, RecordedState};
use serde_json::{Value, json};

use super::cluster::{ordinal, recorded_state};
use super::jobs::pods_of;
use super::reader::Reader;

/// Returns a conflict for each object of another owner that has a name which the cluster needs.
/// Before the bootstrap it checks all names. Later it checks only those of the StatefulSet and of
/// the claims for future members.
pub(crate) async fn find_conflicts(
    reader: &Reader,
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
) -> kube::Result<Vec<ObjectConflict>> {
    let record = recorded_state(object);
    let mut needed = expected_objects(cluster);
    needed.retain(|expected| {
        !record.is_bootstrapped() || is_still_needed(&cluster.name, &record, expected)
    });

    let mut requests = Vec::new();
    for expected in &needed {
        requests.push(reader.metadata(expected));
    }
    let responses = join_all(requests).await;

    let mut conflicts = Vec::new();
    for (expected, response) in needed.iter().zip(responses) {
        let existing = ignore_inaccessible(response)?;
        if let Some(cause) = existing.and_then(|existing| ownership_conflict(expected, &existing)) {
            let (kind, name) = identity(expected);
            conflicts.push(ObjectConflict { kind, name, cause });
        }
    }

    if !record.is_bootstrapped() {
        conflicts.extend(terminating_restore_pods(reader, cluster).await?);
    }
    Ok(conflicts)
}

/// Treats an object as missing if the operator may not read it, or if its kind is unknown. A
/// conflict is then detected when the object is applied. Other errors remain.
pub(crate) fn ignore_inaccessible<T>(result: kube::Result<Option<T>>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(None),
        result => result,
    }
}

/// Returns a conflict for each pod that still writes to the first member's volume although its Job
/// was deleted, either by a user or together with a former cluster of the same name. A restore at
/// the same time would mix the data.
async fn terminating_restore_pods(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<Vec<ObjectConflict>> {
    let name = restore_name(cluster);
    let metadata = object_meta(cluster, &name);
    let job = json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata });
    let existing = ignore_inaccessible(reader.metadata(&job).await)?;
    // An existing Job manages its pods, whatever its owner.
    if existing.is_some_and(|existing| {
        ownership_conflict(&job, &existing) != Some(ConflictCause::Terminating)
    }) {
        return Ok(Vec::new());
    }

    let pods = pods_of(reader, &cluster.namespace, &name).await?;
    Ok(pods.iter().filter_map(terminating_pod).collect())
}

/// Returns the conflict for a pod that has not terminated.
fn terminating_pod(pod: &Pod) -> Option<ObjectConflict> {
    let status = pod.status.as_ref();
    let phase = status.and_then(|status| status.phase.as_deref());
    let has_terminated = matches!(phase, Some("Succeeded" | "Failed"));
    (!has_terminated).then(|| ObjectConflict {
        kind: "Pod".into(),
        name: pod.name_any(),
        cause: ConflictCause::Terminating,
    })
}

/// Returns whether a bootstrapped cluster still needs to create an object.
fn is_still_needed(cluster: &str, record: &RecordedState, object: &Value) -> bool {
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
    use kube::core::Status;

    use super::*;

    #[test]
    fn treats_only_inaccessible_objects_as_missing() {
        let result = |code: u16| {
            let status = Status::failure("no", "").with_code(code);
            ignore_inaccessible::<u8>(Err(kube::Error::Api(status.boxed())))
        };
        for code in [403, 404] {
            assert_eq!(result(code).unwrap(), None, "{code}");
        }
        for code in [429, 500, 503] {
            result(code).unwrap_err();
        }
        assert_eq!(ignore_inaccessible(Ok(Some(7))).unwrap(), Some(7));
    }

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
