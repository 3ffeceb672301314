//! Predicts on which nodes the scheduler can run the pod of a member. The operator asks before it
//! gives up a volume or restarts a pod, so that the next pod is not left pending.
//!
//! Free CPU, memory and disk space are not considered. If the operator may not read nodes, every
//! pod is assumed to fit.

use std::collections::BTreeSet;

use crate::volumes::volumes_to_replace;
use crate::{FreeVolume, Node, Nodes, ObservedCluster, Ordinal};

/// Returns whether some node can run the next pod of an ordinal, if it gets a new volume.
pub fn can_place_new_member(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let placement = Placement::new(observed, ordinal);
    placement.is_none_or(|placement| {
        let mut names = placement.nodes.by_name.keys();
        names.any(|name| placement.fits(name))
    })
}

/// Returns whether the next pod of an ordinal can run, and its next claim can get a volume.
pub(crate) fn can_replace_volume(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    can_place_new_member(observed, ordinal) && shortage(observed, ordinal) != Some(Shortage::Volume)
}

/// What the new member that would replace a member lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// No node is known to accept the new member's pod.
    Node,
    /// No provisioner creates a volume for the new member, and no free volume is on a node that is
    /// known to accept its pod.
    Volume,
}

/// Returns what the next pod of an ordinal would lack if its claim were deleted; `None` if nothing
/// is known to be missing.
pub(crate) fn shortage(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Shortage> {
    let placement = Placement::new(observed, ordinal)?;
    // If a provisioner creates the next volume, only a node can be missing. Otherwise one of the
    // free hand-made volumes must fit.
    let Some(volumes) = free_volumes(observed, ordinal) else {
        let mut names = placement.nodes.by_name.keys();
        if names.any(|name| placement.is_known_to_fit(name)) {
            return None;
        }
        return Some(Shortage::Node);
    };

    let size = observed.set.as_ref().map_or(0, |set| set.storage);
    let claim = format!(
        "{}/data-{}",
        observed.cluster.namespace,
        observed.name_of(ordinal)
    );
    let is_usable = |volume: &FreeVolume| {
        volume.capacity >= size
            && volume
                .reserved_for
                .as_ref()
                .is_none_or(|name| *name == claim)
            && placement.is_known_to_fit(&volume.node)
    };
    if volumes.iter().any(is_usable) {
        return None;
    }
    Some(Shortage::Volume)
}

/// Returns the existing volumes from which the next claim of an ordinal has to get one; `None` if a
/// provisioner is expected to create its volume. That is so if the current volume is not hand-made,
/// or no hand-made volumes are known for the class of the next claim.
fn free_volumes(observed: &ObservedCluster, ordinal: Ordinal) -> Option<&[FreeVolume]> {
    let claim = observed.claims.get(&ordinal)?;
    if !claim.is_hand_made {
        return None;
    }

    // If the StatefulSet requests the same class as this claim did, or none, the next claim will
    // get the class that this one has actually got. An admission controller may have replaced the
    // requested one.
    let next_class = observed.set.as_ref().and_then(|set| set.class.as_ref());
    let class = match next_class {
        Some(class) if claim.class.as_ref() != Some(class) => class,
        _ => claim.actual_class.as_deref().unwrap_or_default(),
    };
    let volumes = observed.nodes.as_ref()?.free_volumes.get(class)?;
    Some(volumes)
}

/// Returns why a member is not replaced, if [`can_replace_volume`] is false.
pub(crate) fn no_place_message(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    if can_place_new_member(observed, ordinal) {
        return format!(
            "{} is not replaced, because its volume is hand-made, and no free one is on a node that can run the new member: \
             create a PersistentVolume there",
            observed.name_of(ordinal),
        );
    }

    format!(
        "{} is not replaced, because no node could run the new member: {}",
        observed.name_of(ordinal),
        no_node_advice(observed, ordinal),
    )
}

/// Returns how a user provides a node for the next pod of an ordinal.
pub(crate) fn no_node_advice(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    let zones = Placement::new(observed, ordinal).map(|placement| placement.required_zones());
    let place = match zones.unwrap_or_default().as_slice() {
        [] => String::new(),
        zones => format!(" in the zone {}", zones.join(" or ")),
    };
    format!("add or uncordon a node{place}, or correct `scheduling`")
}

/// Returns which member keeps its former volume because no node could run its successor.
pub(crate) fn unplaceable_message(observed: &ObservedCluster) -> Option<String> {
    let (ordinal, _) = volumes_to_replace(observed)
        .find(|(ordinal, _)| !can_replace_volume(observed, *ordinal))?;
    Some(no_place_message(observed, ordinal))
}

/// Returns whether the next pod of an ordinal can run where its volume is; true if the volume is
/// not bound to one node.
pub fn fits_node_of_volume(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    observed.node_of_volume(ordinal).is_none_or(|name| {
        Placement::new(observed, ordinal).is_none_or(|placement| placement.fits(name))
    })
}

/// Returns whether the pending pod of an ordinal can return to its volume only when the pod of
/// `other` has left.
pub(crate) fn is_displaced_by(
    observed: &ObservedCluster,
    ordinal: Ordinal,
    other: Ordinal,
) -> bool {
    let is_pending = observed.node_of_pod(ordinal).is_none();
    let fits_afterwards = || {
        let placement = Placement::without(observed, &[ordinal, other])?;
        Some(placement.fits(observed.node_of_volume(ordinal)?))
    };
    is_pending && !fits_node_of_volume(observed, ordinal) && fits_afterwards() == Some(true)
}

/// The nodes and the members' pods on them, without the pod that is to be placed.
struct Placement<'a> {
    nodes: &'a Nodes,
    /// The name of the node of each other pod.
    occupied: Vec<&'a str>,
    /// The zones among which pods are spread. Nodes that are down or cordoned count, as they do for
    /// the scheduler.
    zones: BTreeSet<&'a str>,
}

