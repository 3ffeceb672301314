//! Observes the password port: an additional client port for clients that authenticate with a
//! password instead of a certificate. Only authentication protects that port. So the pods get it
//! only after authentication is enabled, and authentication is disabled only after it is gone. The
//! controller for clusters checks the former here, and the controller for users and roles the
//! latter.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use metastore_plan::build::PASSWORD_PORT_LABEL;
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{ClusterObject, Ordinal};

use super::reader::Reader;
use crate::members::MemberClient;

/// Returns whether the pods may have the password port, because authentication is enabled. It is
/// false for a cluster that does not request the port. `members` is `None` without a quorum.
///
/// The members are asked only until their pods have the port. After that the answer is always true,
/// so that the port is not removed merely because they do not respond.
pub(crate) async fn has_enabled_auth(
    cluster: &ClusterObject,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
    members: Option<&MemberClient>,
) -> bool {
    if !cluster.spec.tls.client.password_port {
        return false;
    }
    match members {
        _ if has_port(set, pods.values()) => true,
        Some(members) => members.auth().await.is_ok_and(|(_, auth)| auth.enabled),
        None => false,
    }
}

/// Returns whether a pod has the port, or would have it after a restart.
pub(crate) async fn is_password_port_open(
    reader: &Reader,
    cluster: &ClusterObject,
) -> kube::Result<bool> {
    let reader = reader.without_caches();
    let namespace = &cluster.namespace;
    let set = reader.get::<StatefulSet>(namespace, &cluster.name).await?;
    let label = format!("{CLUSTER_LABEL}={}", cluster.name);
    let pods = reader.list::<Pod>(namespace, &label).await?;
    Ok(has_port(set.as_ref(), pods.iter()))
}

fn has_port<'a>(set: Option<&'a StatefulSet>, pods: impl Iterator<Item = &'a Pod>) -> bool {
    let template = set.and_then(|set| set.spec.as_ref()?.template.metadata.as_ref());
    let metadata = template.into_iter().chain(pods.map(|pod| &pod.metadata));
    let mut labels = metadata.filter_map(|metadata| metadata.labels.as_ref());
    labels.any(|labels| labels.contains_key(PASSWORD_PORT_LABEL))
}
