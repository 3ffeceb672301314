//! The condition `VolumesProtected` of a cluster. It warns that an autoscaler could remove a node
//! with a local volume that the cluster cannot lose. That can happen because autoscalers judge a
//! node by its pods and their disruption budgets, and not by its volumes.

use std::collections::BTreeSet;

use metastore_crd::ConditionType;

use crate::members::scheduling::KEEP_NODE_ANNOTATIONS;
use crate::{ConditionUpdate, ObservedCluster, Reason};

/// Returns the condition for a cluster on local volumes that is hibernated, or has no spare member.
/// Other clusters do not have the condition.
pub(super) fn volumes_protected(observed: &ObservedCluster) -> Option<ConditionUpdate> {
    let spec = &observed.cluster.spec;
    if !spec.hibernated && observed.tolerates_failure() {
        return None;
    }

    let claims = observed.claims.range(..observed.desired_members());
    let nodes: BTreeSet<&str> = claims
        .filter_map(|(_, claim)| claim.node.as_deref())
        .filter(|name| observed.node(name).is_some())
        .collect();
    if nodes.is_empty() {
        return None;
    }

    let is_kept = |name: &&str| observed.node(name).is_some_and(|node| node.is_kept);
    let removable: Vec<&str> = nodes.into_iter().filter(|name| !is_kept(name)).collect();
    let protected = |message: &str| {
        ConditionUpdate::new(
            ConditionType::VolumesProtected,
            true,
            Reason::AsWanted,
            message,
        )
    };
    if removable.is_empty() {
        return Some(protected(
            "annotations keep autoscalers from removing the nodes of the local volumes",
        ));
    }
    if !spec.hibernated && spec.scheduling.forbid_interruption {
        return Some(protected(
            "`scheduling.forbidInterruption` keeps autoscalers from draining the nodes of the local volumes",
        ));
    }
    Some(ConditionUpdate::new(
        ConditionType::VolumesProtected,
        false,
        Reason::NodesRemovable,
        warning(observed, &removable),
    ))
}

fn warning(observed: &ObservedCluster, nodes: &[&str]) -> String {
    let annotations = KEEP_NODE_ANNOTATIONS.map(|name| format!("{name}=true"));
    let command = format!(
        "`kubectl annotate node {} {}`",
        nodes.join(" "),
        annotations.join(" ")
    );
    let nodes = nodes.join(", ");

    if observed.cluster.spec.hibernated {
        format!(
            "the cluster is hibernated, so an autoscaler may take {nodes} for unused and delete the local volumes there: keep a \
             backup elsewhere, and run {command}"
        )
    } else {
        format!(
            "the cluster has no spare member, and an autoscaler may drain {nodes} and delete the local volumes there: use three \
             members, set `scheduling.forbidInterruption`, or run {command}"
        )
    }
}
