//! Collects what the plan needs to decide about the maintenance of a cluster, as part of its
//! observation. Most of it is in the statuses that the members have already sent. Further requests
//! are sent only when they are needed: for hashes during the alarm `CORRUPT`, for the largest group
//! of keys when the store is full, and for the disk usage if the spec refers to it.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_crd::MetaStoreCluster;
use metastore_plan::build::client_url;
use metastore_plan::{AlarmKind, ClusterObject, DataHash, MaintenanceState, MemberId, Ordinal};
use metastore_proto::etcdserverpb::StatusResponse;

use super::member_metrics::disk_usage;
use super::members::MemberResponses;
use crate::members::MemberClient;
use crate::observe::interpret::cluster::ordinal;
use crate::observe::interpret::maintenance::{
    alarms, database_size, largest_group, required_memory, revision, revision_at,
};

/// Returns the state from which the plan decides about maintenance: alarms, sizes, and the times of
/// the last defragmentation and compaction.
pub(crate) async fn observe_maintenance(
    object: &MetaStoreCluster,
    cluster: &ClusterObject,
    responses: &MemberResponses,
) -> MaintenanceState {
    let members = &responses.members;
    let statuses = &responses.statuses;
    let has_quorum = responses.list.is_some();

    // Only a quorum knows whether an alarm is still active.
    let alarms = if has_quorum {
        alarms(statuses)
    } else {
        Vec::new()
    };
    let is_inconsistent = alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
    let hashes = if is_inconsistent {
        hashes(cluster, members, statuses).await
    } else {
        BTreeMap::new()
    };

    // A store that recovers rejects writes at its quota without an alarm, so the sizes count, too.
    let is_full = alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace)
        || has_quorum
            && statuses
                .values()
                .any(|status| database_size(status).is_full());
    let groups = if is_full {
        members.groups().await.unwrap_or_default()
    } else {
        Vec::new()
    };

    let disk_usage = disk_usage(cluster, statuses.keys().copied().collect()).await;
    let recorded = object.status.clone().unwrap_or_default();
    let last_defragmented = recorded.members.iter().filter_map(|member| {
        let time = member.last_defragment_time.as_ref()?;
        Some((
            ordinal(&member.name, &object.name_any())?,
            time.0.as_second(),
        ))
    });

    MaintenanceState {
        // The plan reads no clock, so it gets the time here, together with the start of the
        // contact.
        now: Timestamp::now().as_second(),
        observed_since: crate::contact::since(),
        revision: statuses.values().filter_map(revision).max().unwrap_or(0),
        database_sizes: statuses
            .iter()
            .map(|(ordinal, status)| (*ordinal, database_size(status)))
            .collect(),
        disk_usage,
        required_memory: statuses
            .iter()
            .filter_map(|(ordinal, status)| Some((*ordinal, required_memory(status)?)))
            .collect(),
        alarms,
        largest_group: largest_group(&groups),
        hashes,
        defragmented: last_defragmented.collect(),
        compacted: recorded.compaction.as_ref().map(revision_at),
        // These are earlier revisions with their times. A compaction by time needs them.
        revisions: recorded.revisions.iter().map(revision_at).collect(),
    }
}

/// Returns the hashes of the voters' data up to the lowest of their revisions, by member ID. They
/// are needed during the alarm `CORRUPT`. The cluster rejects writes while that alarm is active, so
/// slow members catch up, and that revision soon is the newest one.
async fn hashes(
    cluster: &ClusterObject,
    members: &MemberClient,
    statuses: &BTreeMap<Ordinal, StatusResponse>,
) -> BTreeMap<MemberId, DataHash> {
    let voters = statuses.iter().filter(|(_, status)| !status.is_learner);
    let voters: Vec<(Ordinal, i64)> = voters
        .filter_map(|(ordinal, status)| Some((*ordinal, revision(status)?)))
        .collect();
    let Some(revision) = voters.iter().map(|(_, revision)| *revision).min() else {
        return BTreeMap::new();
    };

    let mut requests = Vec::new();
    for (ordinal, _) in voters {
        let url = client_url(cluster, &cluster.name_of(ordinal));
        let members = members.clone();
        requests.push(async move {
            let response = members.hash(&url, revision).await.ok()?;
            let hash = DataHash {
                compacted: response.compact_revision,
                hash: response.hash,
            };
            Some((MemberId::new(response.header?.member_id), hash))
        });
    }
    join_all(requests).await.into_iter().flatten().collect()
}
