//! The `kubectl` commands with which a user gives up a member or its volume. The messages of
//! conditions and tasks suggest them where the operator does not act by itself.

use crate::{ObservedCluster, Ordinal};

/// Returns the command with which a user replaces a member; `None` if the ordinal has no member, or
/// the cluster has only one voter.
pub(crate) fn replace_command(observed: &ObservedCluster, ordinal: Ordinal) -> Option<String> {
    if observed.member(ordinal).is_none() || observed.voters().count() <= 1 {
        return None;
    }
    let cluster = &observed.cluster;
    Some(format!(
        "kubectl metastore replace-member {} {ordinal} -n {}",
        cluster.name, cluster.namespace
    ))
}

/// Returns the command after which the next pod of an ordinal gets an empty volume. The command
/// must not wait for the deletion, because a pod on a dead node does not terminate.
pub(crate) fn delete_command(observed: &ObservedCluster, ordinal: Ordinal) -> String {
    let name = observed.name_of(ordinal);
    format!(
        "kubectl delete pvc/data-{name} pod/{name} -n {} --wait=false",
        observed.cluster.namespace
    )
}
