//! Tasks in an API server that has one cluster and one task.

use axum::http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use metastore_crd::ConditionType;
use metastore_plan::task;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::status::{record_tasks, unrecorded};
use crate::testing::{at, condition, fake_api, from_json, ok, orders, resource};

fn task(uid: &str, status: &Value) -> MetaStoreTask {
    let task = json!({
        "metadata": { "uid": uid, "creationTimestamp": "2026-12-01T03:00:00Z" },
        "spec": { "clusterName": "orders", "defragment": {}, "ttlSecondsAfterFinished": 60 },
        "status": status,
    });
    resource("orders-defragment", task)
}

fn finished(uid: &str) -> MetaStoreTask {
    let time = "2026-12-01T03:01:00Z";
    let succeeded = condition("Succeeded", "True", "AsWanted");
    let status = json!({ "startedAt": time, "finishedAt": time, "conditions": [succeeded] });
    task(uid, &status)
}

/// What an API server stores: the cluster, and the task unless it was deleted.
#[derive(Clone)]
struct Stored(Arc<Mutex<(Value, Option<Value>)>>);

impl Stored {
    fn new(task: &MetaStoreTask) -> Self {
        let cluster =
            orders(json!({ "metadata": { "creationTimestamp": "2026-12-01T02:00:00Z" } }));
        Self(Arc::new(Mutex::new((json!(cluster), Some(json!(task))))))
    }

    /// A client of this API server. `drops` names a field of the status that its definitions do not have.
    fn client(&self, drops: Option<&'static str>) -> Client {
        let stored = self.clone();
        fake_api(move |method, uri, mut body| {
            let (cluster, task) = &mut *stored.0.lock();
            if let (Some(field), Some(status)) = (drops, body["status"].as_object_mut()) {
                status.remove(field);
            }
            match (method, uri.path().contains("/metastoretasks/")) {
                (Method::PUT, true) => ok(task.insert(body)),
                (Method::DELETE, true) => ok(&task.take().unwrap_or_default()),
                (_, true) => ok(&json!(task)),
                (Method::PUT, false) => {
                    *cluster = body;
                    ok(cluster)
                }
                (_, false) => ok(cluster),
            }
        })
    }

    fn cluster(&self) -> MetaStoreCluster {
        from_json(self.0.lock().0.clone())
    }

    fn task(&self) -> Option<MetaStoreTask> {
        self.0.lock().1.clone().map(from_json)
    }

    async fn reconcile(&self) {
        let task = self.task().unwrap();
        let client = Arc::new(self.client(None));
        super::reconcile(Arc::new(task), client).await.unwrap();
    }
}

#[test]
fn deletes_finished_tasks_after_their_ttl() {
    let unfinished = task("1", &Value::Null);
    assert_eq!(seconds_until_deletion(&unfinished, &at(100)), None);
    let condition = task::unassigned_task_condition(&unfinished.spec, 0, None).unwrap();
    let finished = finished_task(&unfinished, condition, &at(100));
    let text = |condition: &Condition| format!("{}={}", condition.type_, condition.status);
    let conditions = &finished.status.as_ref().unwrap().conditions;
    let conditions: Vec<_> = conditions.iter().map(text).collect();
    assert_eq!(
        conditions,
        ["Succeeded=False", "Ready=False", "Stalled=True"]
    );
    assert_eq!(seconds_until_deletion(&finished, &at(110)), Some(50));
    assert_eq!(seconds_until_deletion(&finished, &at(160)), Some(0));
    assert_eq!(seconds_until_deletion(&finished, &at(500)), Some(0));
}

#[tokio::test]
async fn deletes_recorded_tasks_and_does_not_repeat_them() {
    let stored = Stored::new(&finished("1"));
    stored.reconcile().await;
    assert!(stored.task().is_some(), "the task is not recorded yet");
    let (tasks, client) = ([finished("1")], stored.client(None));
    record_tasks(client, stored.cluster(), &tasks)
        .await
        .unwrap();
    stored.reconcile().await;
    assert_eq!(stored.task(), None);

    // A GitOps tool applies its manifest again.
    stored.0.lock().1 = Some(json!(task("2", &Value::Null)));
    stored.reconcile().await;
    let status = stored.task().unwrap().status.unwrap();
    assert!(status.finished_at.is_some() && status.started_at.is_none());
    assert_eq!(status.conditions[0].reason, "AlreadyRun");
    // Otherwise the tool would report a failure from now on.
    assert_eq!(
        ConditionType::Ready.is_true_in(&status.conditions),
        Some(true)
    );
}

#[tokio::test]
async fn does_not_start_tasks_that_cannot_be_recorded() {
    let unfinished = task("1", &Value::Null);
    let stored = Stored::new(&unfinished);
    let can_start = async |drops| {
        let tasks = std::slice::from_ref(&unfinished);
        let cluster = record_tasks(stored.client(drops), stored.cluster(), tasks).await;
        history::is_recorded(task_history_of(&cluster.unwrap()), &unfinished)
    };
    assert!(!can_start(Some("taskHistory")).await);
    assert!(can_start(None).await);
    let condition = &unrecorded(&unfinished, &at(0)).conditions[0];
    assert_eq!(condition.status, "Unknown");
    assert!(
        condition.message.contains("definitions"),
        "{}",
        condition.message
    );
}
