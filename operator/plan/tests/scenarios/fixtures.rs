//! Objects that several scenarios start from, and accessors for the objects that the plan builds.

use metastore_crd::{BackupSource, MetaStoreBackup};
use metastore_plan::backup::change_archive::ChangeArchive;
use metastore_plan::backup::{BackupPhase, ScheduledBackup};
use metastore_plan::build::desired_objects;
use metastore_plan::writes::{ObservedObjects, Write, writes};
use metastore_plan::{
    BackupJob, ClusterObject, ConflictCause, ContainerResult, DatabaseSize, ObjectConflict,
    ObservedCluster,
};
use serde_json::{Value, json};

pub(crate) const STABLE: &str = "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter";

/// Returns a conflict about an object such as `Service orders`.
pub(crate) fn conflict(object: &str, cause: ConflictCause) -> ObjectConflict {
    let (kind, name) = object.split_once(' ').unwrap();
    ObjectConflict {
        kind: kind.into(),
        name: name.into(),
        cause,
    }
}

/// Adds that the API server refuses such an object.
pub(crate) fn refuse(observed: &mut ObservedCluster, object: &str, error: &str) {
    let cause = ConflictCause::Rejected(error.into());
    observed.conflicts.push(conflict(object, cause));
}

pub(crate) fn size(total: i64, in_use: i64, quota: Option<i64>) -> DatabaseSize {
    DatabaseSize {
        total,
        in_use,
        quota,
    }
}

pub(crate) fn backup_to(destination: &Value) -> MetaStoreBackup {
    serde_json::from_value(json!({
        "metadata": { "name": "monday", "namespace": "shop", "uid": "6f1c2a3b-4d5e" },
        "spec": { "clusterName": "orders", "destination": destination },
    }))
    .unwrap()
}

pub(crate) fn backup_on_claim() -> MetaStoreBackup {
    backup_to(&json!({ "claim": { "name": "backups" } }))
}

/// Returns a condition as a status has it, whose message is its type.
pub(crate) fn stored_condition(type_: &str, status: &str) -> Value {
    json!({ "type": type_, "status": status, "reason": "X", "message": type_, "lastTransitionTime": "1970-01-01T02:00:00Z" })
}

pub(crate) fn scheduled(name: &str, started_at: i64, succeeded: Option<bool>) -> ScheduledBackup {
    ScheduledBackup {
        name: name.into(),
        started_at,
        succeeded,
        failure: None,
        progress: BackupPhase::default(),
        changes: ChangeArchive::Disabled,
        replacement: 0,
    }
}

pub(crate) fn terminate(job: &mut BackupJob, container: &str, succeeded: bool, message: &str) {
    let message = message.to_owned();
    let result = ContainerResult { succeeded, message };
    job.container_results.insert(container.into(), result);
}

pub(crate) fn source(cluster: &ClusterObject) -> &BackupSource {
    let bootstrap = cluster.spec.bootstrap.as_ref().unwrap();
    bootstrap.restore.as_ref().unwrap()
}

/// Returns the applied object of this kind and name.
pub(crate) fn applied_object(observed: &ObservedCluster, kind: &str, name: &str) -> Value {
    let mut objects = desired_objects(observed).into_iter();
    let object =
        objects.find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    object.unwrap()
}

/// Returns the names of the objects of cert-manager that a reconcile pass deletes.
pub(crate) fn deleted_certificates(
    observed: &ObservedCluster,
    objects: &ObservedObjects,
) -> Vec<String> {
    let name = |write| match write {
        Write::Delete(object) if object["kind"] == "Certificate" => {
            object["metadata"]["name"].as_str().map(str::to_owned)
        }
        _ => None,
    };
    let writes = writes(observed, objects, "");
    writes.into_iter().filter_map(name).collect()
}

pub(crate) fn strings(list: &Value) -> Vec<&str> {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item.as_str().unwrap()).collect()
}

pub(crate) fn names(list: &Value) -> Vec<&str> {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item["name"].as_str().unwrap()).collect()
}

/// Returns the arguments of the main container of a Job's pod, one per line.
pub(crate) fn arguments(job: &Value) -> String {
    strings(&job["spec"]["template"]["spec"]["containers"][0]["args"]).join("\n")
}
