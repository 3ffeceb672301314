//! Tells where the leader should be: in a zone that `scheduling.leaderZones` prefers, and not on a
//! node that is about to go. Every stage and task that transfers leadership selects the next leader
//! with these functions.

use crate::names::ZONE_LABEL;
use crate::{Member, ObservedCluster};

/// Returns whether a member's node is cordoned or not ready, so that its pod may be evicted soon.
pub(crate) fn is_on_leaving_node(observed: &ObservedCluster, member: &Member) -> bool {
    let node = observed
        .node_of_pod(member.ordinal)
        .and_then(|name| observed.node(name));
    node.is_some_and(|node| node.is_cordoned || node.not_ready_since.is_some())
}

/// Returns how suitable a member's zone is for the leader; 0 is the best. All are equal if the spec
/// prefers no zone.
pub(crate) fn leader_zone_rank(observed: &ObservedCluster, member: &Member) -> usize {
    let preferred = &observed.cluster.spec.scheduling.leader_zones;
    let zone = observed.zone_of(member.ordinal);
    let rank = preferred
        .iter()
        .position(|name| Some(name.as_str()) == zone);
    rank.unwrap_or(preferred.len())
}

/// Returns a warning if the spec prefers zones for the leader, and the zone of no pod is known.
pub(crate) fn unknown_zones_message(observed: &ObservedCluster) -> Option<String> {
    let is_requested = !observed.cluster.spec.scheduling.leader_zones.is_empty();
    let mut zones = observed
        .pods
        .keys()
        .map(|ordinal| observed.zone_of(*ordinal));
    // Without pods no zone can be known yet.
    let is_unknown = !observed.pods.is_empty() && zones.all(|zone| zone.is_none());
    if !is_requested || !is_unknown {
        return None;
    }
    Some(format!(
        "`scheduling.leaderZones` has no effect, because no pod has the label {ZONE_LABEL}: Kubernetes sets it since version 1.35. \
         With `watchNodes` in its chart, the operator reads the zones of the nodes"
    ))
}
