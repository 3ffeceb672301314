//! Observes the nodes, and to which of them the members' volumes are bound.

mod cache;
mod scheduling;

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodSpec};
use kube::ResourceExt as _;
use metastore_plan::{Nodes, ObservedCluster, RestoreProgress, build};

use super::cluster::ordinal;
use super::reader::Reader;
pub(crate) use cache::NodeCache;
pub(super) use cache::NodeWatch;
use scheduling::{NodeFacts, NodeLabel, needs_even_zones, needs_own_node};

/// Annotation of a claim with the node for which its volume was created.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

type NodesByName = BTreeMap<String, Arc<NodeFacts>>;

/// Adds the nodes to an observation, if the operator can read them.
pub(super) async fn observe_nodes(
    reader: &Reader,
    observed: &mut ObservedCluster,
    set: Option<&StatefulSet>,
    claims: &[PersistentVolumeClaim],
) {
    let Some(watch) = reader.node_watch() else {
        return;
    };
    // Subscribes before it reads, so that no change is missed.
    let used = observed.pods.values().filter_map(|pod| pod.node.as_deref());
    watch.subscribe(&observed.cluster, used);
    let Some(mut nodes) = watch.cache.nodes() else {
        return;
    };
    let prefix = format!("data-{}", observed.cluster.name);
    let local = claims.iter().filter_map(|claim| {
        let label = watch
            .cache
            .label_of_volume(claim.spec.as_ref()?.volume_name.as_ref()?)?;
        Some((ordinal(&claim.name_any(), &prefix)?, (claim, label)))
    });
    let local: BTreeMap<_, _> = local.collect();
    let pod = pod_spec(observed, set);
    if !reader.uses_caches() {
        let of_pods = observed
            .pods
            .values()
            .filter_map(|pod| Some((pod.node.clone()?, None)));
        let of_volumes = local
            .values()
            .map(|(claim, label)| (node_of_volume(&nodes, claim, label), Some(label)));
        let used: BTreeMap<_, _> = of_pods.chain(of_volumes).collect();
        if let Err(error) = confirm_failures(reader, &mut nodes, used, &pod).await {
            tracing::warn!(%error, "failed to read a node; no member leaves its node in this pass");
            return;
        }
    }
    for (ordinal, state) in &mut observed.claims {
        state.node = local
            .get(ordinal)
            .map(|(claim, label)| node_of_volume(&nodes, claim, label));
    }
    for state in observed.pods.values_mut() {
        // The pod itself shows this only if it was ready before.
        let node = state.node.as_ref().and_then(|name| nodes.get(name));
        state.is_node_down = node.map_or(state.is_node_down, |node| node.not_ready_since.is_some());
    }
    observed.nodes = Some(Nodes {
        of_backup: node_of_backup(reader, observed, &nodes).await,
        by_name: nodes
            .into_iter()
            .map(|(name, node)| (name, node.state_for(&pod)))
            .collect(),
        needs_own_node: needs_own_node(&pod),
        needs_even_zones: needs_even_zones(&pod),
    });
}

/// Returns the node of the backup that is about to be restored in place, if it is known to be on a local volume.
async fn node_of_backup(
    reader: &Reader,
    observed: &ObservedCluster,
    nodes: &NodesByName,
) -> Option<String> {
    let RestoreProgress::Ready(backup) = &observed.in_place_restore.as_ref()?.restoration else {
        return None;
    };
    let (namespace, name) = (
        &observed.cluster.namespace,
        &backup.file.claim.as_ref()?.name,
    );
    let claim: PersistentVolumeClaim = reader.get(namespace, name).await.ok()??;
    let volume = claim.spec.as_ref()?.volume_name.as_ref()?;
    let label = reader.node_watch()?.cache.label_of_volume(volume)?;
    Some(node_of_volume(nodes, &claim, &label))
}

/// Returns the spec that the next pod of a member will have.
fn pod_spec(observed: &ObservedCluster, set: Option<&StatefulSet>) -> PodSpec {
    let current = set.and_then(|set| set.spec.as_ref()?.template.spec.clone());
    let requested =
        || serde_json::from_value(build::pod_template(&observed.cluster)["spec"].take()).ok();
    current.or_else(requested).unwrap_or_default()
}

/// Returns the name of the node that has the label of a local volume. A node that has only lost the label keeps the volume.
fn node_of_volume(nodes: &NodesByName, claim: &PersistentVolumeClaim, label: &NodeLabel) -> String {
    let labelled = nodes.iter().find(|(_, node)| node.has_label(label));
    let name = labelled
        .or_else(|| nodes.get_key_value(&label.value))
        .map(|(name, _)| name);
    name.or(claim.annotations().get(SELECTED_NODE))
        .unwrap_or(&label.value)
        .clone()
}

/// Reads those of the `used` nodes again that are missing or accept no pods, so that no volume is given up because of a cache.
async fn confirm_failures(
    reader: &Reader,
    nodes: &mut NodesByName,
    used: BTreeMap<String, Option<&NodeLabel>>,
    pod: &PodSpec,
) -> kube::Result<()> {
    for (name, label) in used {
        if nodes
            .get(&name)
            .is_some_and(|node| node.state_for(pod).accepts_pods())
        {
            continue;
        }
        nodes.remove(&name);
        if let Some(node) = reader
            .find_node(&name, label.map(NodeLabel::selector))
            .await?
        {
            nodes.insert(node.name_any(), Arc::new(NodeFacts::new(node)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
