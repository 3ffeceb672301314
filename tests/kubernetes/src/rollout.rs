//! Versions, pods and conditions during a rollout.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::kubectl::kubectl;
use crate::wait_until;

/// Returns the next minor version. `run.sh` packs members that report it.
pub fn next_version() -> Result<String> {
    let version = std::env::var("E2E_NEXT_VERSION");
    version.context("E2E_NEXT_VERSION names no version: start this case by run.sh")
}

impl Cluster {
    /// Returns the UIDs of the members' pods, by pod name.
    pub fn pods(&self) -> Result<BTreeMap<String, String>> {
        let label = format!("--selector=metastore.io/cluster={}", self.name);
        let list: Value =
            serde_json::from_str(&kubectl(&["get", "pods", &label, "--output=json"])?)?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let pods = list["items"].as_array().into_iter().flatten();
        pods.map(|pod| text(&pod["metadata"]["name"]).zip(text(&pod["metadata"]["uid"])))
            .collect::<Option<_>>()
            .context("a pod without a name")
    }

    /// Waits until a condition has a reason, and returns its message.
    pub fn wait_for_reason(&self, type_: &str, reason: &str, timeout: Duration) -> Result<String> {
        let message = wait_until(&format!("{type_}: {reason}"), timeout, || {
            let object = self.object()?;
            let mut conditions = object["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            let condition = conditions
                .find(|condition| condition["type"] == type_ && condition["reason"] == reason);
            Ok(condition.and_then(|condition| condition["message"].as_str().map(str::to_owned)))
        });
        message.with_context(|| self.description())
    }
}