impl<'a> Placement<'a> {
    fn new(observed: &'a ObservedCluster, ordinal: Ordinal) -> Option<Self> {
        Self::without(observed, &[ordinal])
    }

    /// Returns the placement without the pods of these ordinals; `None` if the operator may not
    /// read nodes.
    fn without(observed: &'a ObservedCluster, ordinals: &[Ordinal]) -> Option<Self> {
        let nodes = observed.nodes.as_ref()?;
        let others = observed
            .pods
            .iter()
            .filter(|(other, _)| !ordinals.contains(other));
        Some(Self {
            nodes,
            occupied: others.filter_map(|(_, pod)| pod.node.as_deref()).collect(),
            zones: nodes.by_name.values().filter_map(selected_zone).collect(),
        })
    }

    /// Returns whether the pod can run on the node with this name. A node for which the operator
    /// cannot evaluate the scheduler's rules (`is_uncertain`) is assumed to accept it.
    fn fits(&self, name: &str) -> bool {
        self.nodes.by_name.get(name).is_some_and(|node| {
            let is_taken = self.nodes.needs_own_node && self.occupied.contains(&name);
            let is_even = || selected_zone(node).is_some_and(|zone| self.keeps_zones_even(zone));
            node.accepts_pods() && !is_taken && (!self.nodes.needs_even_zones || is_even())
        })
    }

    /// Like `fits`, but an uncertain node is assumed to reject the pod.
    fn is_known_to_fit(&self, name: &str) -> bool {
        let node = self.nodes.by_name.get(name);
        node.is_some_and(|node| !node.is_uncertain) && self.fits(name)
    }

    /// Returns the zones that can take the pod; none if the spec does not restrict them.
    fn required_zones(&self) -> Vec<&'a str> {
        if !self.nodes.needs_even_zones {
            return Vec::new();
        }
        let zones = self.zones.iter().copied();
        zones.filter(|zone| self.keeps_zones_even(zone)).collect()
    }

    /// Returns whether one more pod in this zone satisfies a topology spread constraint with
    /// `maxSkew: 1` and `minDomains: 2`.
    fn keeps_zones_even(&self, zone: &str) -> bool {
        let pods_in = |zone: &str| {
            let nodes = self
                .occupied
                .iter()
                .filter_map(|name| self.nodes.by_name.get(*name));
            nodes
                .filter(|node| selected_zone(node) == Some(zone))
                .count()
        };

        // With fewer zones than `minDomains`, the scheduler takes 0 as the minimum.
        let fewest = if self.zones.len() > 1 {
            self.zones
                .iter()
                .map(|zone| pods_in(zone))
                .min()
                .unwrap_or(0)
        } else {
            0
        };
        pods_in(zone) <= fewest
    }
}

/// Returns the zone of a node, if the node matches the members' selector and affinity.
fn selected_zone(node: &Node) -> Option<&str> {
    if !node.is_selected {
        return None;
    }
    node.zone.as_deref()
}
