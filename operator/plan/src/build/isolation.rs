//! The pod in which the surviving member becomes the only member. It is a member's pod that runs once with
//! `--force-new-cluster`. No service selects it, so clients cannot write to it. A scheduling gate holds it back:
//! nothing else could keep a pod that an outdated request created from running next to the member itself.

use serde_json::{Value, json};

use super::password_port::PROXY_CONTAINER;
use super::{cluster_object, pod};
use crate::{ClusterObject, Ordinal};

pub fn isolation_pod_name(cluster: &ClusterObject) -> String {
    format!("{}-recovery", cluster.name)
}

/// Returns that pod for the member with this ordinal. `last` is the template that all members ran last; without it the
/// template follows from the spec, which may never have run.
pub fn isolation_pod(
    cluster: &ClusterObject,
    survivor: Ordinal,
    last: Option<Value>,
    revision_bump: Option<i64>,
) -> Value {
    let member = cluster.name_of(survivor);
    let mut template = last.unwrap_or_else(|| pod::template(cluster));
    let mut spec = template["spec"].take();
    spec["schedulingGates"] = json!([{ "name": "metastore.io/alone" }]);
    // The volume is known to contain a member's data.
    remove_containers(&mut spec["initContainers"], &pod::INIT_CONTAINERS);
    remove_containers(&mut spec["containers"], &[PROXY_CONTAINER]);
    // Controllers that set such conditions select the members' labels.
    spec["readinessGates"] = json!([]);
    // A patch appends containers and variables, so these are always the first.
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
    let name = isolation_pod_name(cluster);
    let mut object = cluster_object(cluster, "v1", "Pod", &name, json!({ "spec": spec }));
    object["metadata"]["labels"] = json!({ "app.kubernetes.io/name": name });
    object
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
