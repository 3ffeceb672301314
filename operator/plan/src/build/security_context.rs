//! The security contexts in the pods of members and of Jobs. They set the user as which the
//! containers run, and what the containers are not allowed to do.

use serde_json::{Value, json};

use crate::ClusterObject;

/// ID of the user and the group of pods, unless Kubernetes assigns them.
pub const USER_ID: i64 = 65532;

/// Returns the security context of a pod. OpenShift rejects a pod with fixed IDs, and adds the IDs
/// of the namespace to a pod without any, including the group that owns the files on its volumes.
pub(super) fn pod_security_context(cluster: &ClusterObject) -> Value {
    let mut context = json!({
        "runAsNonRoot": true,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    if !cluster.has_assigned_ids {
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            context[field] = json!(USER_ID);
        }
    }
    context
}

/// Returns the security context of a container.
pub(super) fn restricted_security_context() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": { "drop": ["ALL"] },
    })
}
