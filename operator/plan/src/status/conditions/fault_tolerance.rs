//! The condition `FaultTolerant`: which single failure would end the quorum.

use std::collections::BTreeSet;

use metastore_crd::ConditionType;

use crate::cause::append_cause;
use crate::quorum::quorum_size;
use crate::{ConditionUpdate, Health, ObservedCluster, Ordinal, Reason};

pub(super) fn fault_tolerant(observed: &ObservedCluster) -> ConditionUpdate {
    let (status, (reason, message)) = match fatal_failure(observed) {
        _ if observed.members.is_none() => {
            (None, (Reason::NoQuorum, Reason::NoQuorum.sentence().into()))
        }
        Some(failure) => (Some(false), failure),
        None => {
            let scope = if has_several_zones(observed) {
                "node or zone"
            } else {
                "node; no second zone is known"
            };
            let message = format!("the quorum survives the failure of any one {scope}");
            (
                Some(true),
                (Reason::AsWanted, append_cause(observed, message)),
            )
        }
    };
    ConditionUpdate::new(ConditionType::FaultTolerant, status, reason, message)
}

/// Returns the smallest failure that would end the quorum.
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
    let crowded = |place_of: fn(&ObservedCluster, Ordinal) -> Option<&str>| {
        serving.iter().find_map(|ordinal| {
            let place = place_of(observed, *ordinal)?;
            let is_there = |other: &Ordinal| place_of(observed, *other) == Some(place);
            let names = observed.names_of(serving.iter().copied().filter(is_there));
            (names.len() > spare)
                .then(|| format!("{place}, with {}, would end the quorum", names.join(", ")))
        })
    };
    if let Some(node) = crowded(ObservedCluster::node_of) {
        let advice = "`scheduling.nodes: Required` keeps members apart";
        return Some((
            Reason::SharedNode,
            format!("the failure of the node {node}: {advice}"),
        ));
    }
    let zone = crowded(ObservedCluster::zone_of).filter(|_| has_several_zones(observed))?;
    let advice = "only members in three zones survive that of any one";
    Some((
        Reason::SharedZone,
        format!("the failure of the zone {zone}: {advice}"),
    ))
}

/// Returns whether members run, or could run, in more than one zone. Otherwise nothing is expected
/// to survive the zone.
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
