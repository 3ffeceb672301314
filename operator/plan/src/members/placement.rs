//! Predicts on which nodes the scheduler can run the pod of a member. Free CPU, memory and disk
//! space are not considered. Without the permission to read nodes, every pod is assumed to fit.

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

/// What the successor of a member lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// No node is known to accept its pod.
    Node,
    /// No provisioner creates its volume, and no free one is on a node that is known to accept its
    /// pod.
    Volume,
}

/// Returns why the next pod of an ordinal is not known to run if its claim is deleted.
pub(crate) fn shortage(observed: &ObservedCluster, ordinal: Ordinal) -> Option<Shortage> {
    let placement = Placement::new(observed, ordinal)?;
    let Some(volumes) = free_volumes(observed, ordinal) else {
        let mut names = placement.nodes.by_name.keys();
        let has_node = names.any(|name| placement.is_known_to_fit(name));
        return (!has_node).then_some(Shortage::Node);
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
    (!volumes.iter().any(is_usable)).then_some(Shortage::Volume)
}

/// Returns the volumes of which the next claim of an ordinal must get one; `None` if a provisioner
/// creates its volume.
fn free_volumes(observed: &ObservedCluster, ordinal: Ordinal) -> Option<&[FreeVolume]> {
    let claim = observed.claims.get(&ordinal)?;
    if !claim.is_hand_made {
        return None;
    }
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

/// Returns whether the next pod of an ordinal can run where its volume is.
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

/// The nodes, without the pod that is to be placed.
struct Placement<'a> {
    nodes: &'a Nodes,
    /// The node of each other pod.
    occupied: Vec<&'a str>,
    /// The zones among which pods are spread. As for the scheduler, nodes that are down or cordoned
    /// count.
    zones: BTreeSet<&'a str>,
}

impl<'a> Placement<'a> {
    fn new(observed: &'a ObservedCluster, ordinal: Ordinal) -> Option<Self> {
        Self::without(observed, &[ordinal])
    }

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

    fn fits(&self, name: &str) -> bool {
        self.nodes.by_name.get(name).is_some_and(|node| {
            let is_taken = self.nodes.needs_own_node && self.occupied.contains(&name);
            let is_even = || selected_zone(node).is_some_and(|zone| self.keeps_zones_even(zone));
            node.accepts_pods() && !is_taken && (!self.nodes.needs_even_zones || is_even())
        })
    }

    fn is_known_to_fit(&self, name: &str) -> bool {
        let node = self.nodes.by_name.get(name);
        node.is_some_and(|node| !node.is_uncertain) && self.fits(name)
    }

    /// Returns the zones that can take the pod; none if the spec does not restrict them.
    fn required_zones(&self) -> Vec<&'a str> {
        let zones = self.zones.iter().copied();
        let allowed = zones.filter(|zone| self.keeps_zones_even(zone));
        allowed.filter(|_| self.nodes.needs_even_zones).collect()
    }

    /// Evaluates a topology spread constraint with `maxSkew: 1` and `minDomains: 2`.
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
        let fewest = self.zones.iter().map(|zone| pods_in(zone)).min();
        pods_in(zone) <= fewest.filter(|_| self.zones.len() > 1).unwrap_or(0)
    }
}

fn selected_zone(node: &Node) -> Option<&str> {
    node.zone.as_deref().filter(|_| node.is_selected)
}
