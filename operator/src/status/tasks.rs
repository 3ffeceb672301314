//! Records the tasks of a cluster in its task history, and writes the status of the active task:
//! the one that runs now or next. A reconcile pass does both before it executes its step.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use metastore_crd::{ConditionType, MetaStoreCluster, MetaStoreTask, RecoveryStatus, TaskStatus};
use metastore_plan::task::{history, recover_quorum};
use metastore_plan::{ConditionUpdate, Ordinal, Reason, task};

use crate::apply::write_status;
use crate::conditions::task_conditions;
use crate::observe::{Observation, active_task, task_history_of, task_state};

/// Records in the cluster's status which tasks have run, and the one that is about to. Returns the
/// cluster with the stored status.
pub(crate) async fn record_tasks(
    client: Client,
    object: MetaStoreCluster,
    tasks: &[MetaStoreTask],
) -> kube::Result<MetaStoreCluster> {
    let next = active_task(tasks);
    let now = Time(Timestamp::now());
    let history = history::updated(task_history_of(&object), tasks, next, &now);
    if history == task_history_of(&object) {
        return Ok(object);
    }
    let mut object = object;
    object.status.get_or_insert_default().task_history = history;
    write_status(client, &object).await
}

/// Updates the status of the active task. `object` is the cluster with the history that
/// [`record_tasks`] has stored.
pub(crate) async fn update_task_status(
    client: Client,
    object: &MetaStoreCluster,
    observation: &Observation,
) -> kube::Result<()> {
    let Some(task) = active_task(&observation.tasks) else {
        return Ok(());
    };
    let now = Time(Timestamp::now());
    let status = if history::is_recorded(task_history_of(object), task) {
        status(object, observation, task, &now)
    } else {
        unrecorded(task, &now)
    };
    if task.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let mut task = task.clone();
    task.status = Some(status);
    write_status(client, &task).await.map(drop)
}

/// Returns the status of a task that cannot start because it is missing in the task history. That
/// happens if the CRD of MetaStoreCluster is older than the operator: the API server drops fields
/// that the CRD does not have.
pub(crate) fn unrecorded(task: &MetaStoreTask, now: &Time) -> TaskStatus {
    let mut status = task.status.clone().unwrap_or_default();
    let condition = ConditionUpdate {
        condition: ConditionType::Succeeded,
        status: None,
        reason: Reason::Requested,
        message: "waiting: the status of the cluster cannot record the task, because the custom resource definitions are older than \
                  the operator; apply those of its version"
            .into(),
    };
    let generation = task.metadata.generation.unwrap_or_default();
    status.observed_generation = Some(generation);
    status.conditions = task_conditions(&status.conditions, condition, generation, now);
    status
}

/// Returns the new status of the active task. The first status of a task records its start time and
/// its target, such as the member to replace.
fn status(
    object: &MetaStoreCluster,
    observation: &Observation,
    task: &MetaStoreTask,
    now: &Time,
) -> TaskStatus {
    let before = task.status.clone().unwrap_or_default();
    let started = task::start_task(&observation.observed, &task_state(task));
    let condition = task::task_condition(&observation.observed, &started);
    // The condition is `Succeeded`, which is unknown until the task has finished. A recovery that
    // has failed or is refused gets no report about its survivor.
    let is_finished = condition.status.is_some();
    let is_rejected = condition.status == Some(false);
    let survivor = if is_rejected {
        None
    } else {
        task.spec.recover_quorum.as_ref()
    };

    let generation = task.metadata.generation.unwrap_or_default();
    TaskStatus {
        observed_generation: Some(generation),
        started_at: before.started_at.or_else(|| Some(now.clone())),
        finished_at: is_finished.then(|| now.clone()),
        member_id: started.member.map(|id| format!("{id:016x}")),
        // This is the UID of the pod whose node the task declares shut down.
        fenced_pod: started.fenced,
        revision: started.revision,
        // This is computed only once, at the start, because later values would include the recovery
        // itself.
        recovery: before
            .recovery
            .or_else(|| survivor.map(|spec| recovery_status(object, observation, spec.survivor))),
        conditions: task_conditions(&before.conditions, condition, generation, now),
    }
}

/// Returns which data the survivor of a recovery has, and which it may lack.
fn recovery_status(
    object: &MetaStoreCluster,
    observation: &Observation,
    survivor: Ordinal,
) -> RecoveryStatus {
    let member_status = observation.statuses.get(&survivor);
    let revision =
        member_status.and_then(|member_status| Some(member_status.header.as_ref()?.revision));
    let status = object.status.as_ref();
    let conditions = status.map(|status| status.conditions.as_slice());
    let conditions = conditions.unwrap_or_default();
    recover_quorum::recovery_status(&observation.observed, survivor, revision, conditions)
}
