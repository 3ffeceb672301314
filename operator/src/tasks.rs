//! The controller for MetaStoreTasks, the one-time operations that users request. A cluster runs
//! one task at a time, by priority and age.
//!
//! It is the controller for clusters that executes tasks. This one only finishes the tasks that
//! will never run, such as those without a matching cluster, and deletes expired tasks, which may
//! outlive their cluster.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{MetaStoreCluster, MetaStoreTask};
use metastore_plan::ConditionUpdate;
use metastore_plan::task::history;

use crate::apply::{ignore_not_found, precondition_uid, write_status};
use crate::arguments::Arguments;
use crate::conditions::task_conditions;
use crate::namespace_lease::NamespaceLeases;
use crate::observe::{created, finished_at, rejection, task_history_of};
use crate::runtime::{drive_controller, new_controller};

/// Interval of reconcile passes for an unfinished task. They are needed because the deletion of its
/// cluster triggers none.
const REQUEUE_INTERVAL: Duration = Duration::from_secs(60);
/// Pause before an expired task is checked again, if its cluster has not recorded its end yet.
const RECORD_PERIOD: Duration = Duration::from_secs(5);

pub(crate) async fn run_controller(
    client: Client,
    arguments: &Arguments,
    leases: &Arc<NamespaceLeases>,
) {
    let tasks = new_controller::<MetaStoreTask>(&client, arguments);
    let controller = tasks.run(leases.guard(reconcile), error_policy, Arc::new(client));
    drive_controller(controller, "reconciling a task again").await;
}

fn error_policy(task: Arc<MetaStoreTask>, error: &kube::Error, _: Arc<Client>) -> Action {
    tracing::warn!(task = task.name_any(), %error, "failed to reconcile a task");
    Action::requeue(Duration::from_secs(10))
}

async fn reconcile(task: Arc<MetaStoreTask>, client: Arc<Client>) -> kube::Result<Action> {
    let namespace = task.namespace().unwrap_or_default();
    let name = task.name_any();
    let tasks: Api<MetaStoreTask> = Api::namespaced(Client::clone(&client), &namespace);
    let now = Time(Timestamp::now());
    let remaining = seconds_until_deletion(&task, &now);
    if let Some(seconds) = remaining.filter(|seconds| *seconds > 0) {
        return Ok(Action::requeue(Duration::from_secs(seconds)));
    }

    // The cluster is read from the API server. A cache could still lack a cluster that was created
    // together with the task, which would then be rejected.
    let clusters: Api<MetaStoreCluster> = Api::namespaced(Client::clone(&client), &namespace);
    let cluster = clusters.get_opt(&task.spec.cluster_name).await?;
    let cluster = cluster
        .as_ref()
        .map(|cluster| (created(cluster), task_history_of(cluster)));

    // The task has finished and expired. It is deleted only after the task history has recorded its
    // end, so that the same manifest does not run again.
    if remaining.is_some() {
        if cluster.is_some_and(|(_, history)| !history::can_delete(history, &task)) {
            return Ok(Action::requeue(RECORD_PERIOD));
        }
        let uid = task.uid().unwrap_or_default();
        ignore_not_found(tasks.delete(&name, &precondition_uid(&uid)).await)?;
        return Ok(Action::await_change());
    }

    // An unfinished task is rejected if its cluster is missing or newer than the task, or if it has
    // run before.
    if let Some(condition) = rejection(&task, cluster) {
        let finished = finished_task(&task, condition, &now);
        write_status(Client::clone(&client), &finished).await?;
    }
    Ok(Action::requeue(REQUEUE_INTERVAL))
}

/// Returns the seconds until a finished task is deleted; `None` for an unfinished one.
fn seconds_until_deletion(task: &MetaStoreTask, now: &Time) -> Option<u64> {
    let finished = finished_at(task)?.0.as_second();
    let expiry = finished.saturating_add(task.spec.ttl_seconds_after_finished);
    Some(u64::try_from(expiry - now.0.as_second()).unwrap_or(0))
}

fn finished_task(task: &MetaStoreTask, condition: ConditionUpdate, now: &Time) -> MetaStoreTask {
    let mut task = task.clone();
    let generation = task.metadata.generation.unwrap_or_default();
    let status = task.status.get_or_insert_default();
    status.observed_generation = Some(generation);
    status.conditions = task_conditions(&status.conditions, condition, generation, now);
    status.finished_at = Some(now.clone());
    task
}

#[cfg(test)]
mod tests;
