//! Looks for objects of other owners with names that a cluster needs, as part of its observation.
//! The operator records these conflicts and continues to manage the members;
//! `metastore_plan::object_conflict` decides what follows.

use futures::future::join_all;
use metastore_crd::MetaStoreCluster;
use metastore_plan::build::backup_jobs::restore_name;
use metastore_plan::build::{expected_objects, object_meta, ownership_conflict};
use metastore_plan::{ClusterObject, ConflictCause, ObjectConflict};
use serde_json::json;

use super::jobs::pods_of;
use super::reader::{Reader, ignore_inaccessible};
use crate::observe::interpret::cluster::recorded_state;
use crate::observe::interpret::conflicts::{identity, is_still_needed, terminating_pod};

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
    // If a Job of this name exists, its pods are not left over. The exception is a Job that a
    // deleted cluster of the same name owns, and that Kubernetes will therefore delete
    // (`Terminating`).
    if existing.is_some_and(|existing| {
        ownership_conflict(&job, &existing) != Some(ConflictCause::Terminating)
    }) {
        return Ok(Vec::new());
    }

    let pods = pods_of(reader, &cluster.namespace, &name).await?;
    Ok(pods.iter().filter_map(terminating_pod).collect())
}
