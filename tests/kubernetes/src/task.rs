//! Runs MetaStoreTasks.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::kubectl::{apply, get};
use crate::wait_until;

#[derive(Debug)]
pub struct TaskResult {
    pub succeeded: bool,
    /// Message of its condition.
    pub message: String,
}

impl Cluster {
    /// Creates a MetaStoreTask, such as `{"defragment": {}}`, and waits until it has finished.
    pub fn run_task(&self, name: &str, request: &Value, timeout: Duration) -> Result<TaskResult> {
        self.create_task(name, request)?;
        self.wait_for_task(name, timeout)
    }

    pub fn create_task(&self, name: &str, request: &Value) -> Result<()> {
        let mut spec = request.clone();
        spec["clusterName"] = json!(self.name);
        apply(&json!({
            "apiVersion": "metastore.io/v1alpha1",
            "kind": "MetaStoreTask",
            "metadata": { "name": self.task(name) },
            "spec": spec,
        }))
    }

    pub fn wait_for_task(&self, name: &str, timeout: Duration) -> Result<TaskResult> {
        let name = self.task(name);
        let condition = wait_until(&format!("the end of {name}"), timeout, || {
            let task = get(&format!("metastoretask/{name}"))?;
            let status = &task["status"];
            let has_finished = status["startedAt"].is_string() && status["finishedAt"].is_string();
            Ok(has_finished.then(|| status["conditions"][0].clone()))
        });
        let condition = condition.with_context(|| self.description())?;
        Ok(TaskResult {
            succeeded: condition["status"] == "True",
            message: condition["message"].as_str().unwrap_or_default().to_owned(),
        })
    }

    /// Returns the name of the object. It contains that of the cluster, because clusters share a namespace.
    fn task(&self, name: &str) -> String {
        format!("{}-{name}", self.name)
    }
}
