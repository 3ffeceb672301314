//! The part of the observation that describes the nodes of Kubernetes, as far as they matter to the
//! members of one cluster, and the methods that tell where a member's pod and volume are. Nodes are
//! observed only if the operator may read them. A *hand-made* volume is one that an administrator
//! has created in advance, and not a provisioner.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use crate::{ObservedCluster, Ordinal};

/// All nodes, and how the members' next pods are spread over them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    pub by_name: BTreeMap<String, Node>,
    /// Whether members must not share a node.
    pub needs_own_node: bool,
    /// Whether members must be distributed evenly over at least two zones.
    pub needs_even_zones: bool,
    /// Name of the only node that can mount the backup of an in-place restore, if that is on a
    /// local volume.
    pub of_backup: Option<String>,
    /// The free volumes that a new claim could get, for each storage class with hand-made local
    /// volumes. They are observed only if a member has a hand-made volume.
    pub free_volumes: BTreeMap<String, Vec<FreeVolume>>,
}

/// A hand-made local volume without a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FreeVolume {
    pub node: String,
    /// The size of the volume in bytes.
    pub capacity: i64,
    /// Namespace and name of the only claim that can get the volume, such as `shop/data-orders-0`.
    pub reserved_for: Option<String>,
}

/// One node, as it appears to the next pod of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub zone: Option<String>,
    /// Whether the node matches the node selector and the required node affinity of the members.
    pub is_selected: bool,
    /// Whether the node is cordoned, or has another taint that the members do not tolerate.
    pub is_cordoned: bool,
    /// Whether the node has the taint with which a user confirms that it is shut down.
    pub is_out_of_service: bool,
    /// Whether the operator cannot tell if the scheduler would accept a member on this node. The
    /// other fields then assume that it would, so no member leaves the node because of the doubt.
    /// But no volume is given up in the hope of moving to such a node, either.
    pub is_uncertain: bool,
    /// Whether an annotation forbids autoscalers to remove the node.
    pub is_kept: bool,
    /// The Unix time since which the node is not ready; `None` while it is ready.
    pub not_ready_since: Option<i64>,
    /// The Unix time since which the node is ready; `None` while it is not.
    pub ready_since: Option<i64>,
}

impl Node {
    /// Returns whether a new pod of a member could run on this node, leaving aside the pods of the
    /// other members.
    pub fn accepts_pods(&self) -> bool {
        self.is_selected && !self.is_cordoned && self.not_ready_since.is_none()
    }
}

/// Returns whether Kubernetes has marked a pod as not ready because its node is not ready. The
/// control plane then sets only the condition `Ready` to false. If the pod's own kubelet had done
/// so, it would also have changed `ContainersReady`, or named a readiness gate as the reason.
pub fn is_node_down(pod: &Pod) -> bool {
    let condition = |type_: &str| {
        let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
        conditions.find(|condition| condition.type_ == type_)
    };
    let is_overridden = condition("Ready").is_some_and(|ready| {
        ready.status == "False" && ready.reason.as_deref() != Some("ReadinessGatesNotReady")
    });
    is_overridden && condition("ContainersReady").is_some_and(|ready| ready.status == "True")
}

impl ObservedCluster {
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.as_ref()?.by_name.get(name)
    }

    /// Returns the name of the only node that can mount the volume of an ordinal.
    pub fn node_of_volume(&self, ordinal: Ordinal) -> Option<&str> {
        self.claims.get(&ordinal)?.node.as_deref()
    }

    /// Returns the name of the node to which the pod of an ordinal is bound.
    pub fn node_of_pod(&self, ordinal: Ordinal) -> Option<&str> {
        self.pods.get(&ordinal)?.node.as_deref()
    }

    /// Returns the name of the node of an ordinal's pod, or else of its local volume.
    pub fn node_of(&self, ordinal: Ordinal) -> Option<&str> {
        self.node_of_pod(ordinal)
            .or_else(|| self.node_of_volume(ordinal))
    }

    /// Returns the zone of the node that [`Self::node_of`] names. If the node has none or is
    /// unknown, the pod's zone is used, which pods have since Kubernetes 1.35.
    pub fn zone_of(&self, ordinal: Ordinal) -> Option<&str> {
        let of_node = self
            .node_of(ordinal)
            .and_then(|name| self.node(name)?.zone.as_deref());
        of_node.or_else(|| self.pods.get(&ordinal)?.zone.as_deref())
    }

    /// Returns whether the volume of an ordinal is known to have been on a node that is deleted.
    pub fn is_volume_gone(&self, ordinal: Ordinal) -> bool {
        let name = self.node_of_volume(ordinal);
        self.nodes.is_some() && name.is_some_and(|name| self.node(name).is_none())
    }

    /// Returns whether the volume of an ordinal was on a deleted node, and Kubernetes has also
    /// deleted the pod there. It does that when the node's kubelet has not registered again.
    pub(crate) fn is_volume_lost_with_node(&self, ordinal: Ordinal) -> bool {
        self.is_volume_gone(ordinal) && self.node_of_pod(ordinal).is_none()
    }

    /// Returns whether the volume of an ordinal is known to be on a node that is deleted, or
    /// accepts no pods.
    pub fn is_volume_out_of_reach(&self, ordinal: Ordinal) -> bool {
        let node = self
            .node_of_volume(ordinal)
            .and_then(|name| self.node(name));
        self.is_volume_gone(ordinal) || node.is_some_and(|node| !node.accepts_pods())
    }
}
