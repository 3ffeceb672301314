//! Reads the pod template that all members of a cluster have run last. The operator needs it to
//! return from a failed rollout, and to create a StatefulSet or an isolation pod that is known to
//! work.
//!
//! A template is stored under its hash as a ControllerRevision, which is immutable. The cluster's
//! status names the current one (docs/decisions/0033-last-stable-template.md).

use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::{Api, Client};
use metastore_plan::rollout::restart::{RESTART_ANNOTATION, is_request};
use metastore_plan::{ClusterObject, ObservedCluster};
use serde_json::Value;

/// Returns the template that all members ran last, if it is stored.
pub(super) async fn last_stable_template(
    client: Client,
    observed: &ObservedCluster,
) -> kube::Result<Option<Value>> {
    match &observed.record.rollout.template {
        Some(template) => load_template(client, &observed.cluster, template).await,
        None => Ok(None),
    }
}

/// Returns the stored template with the hash `template`; `None` if it does not exist.
pub(super) async fn load_template(
    client: Client,
    cluster: &ClusterObject,
    template: &str,
) -> kube::Result<Option<Value>> {
    let revision = revisions(client, cluster)
        .get_opt(&revision_name(cluster, template))
        .await?;
    let data = revision.and_then(|revision| revision.data);
    Ok(data.map(|data| without_restart_request(cluster, data.0)))
}

/// Removes the request for a restart that a template had when it was stored. Otherwise that old
/// request would replace a later one in the StatefulSet, and count as a new request. The annotation
/// stays if its value comes from the cluster's spec, because it is then no request.
fn without_restart_request(cluster: &ClusterObject, mut template: Value) -> Value {
    if let Some(annotations) = template["metadata"]["annotations"].as_object_mut() {
        annotations.retain(|name, value| {
            name != RESTART_ANNOTATION || !is_request(cluster, value.as_str().unwrap_or_default())
        });
    }
    template
}

pub(super) fn revisions(client: Client, cluster: &ClusterObject) -> Api<ControllerRevision> {
    Api::namespaced(client, &cluster.namespace)
}

/// Returns the name of the ControllerRevision for a template. It cannot collide with the
/// StatefulSet's own revisions, because those have shorter hashes.
pub(super) fn revision_name(cluster: &ClusterObject, template: &str) -> String {
    format!("{}-{template}", cluster.name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::default_cluster;

    #[test]
    fn a_stored_template_requests_no_restart() {
        let template = |annotations: Value| json!({ "metadata": { "annotations": annotations } });
        let stored = template(json!({ RESTART_ANNOTATION: "monday", "team": "shop" }));
        let mut cluster = default_cluster();
        let loaded = without_restart_request(&cluster, stored.clone());
        assert_eq!(loaded, template(json!({ "team": "shop" })));
        let from_spec = &mut cluster.spec.pod.annotations;
        from_spec.insert(RESTART_ANNOTATION.into(), "monday".into());
        assert_eq!(without_restart_request(&cluster, stored.clone()), stored);
    }
}
