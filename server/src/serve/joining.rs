//! Determines the identity of a member that joins an existing cluster, at its first start with
//! `--initial-cluster-state=existing`. The member must already have been added to that cluster. It
//! fetches the list of members, and finds its own ID there by its peer URLs.
//!
//! This follows `bootstrapExistingClusterNoWAL` in etcd's `server/etcdserver/bootstrap.go`, and
//! `ValidateClusterAndAssignIDs` in `server/etcdserver/api/membership/cluster.go`.

use std::time::{Duration, Instant};

use metastore_data_dir::Identity;
use metastore_member_id::MemberId;
use metastore_node::{Connect, ExistingCluster, InitialMember, Version, fetch_existing_cluster};
use metastore_transport::url::Url;

use crate::config::{Config, Members, resolve_to_same_addresses};
use crate::version;

/// How long the member waits for a leader of the cluster. Without a leader, the member that
/// responds may not know the new member yet.
const LEADER_WAIT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Why a cluster cannot be joined, with etcd's messages.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error(
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"
    )]
    NoResponse,
    #[error("error validating peerURLs {0}: member count is unequal")]
    MemberCountMismatch(String),
    #[error(
        "error validating peerURLs {cluster}: PeerURLs: no match found for existing member ({id:x}, {urls:?})"
    )]
    PeerUrlMismatch {
        cluster: String,
        id: u64,
        urls: Vec<String>,
    },
    #[error("incompatible with current running cluster")]
    NewerCluster,
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
}

/// Asks the other members in `--initial-cluster` for their cluster, and returns this member's
/// identity in it.
pub(super) async fn join_existing_cluster(
    config: &Config,
    configured_members: &Members,
    connect: &Connect,
) -> Result<Identity, JoinError> {
    let peers = configured_members
        .iter()
        .filter(|(name, _)| **name != config.name);
    let mut urls: Vec<String> = peers
        .flat_map(|(_, urls)| urls.iter().map(|url| url.as_str().to_owned()))
        .collect();
    urls.sort();

    // The member that responds may not know this one yet. So if its list does not match the flags,
    // the request is repeated until a leader has confirmed the list as the newest, or until
    // `LEADER_WAIT` has passed.
    let started = Instant::now();
    let (existing, identity) = loop {
        let existing = fetch_existing_cluster(connect, &urls).await;
        let existing = existing.ok_or(JoinError::NoResponse)?;
        match match_members(&config.name, configured_members, &existing) {
            Ok(identity) => break (existing, identity),
            Err(error) if existing.is_newest || started.elapsed() > LEADER_WAIT => {
                return Err(error);
            }
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    };

    if !is_compatible_with_cluster(version::ETCD, &existing.version) {
        tracing::warn!(
            cluster_version = existing.version,
            server_version = version::ETCD,
            "cluster version of remote member is not compatible; too high"
        );
        return Err(JoinError::NewerCluster);
    }

    let learners = existing
        .members
        .iter()
        .filter(|member| member.is_learner)
        .count();
    if learners > config.cluster.member_rules.learners_max {
        return Err(JoinError::TooManyLearners);
    }
    Ok(identity)
}

/// Returns whether a server supports everything that the log of a cluster of this version may
/// contain (`isCompatibleWithCluster` in `server/etcdserver/cluster_util.go`). A cluster without a
/// version will adopt the lowest version of its members.
fn is_compatible_with_cluster(server: &str, cluster: &str) -> bool {
    Version::read(server) >= Version::read(cluster)
}

/// Matches each member of the cluster with one in `--initial-cluster` by its peer URLs. The member
/// that matches `name` is this one, which yields the identity.
fn match_members(
    name: &str,
    configured_members: &Members,
    existing: &ExistingCluster,
) -> Result<Identity, JoinError> {
    if existing.members.len() != configured_members.len() {
        return Err(JoinError::MemberCountMismatch(format_cluster(existing)));
    }

    let mut members = Vec::new();
    for member in &existing.members {
        let configured_name =
            find_member_name(configured_members, &member.peer_urls).ok_or_else(|| {
                JoinError::PeerUrlMismatch {
                    cluster: format_cluster(existing),
                    id: member.id,
                    urls: member.peer_urls.clone(),
                }
            })?;
        members.push(InitialMember {
            id: member.id,
            name: configured_name.to_owned(),
            peer_urls: member.peer_urls.clone(),
        });
    }

    let local = members.iter().find(|member| member.name == name);
    let local = local.ok_or_else(|| JoinError::MemberCountMismatch(format_cluster(existing)))?;
    Ok(Identity {
        cluster_id: existing.id,
        member_id: MemberId::new(local.id),
        members,
        joins: true,
    })
}

/// Returns the name that `--initial-cluster` gives to the member with these URLs. Host names are
/// resolved only if no member has literally the same URLs.
fn find_member_name<'a>(configured_members: &'a Members, peer_urls: &[String]) -> Option<&'a str> {
    let mut urls: Vec<Url> = peer_urls
        .iter()
        .filter_map(|url| Url::parse(url).ok())
        .collect();
    urls.sort();

    let identical = configured_members
        .iter()
        .find(|(_, configured_urls)| **configured_urls == urls);
    let found = identical.or_else(|| {
        configured_members
            .iter()
            .find(|(_, configured_urls)| resolve_to_same_addresses(configured_urls, &urls))
    });
    found.map(|(name, _)| name.as_str())
}

