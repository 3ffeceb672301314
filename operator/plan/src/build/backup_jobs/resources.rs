//! The CPU and memory resources of the containers of the operator's Jobs.
//!
//! The containers have the members' limits, but request little, because a node that has room for
//! one member rarely has room for a second one. If the namespace does not admit such a pod, the
//! operator creates the Job with exactly the members' resources, which the namespace does admit.

use serde_json::{Value, json};

use crate::ClusterObject;
use crate::build::pod_template;
use crate::names::MEMBER_CONTAINER;
use crate::volumes::parse_quantity;

/// Lowest memory limit of a Job's container. Members with little data can have a lower limit.
const MIN_MEMORY_LIMIT: &str = "512Mi";
/// Part of the API server's response if a ResourceQuota has no room for a pod. The API server
/// checks the quota after everything else.
const QUOTA_EXCEEDED: &str = "exceeded quota";

/// Returns the resources of a container with small requests.
pub(super) fn small_resources(cluster: &ClusterObject) -> Value {
    let mut resources = json!({ "requests": { "cpu": "100m", "memory": "128Mi" } });
    let limits = &member_resources(cluster)["limits"];
    if let Some(limit) = limits.get("cpu") {
        resources["limits"]["cpu"] = limit.clone();
    }
    if let Some(limit) = limits.get("memory") {
        let bytes = limit.as_str().and_then(parse_quantity);
        let is_too_low = bytes.is_some() && bytes < parse_quantity(MIN_MEMORY_LIMIT);
        resources["limits"]["memory"] = if is_too_low {
            json!(MIN_MEMORY_LIMIT)
        } else {
            limit.clone()
        };
    }
    resources
}

/// Returns the resources of the member's container, which `pod.template` may have changed.
fn member_resources(cluster: &ClusterObject) -> Value {
    let template = pod_template(cluster);
    let mut containers = template["spec"]["containers"]
        .as_array()
        .into_iter()
        .flatten();
    let member = containers.find(|container| container["name"] == MEMBER_CONTAINER);
    let resources = member.and_then(|member| member.get("resources"));
    resources.cloned().unwrap_or_else(|| json!({}))
}

/// Returns the same Job with the members' resources in all containers.
pub fn with_member_resources(cluster: &ClusterObject, job: &Value) -> Value {
    let mut job = job.clone();
    let resources = member_resources(cluster);
    for list in ["initContainers", "containers"] {
        let containers = job["spec"]["template"]["spec"][list].as_array_mut();
        for container in containers.into_iter().flatten() {
            container["resources"] = resources.clone();
        }
    }
    job
}

/// Returns whether a Job gets the members' resources. `small` is the reason for which the API
/// server refuses the Job's pod with small requests. `members` is the reason for which it refuses
/// the pod with the members' resources; `None` if it accepts that pod.
pub fn needs_member_resources(small: &str, members: Option<&str>) -> bool {
    // The members' resources are used if the API server accepts them, or refuses them for another
    // reason than the small requests. The exception is a small pod that lacks only room in a quota:
    // it has passed all other checks, and gets the room before a larger one would.
    members.is_none_or(|members| members != small && !small.contains(QUOTA_EXCEEDED))
}
