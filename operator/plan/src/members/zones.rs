//! Zones of the members, and the preferred zones of the leader.
//!
//! A pod's label has its zone: Kubernetes copies it from the node since version 1.35. The operator does not read nodes,
//! which would need a cluster-wide permission.

use crate::names::ZONE_LABEL;
use crate::{Member, ObservedCluster};

/// Returns how suitable a member's zone is for the leader; 0 is the best. All are equal if the spec prefers no zone.
pub(crate) fn leader_zone_rank(observed: &ObservedCluster, member: &Member) -> usize {
    let preferred = &observed.cluster.spec.scheduling.leader_zones;
    let pod = observed.pods.get(&member.ordinal);
    let zone = pod.and_then(|pod| pod.zone.as_ref());
    let rank = preferred.iter().position(|name| Some(name) == zone);
    rank.unwrap_or(preferred.len())
}

/// Returns why the preference has no effect, if no zone is known.
pub(crate) fn unknown_zones_message(observed: &ObservedCluster) -> Option<String> {
    let is_requested = !observed.cluster.spec.scheduling.leader_zones.is_empty();
    let mut zones = observed.pods.values().map(|pod| pod.zone.as_ref());
    // Without pods no zone can be known yet.
    let is_unknown = !observed.pods.is_empty() && zones.all(|zone| zone.is_none());
    (is_requested && is_unknown).then(|| {
        format!(
            "`scheduling.leaderZones` has no effect, because no pod has the label {ZONE_LABEL}: Kubernetes sets it since version 1.35"
        )
    })
}
