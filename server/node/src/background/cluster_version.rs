//! The background tasks with which the leader maintains the cluster version. That is the lowest
//! version of all members, or the target of a downgrade. Follows etcd's
//! `server/etcdserver/version/monitor.go`.

use std::time::Duration;

use metastore_proto::commandpb::{ClusterVersion, command::Request};
use metastore_proto::requests::command;

use crate::node::Node;
use crate::versions::Version;

/// Interval of the checks while nothing changes.
const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// Updates the cluster version until the member stops.
pub(crate) async fn run_version_monitor(node: Node) {
    let mut status = node.watch_status();
    while !node.is_stopped() {
        let term = status.borrow_and_update().leading_term();
        if let Some(term) = term
            && let Some(version) = next_cluster_version(&node).await
        {
            let version = version.to_string();
            tracing::info!(cluster_version = version, "updating cluster version");
            let request = Request::ClusterVersion(ClusterVersion { version });
            if let Err(error) = node.propose_as_leader(term, command(request)).await {
                tracing::debug!(error = %error, "failed to set the cluster version; retrying");
            }
        }

        tokio::select! {
            changed = status.changed() => if changed.is_err() { return },
            () = node.downgrade().changed.notified() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Ends a downgrade when every member runs the target version (etcd: --downgrade-check-time). Runs
/// until the member stops.
pub(crate) async fn run_downgrade_monitor(node: Node, interval: Duration) {
    while !node.is_stopped() {
        tokio::time::sleep(interval).await;
        let target = node.view().members().downgrade_target().map(Version::read);
        if let Some(target) = target.flatten()
            && let Some(term) = node.status().leading_term()
            && lowest_and_highest(&node).await == Some((target, target))
        {
            tracing::info!(cluster_version = %target, "the cluster has been downgraded");
            if let Err(error) = node.downgrade().finish(term).await {
                tracing::warn!(%error, "failed to cancel downgrade");
            }
        }
    }
}

/// Returns the new cluster version if it must change.
async fn next_cluster_version(node: &Node) -> Option<Version> {
    let local = local_version(node)?;
    let Some(cluster) = Version::of_cluster(node.view()) else {
        // A new cluster needs a version before all members have started, so it gets the lowest
        // version of those that answer.
        return versions(node).await.into_iter().flatten().min();
    };

    // The outer `None` means that no downgrade is enabled, and the inner one that its target cannot
    // be parsed.
    let target = node.view().members().downgrade_target().map(Version::read);
    if target.is_none() && cluster >= local {
        // The cluster version can only rise to the lowest version of all members, which is at most
        // this member's. It has reached this member's version, so the others need not be asked.
        return None;
    }

    let (lowest, _) = lowest_and_highest(node).await?;
    decide_cluster_version(cluster, lowest, target.flatten())
}

/// Returns the new cluster version, or `None` if `cluster` stays. `lowest` is the lowest version of
/// all members, and `target` that of an enabled downgrade.
fn decide_cluster_version(
    cluster: Version,
    lowest: Version,
    target: Option<Version>,
) -> Option<Version> {
    match target {
        // The cluster version is already lowered, and must not rise while the downgrade lasts.
        Some(target) if target == cluster => None,
        // A downgrade goes back by exactly one minor version, from the cluster version and from the
        // oldest member.
        Some(target)
            if cluster.previous_minor() == Some(target)
                && lowest.previous_minor() == Some(target) =>
        {
            Some(target)
        }
        Some(target) => {
            tracing::error!(%target, %cluster, %lowest, "the cluster cannot be downgraded to that version");
            None
        }
        None => (cluster < lowest).then_some(lowest),
    }
}

/// Returns the lowest and the highest version of the members, or None if one of them is unknown.
async fn lowest_and_highest(node: &Node) -> Option<(Version, Version)> {
    let versions: Option<Vec<Version>> = versions(node).await.into_iter().collect();
    let versions = versions?;
    Some((*versions.iter().min()?, *versions.iter().max()?))
}

/// Returns the version of each member, including this one. It is `None` for an unreachable member.
async fn versions(node: &Node) -> Vec<Option<Version>> {
    let members = node.view().members();
    let peers = node.inner.peer_query.versions(members.iter()).await;
    let peers = peers
        .into_iter()
        .map(|(_, version)| Version::read(&version?));
    std::iter::once(local_version(node)).chain(peers).collect()
}

fn local_version(node: &Node) -> Option<Version> {
    Version::read(&node.versions().server)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_lowest_version_and_requested_downgrades() {
        let version = |minor: u32| Version::read(&format!("3.{minor}.0")).expect("a version");
        for (cluster, lowest, target, expected) in [
            (7, 7, None, None),
            (6, 7, None, Some(7)),
            (7, 6, None, None),
            (7, 7, Some(6), Some(6)),
            (6, 7, Some(6), None),
            // A member is too new.
            (7, 8, Some(6), None),
        ] {
            let decided =
                decide_cluster_version(version(cluster), version(lowest), target.map(version));
            assert_eq!(
                decided,
                expected.map(version),
                "{cluster} {lowest} {target:?}"
            );
        }
    }
}
