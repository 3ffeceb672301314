//! Failures of clusters that are not requested through the operator.

use std::slice;

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::kubectl::{NAMESPACE, find, get, kubectl, kubectl_with_input};
use crate::node::kill_container;
use crate::writer::runtime;
use crate::{SHORT_TIMEOUT, wait_until};

impl Cluster {
    /// Kills the process of a member, which cannot transfer leadership, and waits until the restarted container is
    /// ready. Needs the lab's node.
    pub fn kill_process(&self, ordinal: u32) -> Result<()> {
        let pod = format!("pod/{}", self.member(ordinal));
        let former = get(&pod)?;
        let container = |pod: &Value| pod["status"]["containerStatuses"][0]["containerID"].clone();
        let killed_id = container(&former);
        kill_container(killed_id.as_str().context("a pod without a container")?)?;
        wait_until(&format!("another process in {pod}"), SHORT_TIMEOUT, || {
            let next = get(&pod)?;
            let is_same = next["metadata"]["uid"] == former["metadata"]["uid"];
            ensure!(is_same, "another {pod} has taken its place");
            let has_restarted = container(&next) != killed_id;
            Ok((has_restarted && is_ready(&next)).then_some(()))
        })
    }

    /// Deletes a member's pod without waiting for its node, and waits until its replacement is ready. The process
    /// receives a signal, and can transfer leadership.
    pub fn kill_pod(&self, ordinal: u32) -> Result<()> {
        let pod = format!("pod/{}", self.member(ordinal));
        let former = get(&pod)?["metadata"]["uid"].clone();
        delete(slice::from_ref(&pod))?;
        wait_until(&format!("another {pod}"), SHORT_TIMEOUT, || {
            let next = find(&pod)?.filter(|pod| pod["metadata"]["uid"] != former && is_ready(pod));
            Ok(next.map(drop))
        })
    }

    /// Evicts a member's pod, as draining its node does. Returns an error if the cluster's disruption budget forbids
    /// that.
    pub fn evict(&self, ordinal: u32) -> Result<()> {
        let pod = self.member(ordinal);
        let eviction = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": { "name": pod, "namespace": NAMESPACE },
        });
        let path = format!("--raw=/api/v1/namespaces/{NAMESPACE}/pods/{pod}/eviction");
        kubectl_with_input(&["create", &path, "--filename=-"], &eviction.to_string()).map(drop)
    }

    /// Returns a member whose pod is missing, terminating or not ready; `None` if this number of members serve
    /// clients.
    pub fn find_unready_member(&self, members: u32) -> Result<Option<u32>> {
        for ordinal in 0..members {
            let pod = find(&format!("pod/{}", self.member(ordinal)))?.unwrap_or_default();
            if !is_ready(&pod) || pod["metadata"]["deletionTimestamp"].is_string() {
                return Ok(Some(ordinal));
            }
        }
        Ok(None)
    }

    /// Raises the alarm CORRUPT for the member with this ID, like a leader that has detected inconsistent data.
    pub fn raise_corrupt_alarm(&self, member: &str) -> Result<()> {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: u64::from_str_radix(member, 16)?,
            alarm: AlarmType::Corrupt.into(),
        };
        let endpoint = self.endpoint_for_large_requests()?;
        runtime()?.block_on(async {
            let mut client = MaintenanceClient::new(endpoint.connect_lazy());
            client.alarm(alarm).await?;
            Ok(())
        })
    }

    /// Deletes the volumes of members at the same time, as if their disks had failed. Their next pods have empty
    /// volumes.
    pub fn delete_volumes(&self, ordinals: &[u32]) -> Result<()> {
        let members = ordinals.iter().map(|ordinal| self.member(*ordinal));
        let (claims, pods): (Vec<_>, Vec<_>) = members
            .map(|name| (format!("pvc/data-{name}"), format!("pod/{name}")))
            .unzip();
        // One command deletes all of them: the operator would move members away from volumes whose claims are
        // terminating.
        delete(&[claims, pods].concat())
    }

    /// Deletes the volume of one member, and waits until its next pod waits with an empty volume, which it also does
    /// while no operator runs.
    pub fn delete_volume(&self, ordinal: u32) -> Result<()> {
        self.delete_volumes(&[ordinal])?;
        self.wait_for_empty_volume(ordinal)
    }

    pub fn wait_for_empty_volume(&self, ordinal: u32) -> Result<()> {
        let member = self.member(ordinal);
        wait_until(
            &format!("{member} on a blank volume"),
            SHORT_TIMEOUT,
            || Ok(self.waits_on_empty_volume(ordinal)?.then_some(())),
        )
    }

    /// Returns whether a member's pod has an empty volume and waits for its assignment, so that the member has not
    /// started.
    pub fn waits_on_empty_volume(&self, ordinal: u32) -> Result<bool> {
        let pod = find(&format!("pod/{}", self.member(ordinal)))?.unwrap_or_default();
        let message = &state(&pod, "volume")["terminated"]["message"];
        let is_blank = message
            .as_str()
            .is_some_and(|message| message.starts_with("blank "));
        Ok(is_blank && state(&pod, "identity")["running"].is_object())
    }

    /// Returns whether a member's pod waits before the member starts, regardless of the content of its volume.
    pub fn waits_before_start(&self, ordinal: u32) -> Result<bool> {
        let pod = find(&format!("pod/{}", self.member(ordinal)))?.unwrap_or_default();
        Ok(state(&pod, "identity")["running"].is_object())
    }
}

/// Deletes objects without waiting for the node of a pod.
fn delete(objects: &[String]) -> Result<()> {
    let objects: Vec<_> = objects.iter().map(String::as_str).collect();
    let delete = ["delete", "--force", "--grace-period=0", "--wait=false"];
    kubectl(&[&delete[..], &objects].concat()).map(drop)
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// Returns the state of an init container.
fn state<'a>(pod: &'a Value, container: &str) -> &'a Value {
    let containers = pod["status"]["initContainerStatuses"].as_array();
    let mut containers = containers.into_iter().flatten();
    containers
        .find(|status| status["name"] == container)
        .map_or(&Value::Null, |status| &status["state"])
}
