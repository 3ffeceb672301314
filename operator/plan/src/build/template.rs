//! The finished template of the members' pods: the operator's own template (`pod.rs`) with the
//! user's patch (`pod_patch.rs`). The StatefulSet, the Jobs and the isolation pod of a recovery all
//! start from it.
//!
//! Any difference in the result restarts the members of a cluster, because the operator compares
//! the hash of the template.

use serde_json::{Value, json};

use super::pod::{INITIAL_CLUSTER_STATE_ANNOTATION, TEMPLATE_ANNOTATION, base_template};
use super::pod_patch::patched;
use crate::ClusterObject;
use crate::hash::hash_of;

/// Returns the template with the user's patch from `pod.template`. An invalid patch is left out. In
/// that case no step applies the template (see [`super::patch_error`]).
pub fn pod_template(cluster: &ClusterObject) -> Value {
    let base = base_template(cluster);
    let patch = cluster.spec.pod.template.as_ref();
    let patched = patch.and_then(|patch| patched(cluster, &base, patch).ok());
    patched.unwrap_or(base)
}

/// Returns the hash of the pod template for a cluster's spec, 16 hexadecimal digits. A changed hash
/// restarts the members.
pub fn template_hash(cluster: &ClusterObject) -> String {
    hash_of(&pod_template(cluster))
}

/// Returns the template with its hash as an annotation.
pub(super) fn template_with_hash(cluster: &ClusterObject) -> Value {
    let mut template = pod_template(cluster);
    let annotations = &mut template["metadata"]["annotations"];
    annotations[TEMPLATE_ANNOTATION] = json!(template_hash(cluster));
    // When the operator assigns an empty volume, it also sets this annotation and the initial
    // cluster on the pod. But the kubelet may start the member's container with the annotations
    // from before. With this default such a member finds no cluster to join and exits instead of
    // bootstrapping a new cluster, and the restarted container reads the new annotations.
    annotations[INITIAL_CLUSTER_STATE_ANNOTATION] = json!("existing");
    template
}
