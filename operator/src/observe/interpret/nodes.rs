//! Finds the node to which a local volume is bound, for the observation of a cluster. A volume does
//! not name its node, but a label that the node has.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use metastore_plan::members::scheduling::{NodeFacts, NodeLabel};

/// Annotation of a claim with the node for which its volume was created.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

pub(crate) type NodesByName = BTreeMap<String, Arc<NodeFacts>>;

/// Returns the name of the node to which a local volume is bound: the node that has the volume's
/// label. If no node has it, the node for which the claim was provisioned counts, because a node
/// that has only lost the label keeps the volume. The last resort is the label's value, which is
/// usually the name of the node.
pub(crate) fn node_of_volume(
    nodes: &NodesByName,
    claim: &PersistentVolumeClaim,
    label: &NodeLabel,
) -> String {
    let name = node_with_label(nodes, label);
    name.or(claim.annotations().get(SELECTED_NODE))
        .unwrap_or(&label.value)
        .clone()
}

/// Returns the name of the node that has this label, or else of the node whose name is the label's
/// value.
pub(crate) fn node_with_label<'a>(nodes: &'a NodesByName, label: &NodeLabel) -> Option<&'a String> {
    let labelled = nodes.iter().find(|(_, node)| node.has_label(label));
    let node = labelled.or_else(|| nodes.get_key_value(&label.value));
    node.map(|(name, _)| name)
}
