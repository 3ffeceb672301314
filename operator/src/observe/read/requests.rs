//! Reads what users have requested for a cluster through separate objects that name it: its tasks
//! and its backup schedules. This is part of the observation of the cluster.

use kube::ResourceExt as _;
use metastore_crd::{MetaStoreBackupSchedule, MetaStoreTask};
use metastore_plan::{ClusterObject, RecordedState};

use super::reader::Reader;
use crate::observe::interpret::backup_schedules::{ScheduleSummary, summarize_schedules};
use crate::observe::interpret::tasks::{finished_at, rejection};

/// Returns the summary of a cluster's backup schedules.
pub(crate) async fn backups_of(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<ScheduleSummary> {
    let schedules: Vec<MetaStoreBackupSchedule> = reader.list(&cluster.namespace, "").await?;
    Ok(summarize_schedules(cluster, &schedules))
}

/// Returns all tasks of a cluster that have finished or can run, the oldest first. It leaves out
/// those that will never run, because they are older than the cluster or have run before.
pub(crate) async fn tasks_of_cluster(
    reader: &Reader,
    cluster: &ClusterObject,
    record: &RecordedState,
) -> kube::Result<Vec<MetaStoreTask>> {
    let mut tasks: Vec<MetaStoreTask> = reader.list(&cluster.namespace, "").await?;
    let target = Some((cluster.created, record.tasks.as_slice()));
    tasks.retain(|task| {
        let is_same_cluster = task.spec.cluster_name == cluster.name;
        is_same_cluster && (finished_at(task).is_some() || rejection(task, target).is_none())
    });
    tasks.sort_by_key(|task| (task.creation_timestamp(), task.name_any()));
    Ok(tasks)
}
