//! Derives the state of each member from the list of members and from the statuses that they have
//! reported: its role, its health and its lag. It also decides which pods the observation asks, and
//! whether a response has come from the right cluster.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use metastore_plan::{
    ClusterObject, Damage, Health, Member, MemberId, Ordinal, PeerScheme, RecordedState,
};
use metastore_proto::etcdserverpb::{self as pb, StatusResponse};

use super::cluster::{incarnation, ordinal};

/// Maximum number of log entries that an up-to-date member may lag behind.
const MAX_FOLLOWER_LAG: u64 = 1_000;

/// Returns whether a list of members came from this cluster. Without TLS, another cluster may
/// respond at an address that was a member's a moment ago. The operator would then delete the
/// volumes of its own members, because that list lacks them.
///
/// Any cluster ID is accepted while none is recorded, as in a new cluster, or while no members are
/// recorded. The latter is the case after an in-place restore, which creates a new cluster ID.
pub(crate) fn is_expected_cluster(record: &RecordedState, list: &pb::MemberListResponse) -> bool {
    let cluster_id = list.header.as_ref().map(|header| header.cluster_id);
    record.members.is_empty() || record.cluster_id.is_none() || record.cluster_id == cluster_id
}

pub(crate) fn cluster_id(list: pb::MemberListResponse) -> Option<u64> {
    Some(list.header?.cluster_id)
}

/// Returns the ordinals of the pods to query. Pods on data that an in-place restore has replaced
/// are never queried. Before the bootstrap, two more kinds of pods are left out:
///
/// - Terminating pods may belong to a deleted cluster of the same name, which would be mistaken for
///   this one.
/// - Pods that have not started may be those of a copy whose spec still has the DNS domain of the
///   original. Their DNS names may then lead to the original's members.
pub(crate) fn member_ordinals(
    pods: &BTreeMap<Ordinal, Pod>,
    terminating: &BTreeSet<Ordinal>,
    record: &RecordedState,
) -> Vec<Ordinal> {
    let is_queried = |(ordinal, pod): &(&Ordinal, &Pod)| {
        let is_current = incarnation(pod.annotations()) >= record.incarnation;
        let phase = pod
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref());
        let runs = !terminating.contains(*ordinal) && phase != Some("Pending");
        is_current && (record.is_bootstrapped() || runs)
    };
    let queried = pods.iter().filter(is_queried);
    queried.map(|(ordinal, _)| *ordinal).collect()
}

/// Combines the list of members with the status that each has reported. A member whose peer URL is
/// not that of one of the cluster's pods is left out.
pub(crate) fn member_states(
    cluster: &ClusterObject,
    members: &[pb::Member],
    statuses: &BTreeMap<Ordinal, StatusResponse>,
) -> Vec<Member> {
    let state = |member| member_state(cluster, member, statuses);
    members.iter().filter_map(state).collect()
}

fn member_state(
    cluster: &ClusterObject,
    member: &pb::Member,
    statuses: &BTreeMap<Ordinal, StatusResponse>,
) -> Option<Member> {
    let (scheme, host) = member.peer_urls.first()?.split_once("://")?;
    let ordinal = ordinal(host.split('.').next()?, &cluster.name)?;
    let id = MemberId::new(member.id);

    // A status counts only if it comes from this very member, and the member still has its files.
    // One that has lost them no longer votes, so it counts as unreachable.
    let reported = statuses.get(&ordinal).filter(|status| {
        !status.has_lost_files()
            && status
                .header
                .as_ref()
                .is_some_and(|header| MemberId::new(header.member_id) == id)
    });
    let health = match reported {
        None => Health::Unreachable,
        Some(status) if status.has_damaged_files() => Health::Damaged,
        Some(status) if lag(status, statuses) > MAX_FOLLOWER_LAG => Health::Lagging,
        Some(_) => Health::Healthy,
    };
    let leader = reported.and_then(|status| MemberId::from_optional(status.leader));

    Some(Member {
        id,
        ordinal,
        is_learner: member.is_learner,
        is_leader: leader == Some(id),
        peer_scheme: match scheme {
            "https" => PeerScheme::Https,
            _ => PeerScheme::Http,
        },
        health,
    })
}

/// Returns what a member reports about its files: they are gone, or a part of them is unreadable.
pub(crate) fn damage(status: &StatusResponse) -> Option<Damage> {
    if status.has_lost_files() {
        Some(Damage::Gone)
    } else if status.has_damaged_files() {
        Some(Damage::Unreadable)
    } else {
        None
    }
}

/// Returns the number of log entries that some member knows to be committed, and that this one has
/// not applied.
pub(crate) fn lag(status: &StatusResponse, statuses: &BTreeMap<Ordinal, StatusResponse>) -> u64 {
    let committed = statuses.values().map(StatusResponse::committed_position);
    let newest = committed.max().unwrap_or(0);
    newest.saturating_sub(status.applied_position())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_counts_log_entries_in_all_versions() {
        let earlier = |position| StatusResponse {
            raft_index: position,
            raft_applied_index: position,
            ..StatusResponse::default()
        };
        let current = |position, revision| StatusResponse {
            committed_log_index: position,
            applied_log_index: position,
            ..earlier(position + revision)
        };
        let statuses = BTreeMap::from([
            (0, current(100, 90_000)),
            (1, current(98, 82_000)),
            (2, earlier(97)),
        ]);
        let lags = statuses.values().map(|status| lag(status, &statuses));
        assert_eq!(lags.collect::<Vec<_>>(), [0, 2, 3]);
    }

    #[test]
    fn ignores_responses_of_another_cluster() {
        let list = |cluster_id| pb::MemberListResponse {
            header: Some(pb::ResponseHeader {
                cluster_id,
                ..pb::ResponseHeader::default()
            }),
            ..pb::MemberListResponse::default()
        };
        let mut record = RecordedState {
            cluster_id: Some(7),
            members: BTreeSet::from([0]),
            ..RecordedState::default()
        };
        assert!(is_expected_cluster(&record, &list(7)));
        assert!(!is_expected_cluster(&record, &list(8)));
        record.members.clear();
        assert!(is_expected_cluster(&record, &list(8)));
    }

    #[test]
    fn a_new_cluster_does_not_query_pods_that_have_not_started() {
        let pending = serde_json::json!({ "status": { "phase": "Pending" } });
        let pods = BTreeMap::from([(0, serde_json::from_value(pending).unwrap())]);
        assert!(member_ordinals(&pods, &BTreeSet::new(), &RecordedState::default()).is_empty());
    }

    #[test]
    fn a_new_cluster_does_not_query_terminating_pods() {
        let pods = BTreeMap::from([(0, Pod::default()), (1, Pod::default())]);
        let terminating = BTreeSet::from([1]);
        let mut record = RecordedState::default();
        assert_eq!(member_ordinals(&pods, &terminating, &record), [0]);
        // A member whose pod is terminating still serves.
        record.cluster_id = Some(7);
        assert_eq!(member_ordinals(&pods, &terminating, &record), [0, 1]);
    }
}