/// Formats a cluster as Go prints etcd's `RaftCluster`.
fn format_cluster(cluster: &ExistingCluster) -> String {
    let format_member = |member: &metastore_proto::etcdserverpb::Member| {
        format!(
            "&{{ID:{:x} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
            member.id,
            member.peer_urls.join(" "),
            member.is_learner,
            member.name,
            member.client_urls.join(" ")
        )
    };

    let members: Vec<String> = cluster.members.iter().map(format_member).collect();
    format!(
        "{{ClusterID:{:x} Members:[{}] RemovedMemberIDs:[]}}",
        cluster.id,
        members.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn existing_cluster(ids_and_urls: &[(u64, &str)]) -> ExistingCluster {
        let member = |(id, url): &(u64, &str)| metastore_proto::etcdserverpb::Member {
            id: *id,
            peer_urls: vec![(*url).to_owned()],
            ..Default::default()
        };
        ExistingCluster {
            id: 7,
            members: ids_and_urls.iter().map(member).collect(),
            version: "3.7.0".to_owned(),
            is_newest: true,
        }
    }

    fn configured_members(names_and_urls: &[(&str, &str)]) -> Members {
        let member = |(name, url): &(&str, &str)| {
            ((*name).to_owned(), vec![Url::parse(url).expect("a URL")])
        };
        names_and_urls.iter().map(member).collect()
    }

    #[test]
    fn a_member_finds_its_id_by_its_peer_urls() {
        let configured_members =
            configured_members(&[("a", "http://127.0.0.1:1"), ("b", "http://127.0.0.1:2")]);
        let existing = existing_cluster(&[(5, "http://127.0.0.1:2"), (9, "http://127.0.0.1:1")]);
        let identity = match_members("b", &configured_members, &existing).expect("an identity");
        assert_eq!((identity.cluster_id, identity.member_id.get()), (7, 5));
        assert!(identity.joins);
        assert_eq!(identity.members.len(), 2);
    }

    #[test]
    fn a_cluster_of_a_newer_version_is_not_joined() {
        for (cluster, expected) in [
            ("3.8.0", false),
            ("3.7.0", true),
            ("3.6.0", true),
            ("", true),
        ] {
            assert_eq!(
                is_compatible_with_cluster("3.7.5", cluster),
                expected,
                "{cluster}"
            );
        }
    }

    /// Messages of etcd 3.7.5.
    #[test]
    fn a_member_that_was_not_added_is_rejected_with_the_error_of_etcd() {
        let configured =
            configured_members(&[("a", "http://127.0.0.1:1"), ("b", "http://127.0.0.1:2")]);
        let existing = existing_cluster(&[(9, "http://127.0.0.1:1")]);
        let rejection = |existing: &ExistingCluster| {
            let result = match_members("b", &configured, existing);
            result.err().expect("rejected").to_string()
        };
        assert_eq!(
            rejection(&existing),
            "error validating peerURLs {ClusterID:7 Members:[&{ID:9 RaftAttributes:{PeerURLs:[http://127.0.0.1:1] \
             IsLearner:false} Attributes:{Name: ClientURLs:[]}}] RemovedMemberIDs:[]}: member count is unequal"
        );
        let other_url = existing_cluster(&[(9, "http://127.0.0.1:1"), (5, "http://127.0.0.1:3")]);
        assert!(rejection(&other_url).contains("no match found for existing member (5, "));
    }
}
