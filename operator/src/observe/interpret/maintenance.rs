//! Interprets what members report for maintenance: their alarms, the sizes of their databases, and
//! the memory that they need. It also converts revisions with their times to and from the cluster's
//! status. `read/maintenance.rs` uses it in each observation.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::RevisionAtTime;
use metastore_plan::{Alarm, AlarmKind, DatabaseSize, MemberId, Ordinal, RevisionAt};
use metastore_proto::etcdserverpb::{AlarmType, StatusResponse};
use metastore_proto::metastorepb::GroupUsage;
use metastore_proto::printable_key;

/// Maximum length of a group's prefix in a message. Clients choose the prefixes, and the size of a
/// condition is limited.
const MAX_GROUP_NAME_BYTES: usize = 256;

pub(crate) fn revision(status: &StatusResponse) -> Option<i64> {
    Some(status.header.as_ref()?.revision)
}

/// Returns the memory that a member needs, in bytes; `None` if it does not report that.
pub(crate) fn required_memory(status: &StatusResponse) -> Option<u64> {
    let bytes = u64::try_from(status.required_memory).ok()?;
    (bytes > 0).then_some(bytes)
}

pub(crate) fn database_size(status: &StatusResponse) -> DatabaseSize {
    DatabaseSize {
        total: status.db_size,
        // This is what would remain after a compaction at the current revision.
        in_use: status.size_without_history(),
        quota: Some(status.db_size_quota).filter(|quota| *quota > 0),
    }
}

/// Returns the prefix of the largest group of keys, as text for messages. `groups` is sorted by
/// size, the largest first. An entry with `is_other` is the sum of several groups, and is skipped.
pub(crate) fn largest_group(groups: &[GroupUsage]) -> Option<String> {
    let group = groups.iter().find(|group| !group.is_other)?;
    let mut name = printable_key(&group.prefix);
    if name.len() > MAX_GROUP_NAME_BYTES {
        name.truncate(name.floor_char_boundary(MAX_GROUP_NAME_BYTES));
        name.push('…');
    }
    Some(name)
}

pub(crate) fn revision_at(recorded: &RevisionAtTime) -> RevisionAt {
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
    let member = MemberId::from_optional(member.parse().ok()?);
    Some(Alarm { kind, member })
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
            member: Some(MemberId::new(10_276_657_743_932_975_437)),
        };
        assert_eq!(alarms(&statuses.into()), [expected]);
        assert!(alarms(&BTreeMap::new()).is_empty());
    }
}
