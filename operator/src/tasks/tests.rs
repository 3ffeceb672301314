//! Tasks in an API server that has one cluster and one task.

use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use parking_lot::Mutex;
use serde_json::{Value, json};

use metastore_crd::ConditionType;
use metastore_plan::task;

use super::*;
use crate::status::{record_tasks, unrecorded};

fn at(second: i64) -> Time {
    Time(Timestamp::from_second(second).unwrap())
}

fn task(uid: &str, status: &Value) -> MetaStoreTask {
    let task = json!({
        "apiVersion": "metastore.io/v1alpha1",
        "kind": "MetaStoreTask",
        "metadata": {
            "name": "orders-defragment",
            "namespace": "shop",
            "uid": uid,
            "creationTimestamp": "2026-12-01T03:00:00Z",
        },
        "spec": { "clusterName": "orders", "defragment": {}, "ttlSecondsAfterFinished": 60 },
        "status": status,
    });
    serde_json::from_value(task).unwrap()
}

fn finished(uid: &str) -> MetaStoreTask {
    let time = "2026-12-01T03:01:00Z";
    let succeeded = json!({
        "type": "Succeeded",
        "status": "True",
        "reason": "AsWanted",
        "message": "",
        "lastTransitionTime": time,
    });
    task(
        uid,
        &json!({ "startedAt": time, "finishedAt": time, "conditions": [succeeded] }),
    )
}

/// What an API server stores: the cluster, and the task unless it was deleted.
#[derive(Clone)]
struct Stored(Arc<Mutex<(Value, Option<Value>)>>);

impl Stored {
    fn new(task: &MetaStoreTask) -> Self {
        let cluster = json!({
            "apiVersion": "metastore.io/v1alpha1",
            "kind": "MetaStoreCluster",
            "metadata": {
                "name": "orders",
                "namespace": "shop",
                "uid": "6f1c",
                "creationTimestamp": "2026-12-01T02:00:00Z",
            },
            "spec": { "version": "1.0.0" },
        });
        Self(Arc::new(Mutex::new((cluster, Some(json!(task))))))
    }

    /// A client of this API server. `drops` names a field of the status that its definitions do not have.
    fn client(&self, drops: Option<&'static str>) -> Client {
        let stored = self.clone();
        let serve = move |request: Request| {
            let stored = stored.clone();
            async move {
                let is_task = request.uri().path().contains("/metastoretasks/");
                let method = request.method().clone();
                let body = to_bytes(request.into_body(), usize::MAX).await.unwrap();
                let mut stored = stored.0.lock();
                if method == Method::PUT {
                    let mut object: Value = serde_json::from_slice(&body).unwrap();
                    if let (Some(field), Some(status)) = (drops, object["status"].as_object_mut()) {
                        status.remove(field);
                    }
                    if is_task {
                        stored.1 = Some(object)
                    } else {
                        stored.0 = object
                    }
                }
                let object = if is_task {
                    stored.1.clone().unwrap_or_default()
                } else {
                    stored.0.clone()
                };
                if method == Method::DELETE {
                    stored.1 = None;
                }
                (StatusCode::OK, object.to_string())
            }
        };
        Client::new(Router::new().fallback(serve), "shop")
    }

    fn cluster(&self) -> MetaStoreCluster {
        serde_json::from_value(self.0.lock().0.clone()).unwrap()
    }

    fn task(&self) -> Option<MetaStoreTask> {
        let task = self.0.lock().1.clone();
        task.map(|task| serde_json::from_value(task).unwrap())
    }

    /// One reconcile pass over the task.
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
        history::is_recorded(history_of(&cluster.unwrap()), &unfinished)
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
