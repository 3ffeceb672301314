//! Changes of the cluster's membership.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use metastore_plan::build::{budget_after_removal, peer_url, secure_peer_url};
use metastore_plan::members::budget::other_pods;
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{ObservedCluster, Ordinal};

use super::Error;
use super::objects::apply;
use crate::observe::Observation;

/// Adds the member of an ordinal as a learner.
pub(super) async fn add_learner(observation: &Observation, ordinal: Ordinal) -> Result<(), Error> {
    let observed = &observation.observed;
    let url = peer_url(&observed.cluster, &observed.name_of(ordinal));
    Ok(observation.members.add_learner(&url).await?)
}

/// Changes the peer URL of a member to `https`.
pub(super) async fn update_peer_url(
    observation: &Observation,
    ordinal: Ordinal,
    member: u64,
) -> Result<(), Error> {
    let observed = &observation.observed;
    let url = secure_peer_url(&observed.cluster, &observed.name_of(ordinal));
    Ok(observation.members.update(member, &url).await?)
}

/// Removes a member. First tightens the disruption budget to what the remaining members need, so that none of them is evicted meanwhile.
/// If a pod was evicted between the observation and that change, the step fails and the cluster is observed again.
pub(super) async fn remove(
    client: Client,
    observation: &Observation,
    member: u64,
) -> Result<(), Error> {
    if let Some(budget) = budget_after_removal(&observation.observed, member) {
        apply(client.clone(), &budget).await?;
    }
    if is_pod_missing(client, &observation.observed, member).await? {
        return Err(Error::Outdated);
    }
    Ok(observation.members.remove(member).await?)
}

/// Returns whether a pod has been deleted, or is terminating, since the cluster was observed. The pod of the `removed`
/// member does not count.
async fn is_pod_missing(
    client: Client,
    observed: &ObservedCluster,
    removed: u64,
) -> kube::Result<bool> {
    let cluster = &observed.cluster;
    let pods: Api<Pod> = Api::namespaced(client, &cluster.namespace);
    let parameters = ListParams::default().labels(&format!("{CLUSTER_LABEL}={}", cluster.name));
    let existing = pods.list_metadata(&parameters).await?;
    let remaining = existing
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let remaining: BTreeSet<_> = remaining
        .filter_map(|pod| pod.metadata.uid.clone())
        .collect();
    Ok(other_pods(observed, removed).any(|uid| !remaining.contains(uid)))
}
