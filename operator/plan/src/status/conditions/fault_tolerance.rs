//! The condition `FaultTolerant` of a cluster. It tells whether the failure of a single member,
//! node or zone would end the quorum, and if so, of which. It is unknown while no quorum responds.

use std::collections::BTreeSet;

use metastore_crd::ConditionType;

use crate::cause::append_cause;
use crate::quorum::quorum_size;
use crate::{ConditionUpdate, Health, ObservedCluster, Ordinal, Reason};

pub(super) fn fault_tolerant(observed: &ObservedCluster) -> ConditionUpdate {
    let condition = |status: Option<bool>, reason: Reason, message: String| {
        ConditionUpdate::new(ConditionType::FaultTolerant, status, reason, message)
    };

    if observed.members.is_none() {
        return condition(None, Reason::NoQuorum, Reason::NoQuorum.sentence().into());
    }
    if let Some((reason, message)) = fatal_failure(observed) {
        return condition(Some(false), reason, message);
    }

    let scope = if has_several_zones(observed) {
        "node or zone"
    } else {
        "node; no second zone is known"
    };
    let message = format!("the quorum survives the failure of any one {scope}");
    condition(
        Some(true),
        Reason::AsWanted,
        append_cause(observed, message),
    )
}

/// Returns the reason and the message for the smallest failure that would end the quorum: that of a
/// member, a node or a zone.
fn fatal_failure(observed: &ObservedCluster) -> Option<(Reason, String)> {
    let serving = observed
        .voters()
        .filter(|voter| voter.health != Health::Unreachable);
    let serving: BTreeSet<_> = serving.map(|voter| voter.ordinal).collect();
    let spare = serving
        .len()
        .saturating_sub(quorum_size(observed.voters().count()));
    if spare == 0 {
        let names = observed.names_of(serving).join(" or ");
        let message = format!("the failure of {names} would end the quorum");
        return Some((Reason::NoSpareMember, append_cause(observed, message)));
    }

    // A node or a zone is crowded if it has more serving voters than the quorum can spare.
    let crowded = |place_of: fn(&ObservedCluster, Ordinal) -> Option<&str>| {
        serving.iter().find_map(|ordinal| {
            let place = place_of(observed, *ordinal)?;
            let is_there = |other: &Ordinal| place_of(observed, *other) == Some(place);
            let names = observed.names_of(serving.iter().copied().filter(is_there));
            if names.len() <= spare {
                return None;
            }
            Some(format!(
                "{place}, with {}, would end the quorum",
                names.join(", ")
            ))
        })
    };

    if let Some(node) = crowded(ObservedCluster::node_of) {
        let advice = "`scheduling.nodes: Required` keeps members apart";
        return Some((
            Reason::SharedNode,
            format!("the failure of the node {node}: {advice}"),
        ));
    }

    if !has_several_zones(observed) {
        return None;
    }
    let zone = crowded(ObservedCluster::zone_of)?;
    let advice = "only members in three zones survive that of any one";
    Some((
        Reason::SharedZone,
        format!("the failure of the zone {zone}: {advice}"),
    ))
}

/// Returns whether members run, or could run, in more than one zone. Otherwise the cluster is not
/// expected to survive the failure of its zone.
fn has_several_zones(observed: &ObservedCluster) -> bool {
    let nodes = observed
        .nodes
        .iter()
        .flat_map(|nodes| nodes.by_name.values());
    let offered = nodes
        .filter(|node| node.accepts_pods())
        .filter_map(|node| node.zone.as_deref());
    let used = observed
        .pods
        .keys()
        .filter_map(|ordinal| observed.zone_of(*ordinal));
    offered.chain(used).collect::<BTreeSet<_>>().len() > 1
}
