//! Adds the Kubernetes nodes to the observation of a cluster: which nodes would accept a member's
//! pod, and to which node each local volume is bound. The plan needs that to recognize stranded
//! members, and to find another node for them. The nodes come from a cache, but one that seems to
//! have failed is read again from the API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use metastore_plan::members::next_pod::NextPod;
use metastore_plan::members::scheduling::{NodeFacts, NodeLabel, needs_even_zones, needs_own_node};
use metastore_plan::{FreeVolume, Nodes, ObservedCluster, Ordinal, RestoreProgress};

use super::cache::nodes::NodeCache;
use super::next_pod;
use super::reader::Reader;
use crate::observe::interpret::cluster::ordinal;
use crate::observe::interpret::nodes::{NodesByName, node_of_volume, node_with_label};

/// Adds to an observation the nodes, and the node to which each member's volume is bound. It does
/// nothing if the operator does not watch nodes, or cannot read them now.
pub(crate) async fn observe_nodes(
    reader: &Reader,
    observed: &mut ObservedCluster,
    set: Option<&StatefulSet>,
    pods: &BTreeMap<Ordinal, Pod>,
    claims: &[PersistentVolumeClaim],
) -> kube::Result<()> {
    let Some(watch) = reader.node_watch() else {
        return Ok(());
    };

    // The cluster subscribes to its nodes before they are read, so that no change is missed.
    let used = observed.pods.values().filter_map(|pod| pod.node.as_deref());
    watch.subscribe(&observed.cluster, used);
    let Some(mut nodes) = watch.cache.nodes() else {
        return Ok(());
    };

    // `local` has the claims with a local volume, by ordinal.
    let prefix = format!("data-{}", observed.cluster.name);
    let local = claims.iter().filter_map(|claim| {
        let volume = watch
            .cache
            .local_volume(claim.spec.as_ref()?.volume_name.as_ref()?)?;
        Some((ordinal(&claim.name_any(), &prefix)?, (claim, volume)))
    });
    let local: BTreeMap<_, _> = local.collect();

    let pod = next_pod::next_pod(reader, observed, set, pods).await?;
    // A reader that uses the caches only checks an idle cluster and decides no step. So only a full
    // pass confirms the failures of nodes.
    if !reader.uses_caches() {
        let of_pods = observed
            .pods
            .values()
            .filter_map(|pod| Some((pod.node.clone()?, None)));
        let of_volumes = local.values().map(|(claim, volume)| {
            let label = &volume.label;
            (node_of_volume(&nodes, claim, label), Some(label))
        });
        let used: BTreeMap<_, _> = of_pods.chain(of_volumes).collect();
        if let Err(error) = confirm_failures(reader, &mut nodes, used, &pod).await {
            tracing::warn!(%error, "failed to read a node; no member leaves its node in this pass");
            return Ok(());
        }
    }

    for (ordinal, state) in &mut observed.claims {
        if let Some((claim, volume)) = local.get(ordinal) {
            state.node = Some(node_of_volume(&nodes, claim, &volume.label));
            state.is_hand_made = volume.hand_made.is_some();
        }
    }
    for state in observed.pods.values_mut() {
        // The state of the node, if it is known, replaces what the pod shows. A pod shows that its
        // node is down only if it was ready before.
        let node = state.node.as_ref().and_then(|name| nodes.get(name));
        state.is_node_down = node.map_or(state.is_node_down, |node| node.not_ready_since.is_some());
    }

    observed.nodes = Some(Nodes {
        of_backup: node_of_backup(reader, observed, &nodes).await,
        free_volumes: free_volumes(&watch.cache, observed, &nodes),
        by_name: nodes
            .into_iter()
            .map(|(name, node)| (name, node.state_for(&pod)))
            .collect(),
        needs_own_node: needs_own_node(&pod.spec),
        needs_even_zones: needs_even_zones(&pod.spec),
    });
    Ok(())
}

/// Returns the hand-made volumes that no claim uses, by their storage class. The result is empty
/// unless a member has a hand-made volume, and so may need another one.
fn free_volumes(
    cache: &NodeCache,
    observed: &ObservedCluster,
    nodes: &NodesByName,
) -> BTreeMap<String, Vec<FreeVolume>> {
    let mut by_class = BTreeMap::new();
    if !observed.claims.values().any(|claim| claim.is_hand_made) {
        return by_class;
    }

    cache.for_each_local_volume(|volume| {
        let Some(hand_made) = &volume.hand_made else {
            return;
        };
        // The class gets an entry even if none of its volumes is free.
        let of_class: &mut Vec<_> = by_class.entry(hand_made.class.clone()).or_default();
        if hand_made.is_free
            && let Some(node) = node_with_label(nodes, &volume.label)
        {
            of_class.push(FreeVolume {
                node: node.clone(),
                capacity: hand_made.capacity,
                reserved_for: hand_made.reserved_for.clone(),
            });
        }
    });
    by_class
}

/// Returns the node of the backup that is about to be restored in place, if it is known to be on a
/// local volume.
async fn node_of_backup(
    reader: &Reader,
    observed: &ObservedCluster,
    nodes: &NodesByName,
) -> Option<String> {
    let RestoreProgress::Ready(backup) = &observed.in_place_restore.as_ref()?.restoration else {
        return None;
    };
    let namespace = &observed.cluster.namespace;
    let name = &backup.file.claim.as_ref()?.name;
    let claim: PersistentVolumeClaim = reader.get(namespace, name).await.ok()??;
    let volume = claim.spec.as_ref()?.volume_name.as_ref()?;
    let label = reader.node_watch()?.cache.local_volume(volume)?.label;
    Some(node_of_volume(nodes, &claim, &label))
}

/// Reads nodes again from the API server if the cache says that they are missing or accept no pods,
/// so that no volume is given up because of a cache. `used` has the nodes of the cluster by name,
/// each with the label of its local volume, if it has one.
async fn confirm_failures(
    reader: &Reader,
    nodes: &mut NodesByName,
    used: BTreeMap<String, Option<&NodeLabel>>,
    pod: &NextPod,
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
