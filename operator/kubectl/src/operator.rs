//! Warns the user of a subcommand if no operator seems to run. The status of a cluster is then
//! outdated, and no request is executed.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::ListParams;
use metastore_crd::MetaStoreCluster;

use crate::kubernetes::KubeClient;

const OPERATOR_LABEL: &str = "app.kubernetes.io/name=metastore-operator";

/// Prints a warning if no pod of an operator is running and ready. It prints nothing if the pods of
/// all namespaces cannot be listed. Most users lack that permission, and get only the warning of
/// [`warn_if_unobserved`].
pub(crate) async fn warn_if_not_running(kubernetes: &KubeClient) {
    let parameters = ListParams::default()
        .labels(OPERATOR_LABEL)
        .fields("status.phase=Running");
    let Ok(pods) = kubernetes.all_namespaces::<Pod>().list(&parameters).await else {
        return;
    };
    if !pods.iter().any(is_ready) {
        eprintln!(
            "warning: no operator is running: the status may be outdated, and requests wait until one starts"
        );
    }
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| &status.conditions);
    let mut conditions = conditions.flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Prints a warning if the status does not describe the current spec.
pub(crate) fn warn_if_unobserved(cluster: &MetaStoreCluster) {
    let observed = cluster
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    if observed != cluster.metadata.generation {
        eprintln!(
            "warning: no operator has observed the current spec of {} yet: is one running, and does it manage this namespace?",
            cluster.name_any()
        );
    }
}
