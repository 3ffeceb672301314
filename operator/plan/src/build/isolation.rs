//! Builds the isolation pod, in which the survivor of a lost quorum becomes the only member of its
//! cluster. The operator creates it during a recovery (`stage/recover.rs`).
//!
//! It is a member's pod that runs once with `--force-new-cluster`. No service sends it requests, so
//! clients cannot write to it. A scheduling gate holds it back until the operator removes the gate.
//! The request that creates the pod may arrive late, when the member's usual pod runs again. Only
//! the gate keeps both pods from using the volume then.

use metastore_crd::{RESERVED_LABELS, RESERVED_PREFIX};
use serde_json::{Map, Value, json};

use super::backup_jobs::{APPARMOR_PREFIX, SERVES_CONDITION};
use super::password_port::PROXY_CONTAINER;
use super::{NAME_LABEL, cluster_object, pod, pod_template};
use crate::{ClusterObject, Ordinal};

pub fn isolation_pod_name(cluster: &ClusterObject) -> String {
    format!("{}-recovery", cluster.name)
}

/// Returns the isolation pod for the member with this ordinal. `last` is the template that all
/// members ran last. Without it the template follows from the spec, which may never have run.
/// `revision_bump` is the amount by which the member raises its revision, if the task names one.
pub fn isolation_pod(
    cluster: &ClusterObject,
    survivor: Ordinal,
    last: Option<Value>,
    revision_bump: Option<i64>,
) -> Value {
    let member = cluster.name_of(survivor);
    let mut template = last.unwrap_or_else(|| pod_template(cluster));
    let mut spec = template["spec"].take();

    spec["schedulingGates"] = json!([{ "name": "metastore.io/alone" }]);
    // The init containers are not needed, because the volume is known to contain a member's data.
    remove_containers(&mut spec["initContainers"], &pod::INIT_CONTAINERS);
    remove_containers(&mut spec["containers"], &[PROXY_CONTAINER]);
    // The pod could never pass a readiness gate: the controllers that set such conditions select
    // pods by the members' labels.
    spec["readinessGates"] = json!([]);

    // The user's patch can only append containers and variables, so the member's container and its
    // variable `POD_NAME` are always the first.
    let container = &mut spec["containers"][0];
    container["env"][0] = json!({ "name": "POD_NAME", "value": member });
    push(&mut container["args"], json!("--force-new-cluster"));
    if let Some(amount) = revision_bump {
        // Earlier versions ignore an unknown variable, but exit at an unknown flag.
        let name = "ETCD_FORCE_NEW_CLUSTER_BUMP_AMOUNT";
        push(
            &mut container["env"],
            json!({ "name": name, "value": amount.to_string() }),
        );
    }
    // The pod has no clients that need time to disconnect.
    container["lifecycle"] = json!({});

    let claim = json!({ "claimName": format!("data-{member}") });
    push(
        &mut spec["volumes"],
        json!({ "name": "data", "persistentVolumeClaim": claim }),
    );
    with_metadata(cluster, spec)
}

/// Returns the pod with the labels and annotations that the user gives the members, because
/// policies may require them. They come from the current spec, so that the user can correct them
/// during the outage. The operator's own labels are left out, because they would make the pod count
/// as a member.
fn with_metadata(cluster: &ClusterObject, mut spec: Value) -> Value {
    let metadata = &pod_template(cluster)["metadata"];
    let mut labels = user_entries(&metadata["labels"]);
    let mut annotations = user_entries(&metadata["annotations"]);
    // Kubernetes rejects an AppArmor annotation for a container that the pod does not have.
    annotations.retain(|name, _| {
        let container = name.strip_prefix(APPARMOR_PREFIX);
        container.is_none_or(|container| has_container(&spec, container))
    });
    if !labels.is_empty() {
        // A Service may select the members by these labels. It ignores a pod that is not ready.
        spec["readinessGates"] = json!([{ "conditionType": SERVES_CONDITION }]);
    }

    let name = isolation_pod_name(cluster);
    labels.insert(NAME_LABEL.into(), json!(name));
    let mut object = cluster_object(cluster, "v1", "Pod", &name, json!({ "spec": spec }));
    object["metadata"]["labels"] = json!(labels);
    if !annotations.is_empty() {
        object["metadata"]["annotations"] = json!(annotations);
    }
    object
}

/// Returns labels or annotations without those of the operator.
fn user_entries(entries: &Value) -> Map<String, Value> {
    let mut entries = entries.as_object().cloned().unwrap_or_default();
    entries.retain(|name, _| {
        !name.starts_with(RESERVED_PREFIX) && !RESERVED_LABELS.contains(&name.as_str())
    });
    entries
}

fn has_container(spec: &Value, name: &str) -> bool {
    let lists = ["initContainers", "containers"].map(|list| spec[list].as_array());
    let mut containers = lists.into_iter().flatten().flatten();
    containers.any(|container| container["name"] == name)
}

fn remove_containers(list: &mut Value, names: &[&str]) {
    if let Value::Array(containers) = list {
        containers.retain(|container| !names.iter().any(|name| container["name"] == *name));
    }
}

fn push(list: &mut Value, item: Value) {
    let Value::Array(items) = list else {
        unreachable!("a template has lists here");
    };
    items.push(item);
}
