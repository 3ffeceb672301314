//! Executes the steps that change the membership of a cluster: adding a learner, changing a peer
//! URL, and removing a member.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use metastore_plan::budget::other_pods;
use metastore_plan::build::{budget_after_removal, peer_url, secure_peer_url};
use metastore_plan::names::CLUSTER_LABEL;
use metastore_plan::{MemberId, Ordinal};

use super::error::Error;
use super::objects::apply;
use super::pass::Pass;

pub(super) async fn add_learner(pass: &Pass<'_>, ordinal: Ordinal) -> Result<(), Error> {
    let observed = pass.observed();
    let url = peer_url(&observed.cluster, &observed.name_of(ordinal));
    Ok(pass.observation.members.add_learner(&url).await?)
}

/// Changes the peer URL of a member to `https`. This is a step of enabling TLS in a running
/// cluster.
pub(super) async fn update_peer_url(
    pass: &Pass<'_>,
    ordinal: Ordinal,
    member: MemberId,
) -> Result<(), Error> {
    let observed = pass.observed();
    let url = secure_peer_url(&observed.cluster, &observed.name_of(ordinal));
    Ok(pass.observation.members.update(member, &url).await?)
}

/// Removes a member. It first tightens the PodDisruptionBudget to what the remaining members need,
/// so that none of them is evicted meanwhile. If another member's pod was evicted between the
/// observation and that change, the removal may no longer be safe. The step then fails with
/// `Outdated`, and the cluster is observed again.
pub(super) async fn remove(pass: &Pass<'_>, member: MemberId) -> Result<(), Error> {
    let input = pass.outcome.plan_input(pass.observation);
    // There is no budget to apply if it would stay the same, or if the API server has just rejected
    // it. Repairs must not wait for it then.
    if let Some(budget) = budget_after_removal(input, member) {
        apply(pass.client(), &budget).await?;
    }
    if is_pod_missing(pass, member).await? {
        return Err(Error::Outdated);
    }
    Ok(pass.observation.members.remove(member).await?)
}

/// Returns whether a pod has been deleted, or has started to terminate, since the cluster was
/// observed. The pod of the `removed` member does not count, nor does one that was terminating
/// already.
async fn is_pod_missing(pass: &Pass<'_>, removed: MemberId) -> kube::Result<bool> {
    let observed = pass.observed();
    let cluster = pass.cluster();
    let pods: Api<Pod> = pass.api();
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
