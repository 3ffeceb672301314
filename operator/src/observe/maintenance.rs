//! Reads the state that maintenance needs from the members.

use std::collections::BTreeMap;

use futures::future::join_all;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use metastore_crd::{MetaStoreCluster, RevisionAtTime};
use metastore_plan::build::client_url;
use metastore_plan::{
    Alarm, AlarmKind, ClusterObject, DataHash, DatabaseSize, MaintenanceState, Ordinal, RevisionAt,
};
use metastore_proto::etcdserverpb::{AlarmType, StatusResponse};
use metastore_proto::metastorepb::GroupUsage;
use metastore_proto::printable_key;

use super::cluster::ordinal;
use super::member_metrics::disk_usage;
use super::members::MemberResponses;
use crate::members::MemberClient;

/// Maximum length of a group's prefix in a message. Clients choose the prefixes, and the size of a
/// condition is limited.
const MAX_GROUP_NAME_BYTES: usize = 256;

/// Returns the state from which the plan decides about maintenance: alarms, sizes, and the times of
/// the last defragmentation and compaction.
pub(super) async fn observe_maintenance(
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
        revisions: recorded.revisions.iter().map(revision_at).collect(),
    }
}

fn revision(status: &StatusResponse) -> Option<i64> {
    Some(status.header.as_ref()?.revision)
}

/// Returns the memory that a member needs, in bytes.
fn required_memory(status: &StatusResponse) -> Option<u64> {
    let bytes = u64::try_from(status.required_memory).ok()?;
    (bytes > 0).then_some(bytes)
}

fn database_size(status: &StatusResponse) -> DatabaseSize {
    DatabaseSize {
        total: status.db_size,
        in_use: status.size_without_history(),
        quota: Some(status.db_size_quota).filter(|quota| *quota > 0),
    }
}

/// Returns the prefix of the first group that is not a sum of several, as text for messages.
fn largest_group(groups: &[GroupUsage]) -> Option<String> {
    let group = groups.iter().find(|group| !group.is_other)?;
    let mut name = printable_key(&group.prefix);
    if name.len() > MAX_GROUP_NAME_BYTES {
        name.truncate(name.floor_char_boundary(MAX_GROUP_NAME_BYTES));
        name.push('…');
    }
    Some(name)
}

fn revision_at(recorded: &RevisionAtTime) -> RevisionAt {
    RevisionAt {
        revision: recorded.revision,
        at: recorded.time.0.as_second(),
    }
}

/// Returns a revision and its time for the status; `None` if the time is out of range.
pub(crate) fn revision_status(recorded: RevisionAt) -> Option<RevisionAtTime> {
    Some(RevisionAtTime {
        revision: recorded.revision,
        time: Time(Timestamp::from_second(recorded.at).ok()?),
    })
}

/// Returns the active alarms according to the member with the highest applied index.
pub(crate) fn alarms(statuses: &BTreeMap<Ordinal, StatusResponse>) -> Vec<Alarm> {
    let newest = statuses
        .values()
        .max_by_key(|status| status.applied_position());
    let errors = newest.iter().flat_map(|status| &status.errors);
    errors.filter_map(|error| alarm(error)).collect()
}

/// Parses an alarm among a member's errors: `memberID:17 alarm:NOSPACE`.
fn alarm(error: &str) -> Option<Alarm> {
    let (member, kind) = error.strip_prefix("memberID:")?.split_once(" alarm:")?;
    let kind = match AlarmType::from_str_name(kind)? {
        AlarmType::Nospace => AlarmKind::NoSpace,
        AlarmType::Corrupt => AlarmKind::Corrupt,
        AlarmType::None => return None,
    };
    let member = member.parse().ok()?;
    Some(Alarm { kind, member })
}

/// Returns the hashes of the voters' data up to a common revision, by member ID. They are needed
/// during the alarm `CORRUPT`. The cluster rejects writes while that alarm is active, so slow
/// members catch up.
async fn hashes(
    cluster: &ClusterObject,
    members: &MemberClient,
    statuses: &BTreeMap<Ordinal, StatusResponse>,
) -> BTreeMap<u64, DataHash> {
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
            Some((response.header?.member_id, hash))
        });
    }
    join_all(requests).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_not_in_use_in_any_version() {
        for (db_size_in_use, history_size) in [(900, 600), (300, 0)] {
            let size = database_size(&StatusResponse {
                db_size: 900,
                db_size_in_use,
                history_size,
                ..StatusResponse::default()
            });
            assert_eq!((size.total, size.in_use), (900, 300));
        }
    }

    #[test]
    fn the_name_of_the_largest_group_is_printable_and_short() {
        let group = |prefix: &str, is_other| GroupUsage {
            prefix: prefix.to_owned().into(),
            is_other,
            ..GroupUsage::default()
        };
        let groups = [group("", true), group("/a\n/", false), group("/b/", false)];
        assert_eq!(largest_group(&groups).unwrap(), r"/a\n/");
        let long = largest_group(&[group(&"键".repeat(1_000), false)]);
        assert_eq!(long.unwrap(), format!("{}…", "键".repeat(85)));
        assert_eq!(largest_group(&[]), None);
    }

    #[test]
    fn uses_the_alarms_of_the_most_advanced_member() {
        let status = |raft_applied_index, errors: &[&str]| StatusResponse {
            raft_applied_index,
            errors: errors.iter().map(|error| (*error).to_owned()).collect(),
            ..StatusResponse::default()
        };
        let no_leader = "etcdserver: no leader";
        let no_space = "memberID:10276657743932975437 alarm:NOSPACE";
        let statuses = [
            (0, status(7, &["memberID:17 alarm:CORRUPT"])),
            (1, status(9, &[no_leader, no_space])),
        ];
        let expected = Alarm {
            kind: AlarmKind::NoSpace,
            member: 10_276_657_743_932_975_437,
        };
        assert_eq!(alarms(&statuses.into()), [expected]);
        assert!(alarms(&BTreeMap::new()).is_empty());
    }
}
