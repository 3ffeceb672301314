//! Interprets the MetaStoreTasks of a cluster: which one is active, which will never run, and what
//! each recorded when it started. The controllers for clusters and for tasks both use this.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use metastore_crd::{MetaStoreCluster, MetaStoreTask, RestoreInPlace, TaskRecord};
use metastore_plan::task::{self, history};
use metastore_plan::{ConditionUpdate, MemberId, Task, TaskKind};

use super::cluster::created;

/// Returns the final condition of a task that is never carried out: its cluster does not exist or
/// is newer than the task, or the same task has already run. Returns `None` if the task can run.
/// `cluster` has the creation time and the task history of the cluster that the task names; it is
/// `None` if that cluster does not exist.
pub(crate) fn rejection(
    task: &MetaStoreTask,
    cluster: Option<(i64, &[TaskRecord])>,
) -> Option<ConditionUpdate> {
    let unassigned = task::unassigned_task_condition(
        &task.spec,
        created(task),
        cluster.map(|(created, _)| created),
    );
    unassigned.or_else(|| history::repeated(cluster?.1, task))
}

/// Returns the tasks that the status of a cluster records.
pub(crate) fn task_history_of(cluster: &MetaStoreCluster) -> &[TaskRecord] {
    let status = cluster.status.as_ref();
    status.map_or(&[], |status| &status.task_history)
}

/// Returns the active task: the unfinished one with the highest priority, which sorts first.
/// `tasks` has the oldest first, so the oldest of equal ones is selected.
pub(crate) fn active_task(tasks: &[MetaStoreTask]) -> Option<&MetaStoreTask> {
    let unfinished = tasks.iter().filter(|task| finished_at(task).is_none());
    unfinished.min_by_key(|unfinished| TaskKind::of(&unfinished.spec).priority())
}

/// Returns a task with what was recorded when it started: the member that it replaces, the UID of a
/// pod whose node it declares shut down (`fenced`), the revision to which it compacts, or that of
/// the survivor.
pub(crate) fn task_state(task: &MetaStoreTask) -> Task {
    let status = task.status.clone().unwrap_or_default();
    let member = status.member_id.as_deref();
    let member = member.and_then(|id| u64::from_str_radix(id, 16).ok());
    Task {
        spec: task.spec.clone(),
        created: created(task),
        started_at: status.started_at.map(|time| time.0.as_second()),
        member: member.map(MemberId::new),
        fenced: status.fenced_pod,
        revision: status.revision,
        survivor_revision: status.recovery.and_then(|recovery| recovery.revision),
    }
}

pub(crate) fn finished_at(task: &MetaStoreTask) -> Option<&Time> {
    task.status.as_ref()?.finished_at.as_ref()
}

/// Returns the active task if it requests an in-place restore.
pub(crate) fn restore_task(tasks: &[MetaStoreTask]) -> Option<(&MetaStoreTask, &RestoreInPlace)> {
    let task = active_task(tasks)?;
    Some((task, task.spec.restore.as_ref()?))
}
