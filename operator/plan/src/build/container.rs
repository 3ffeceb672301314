//! The settings that the containers in the pods of a cluster share: the image, the resources, the
//! form of a port, and the delay before a container stops. The member's container, its init
//! containers, the proxy for passwords and the Jobs are built from them.

use serde_json::{Value, json};

use crate::ClusterObject;

/// Seconds for which a member continues to serve after its pod's deletion was requested. Meanwhile
/// all nodes stop routing clients to it, and the operator transfers its leadership. Only then does
/// it receive SIGTERM.
const PRE_STOP_DELAY_SECONDS: u32 = 5;

/// Returns the members' image. The version in the spec is its tag, unless the image has a tag or a
/// digest already.
pub(super) fn image(cluster: &ClusterObject) -> String {
    let image = cluster
        .spec
        .image
        .as_deref()
        .unwrap_or(&cluster.default_image);
    let name = image.rsplit('/').next().unwrap_or(image);
    if name.contains([':', '@']) {
        image.to_owned()
    } else {
        format!("{image}:{}", cluster.spec.version)
    }
}

pub(super) fn resources(cluster: &ClusterObject) -> Value {
    json!(cluster.spec.resources.clone().unwrap_or_default())
}

pub(super) fn port(name: &str, port: u16) -> Value {
    json!({ "name": name, "containerPort": port, "protocol": "TCP" })
}

pub(super) fn pre_stop_delay() -> Value {
    json!({ "preStop": { "sleep": { "seconds": PRE_STOP_DELAY_SECONDS } } })
}
