//! Detects copied volumes, which were made for another address: for another namespace, name or
//! domain. Their data contains the IDs and the peer URLs of the original cluster, so a member on
//! such a volume would join the original (docs/decisions/0059-copied-volumes.md). This module also
//! has the safety rule and the messages for them. The steps are proposed in `stage/stop_copy.rs`
//! and `task/detach_copy.rs`.

use crate::names::member_host;
use crate::{ObservedCluster, Ordinal, Step, VolumeContent};

/// Returns the DNS name for which the volume of an ordinal was made, if its pod has reported that
/// this is not the pod's own name.
pub(crate) fn reported_host(observed: &ObservedCluster, ordinal: Ordinal) -> Option<&str> {
    match &observed.pods.get(&ordinal)?.volume {
        VolumeContent::Copied(host) => Some(host),
        _ => None,
    }
}

/// Returns the DNS name for which the volume of an ordinal was made, if that is not the name of its
/// member. The pod's report or an annotation of the claim shows it.
fn original_host(observed: &ObservedCluster, ordinal: Ordinal) -> Option<&str> {
    let annotated = observed.claims.get(&ordinal)?.host.as_deref();
    let annotated = annotated.filter(|host| *host != member_host(&observed.cluster, ordinal));
    reported_host(observed, ordinal).or(annotated)
}

/// Returns the ordinals with a copied volume, each with the DNS name for which it was made.
pub fn copied_volumes(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &str)> {
    let ordinals = observed.claims.keys();
    ordinals.filter_map(move |ordinal| Some((*ordinal, original_host(observed, *ordinal)?)))
}

/// Returns whether the whole cluster is a copy: it has copied volumes, and neither a volume nor a
/// member of its own. A cluster in which only one volume was exchanged is no copy, and is not
/// stopped.
pub fn is_copy(observed: &ObservedCluster) -> bool {
    let is_copied = |ordinal: Ordinal| original_host(observed, ordinal).is_some();
    let mut annotated = observed.claims.iter();
    let mut members = observed.known_members();
    copied_volumes(observed).next().is_some()
        && annotated.all(|(ordinal, claim)| claim.host.is_none() || is_copied(*ordinal))
        && members.all(|member| is_copied(member.ordinal))
}

/// Returns the message for a copy that runs in a Kubernetes with another domain, while its spec
/// still has the domain of the original. Only its pods can find that out. A cluster that has a
/// quorum is no such copy.
pub(crate) fn wrong_domain_message(observed: &ObservedCluster) -> Option<String> {
    if observed.members.is_some() {
        return None;
    }

    let cluster = &observed.cluster;
    // The pod has reported that its own name differs from the volume's, although the spec yields
    // the same name. So the pod's real domain is not that of the spec.
    let (ordinal, host) =
        copied_volumes(observed).find(|(ordinal, host)| *host == member_host(cluster, *ordinal))?;
    Some(format!(
        "the volume of {} was made for {host}, but its pod is in another domain than the `clusterDomain` {}. Delete the \
         MetaStoreCluster with `--cascade=orphan`, and create it again with the domain of this Kubernetes",
        observed.name_of(ordinal),
        cluster.spec.cluster_domain,
    ))
}

/// Rule: no pod is created for a copied volume. A pod with an older image would start its member on
/// it.
pub(crate) fn avoids_copied_volume(observed: &ObservedCluster, step: &Step) -> bool {
    let created = match step {
        Step::Scale { from, to } => *from..*to,
        Step::CreateStatefulSet { replicas } | Step::StartOnRestoredData { replicas } => {
            0..*replicas
        }
        Step::CreateIsolationPod { survivor } | Step::StartSurvivor { survivor } => {
            *survivor..survivor + 1
        }
        _ => return true,
    };
    !copied_volumes(observed).any(|(ordinal, _)| created.contains(&ordinal))
}

/// Returns which volume is a copy, and what the user can do; `None` if there is none.
pub(crate) fn copied_volume_message(observed: &ObservedCluster) -> Option<String> {
    let (ordinal, host) = copied_volumes(observed).next()?;
    let name = observed.name_of(ordinal);

    let solution = if is_copy(observed) {
        format!(
            "No member starts, because it would join the original cluster. To get an independent cluster with the copied data, run \
             `kubectl metastore detach-copy {}`, or create a MetaStoreTask with `detachCopy: {{}}`. If the data is not needed, \
             delete the claims",
            observed.cluster.name,
        )
    } else {
        format!(
            "No member starts on it. To replace it with a new member: `kubectl delete --ignore-not-found pvc/data-{name} pod/{name}`"
        )
    };

    wrong_domain_message(observed).or(Some(format!(
        "the volume of {name} was made for {host}. {solution}"
    )))
}
