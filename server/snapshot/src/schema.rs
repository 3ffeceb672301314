//! The names of the buckets and keys in etcd's database, and the encoding of their rows. The
//! reading and the writing of snapshot files share them (etcd: `server/storage/schema`,
//! `server/storage/mvcc/revision.go`).

use metastore_mvcc::Revision;
use metastore_proto::etcdserverpb::Member;
use prost::Message;
use serde::Serialize;

pub(crate) mod bucket {
    pub(crate) const ALARM: &str = "alarm";
    pub(crate) const AUTH: &str = "auth";
    pub(crate) const AUTH_ROLES: &str = "authRoles";
    pub(crate) const AUTH_USERS: &str = "authUsers";
    pub(crate) const CLUSTER: &str = "cluster";
    pub(crate) const KEY: &str = "key";
    pub(crate) const LEASE: &str = "lease";
    pub(crate) const MEMBERS: &str = "members";
    pub(crate) const MEMBERS_REMOVED: &str = "members_removed";
    pub(crate) const META: &str = "meta";
}

// The fixed keys in the buckets `auth`, `cluster` and `meta`.
pub(crate) const AUTH_ENABLED: &[u8] = b"authEnabled";
pub(crate) const AUTH_REVISION: &[u8] = b"authRevision";
pub(crate) const CLUSTER_VERSION: &[u8] = b"clusterVersion";
pub(crate) const CONF_STATE: &[u8] = b"confState";
pub(crate) const CONSISTENT_INDEX: &[u8] = b"consistent_index";
pub(crate) const DOWNGRADE: &[u8] = b"downgrade";
pub(crate) const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";
pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub(crate) const STORAGE_VERSION: &[u8] = b"storageVersion";
pub(crate) const TERM: &[u8] = b"term";
/// The value of each entry in the bucket of removed members.
pub(crate) const REMOVED: &[u8] = b"removed";

/// The length of a revision as a key: the main revision (8), `_`, and the sub revision (8).
pub(crate) const REVISION_BYTES: usize = 17;
/// The byte that follows the revision in the key of a deletion.
const DELETION: u8 = b't';

/// Returns the key of a record in the bucket `key`.
pub(crate) fn record_key(revision: Revision, deletion: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(REVISION_BYTES + 1);
    key.extend_from_slice(&revision.main.to_be_bytes());
    key.push(b'_');
    key.extend_from_slice(&u64::from(revision.sub).to_be_bytes());
    if deletion {
        key.push(DELETION);
    }
    key
}

/// Decodes the key of a record into its revision and whether it is a deletion. Returns `None` if
/// the key is invalid.
pub(crate) fn read_record_key(key: &[u8]) -> Option<(Revision, bool)> {
    let (main, rest) = key.split_first_chunk::<8>()?;
    let (sub, mark) = rest.strip_prefix(b"_")?.split_first_chunk::<8>()?;
    let revision = Revision {
        main: i64::from_be_bytes(*main),
        sub: u32::try_from(u64::from_be_bytes(*sub)).ok()?,
    };
    match mark {
        // The maximum values are invalid, because every revision must have a next one.
        _ if revision.main < 0 || revision.main == i64::MAX || revision.sub == u32::MAX => None,
        [] => Some((revision, false)),
        [DELETION] => Some((revision, true)),
        _ => None,
    }
}

/// A lease (`server/lease/leasepb/lease.proto`).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseRow {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl: i64,
    #[prost(int64, tag = "3")]
    pub(crate) remaining: i64,
}

/// A member (`Member` in `server/etcdserver/api/membership/member.go`).
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MemberRow<'m> {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: &'m [String],
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'m str,
    #[serde(rename = "clientURLs", skip_serializing_if = "<[String]>::is_empty")]
    client_urls: &'m [String],
}

/// The voters and learners (`ConfState` of go.etcd.io/raft).
#[derive(Serialize)]
struct ConfState {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    voters: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    learners: Vec<u64>,
    auto_leave: bool,
}

pub(crate) fn member_key(id: u64) -> Vec<u8> {
    format!("{id:x}").into_bytes()
}

pub(crate) fn member_row(member: &Member) -> Vec<u8> {
    to_json(&MemberRow {
        id: member.id,
        peer_urls: &member.peer_urls,
        is_learner: member.is_learner,
        name: &member.name,
        client_urls: &member.client_urls,
    })
}

/// Encodes the voters and learners.
pub(crate) fn conf_state(members: &[Member]) -> Vec<u8> {
    let ids = |learners: bool| {
        let selected = members
            .iter()
            .filter(|member| member.is_learner == learners);
        selected.map(|member| member.id).collect()
    };
    to_json(&ConfState {
        voters: ids(false),
        learners: ids(true),
        auto_leave: false,
    })
}

fn to_json(row: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(row).expect("texts and numbers are JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keys_round_trip() {
        let revision = Revision { main: 2, sub: 7 };
        for deletion in [false, true] {
            let key = record_key(revision, deletion);
            assert_eq!(read_record_key(&key), Some((revision, deletion)));
            assert_eq!(read_record_key(&key[..16]), None);
            assert_eq!(read_record_key(&[&key[..], b"x"].concat()), None);
        }
        assert_eq!(read_record_key(&[0xff; 17]), None);
        for (main, sub) in [(i64::MAX, 0), (2, u32::MAX)] {
            let key = record_key(Revision { main, sub }, false);
            assert_eq!(read_record_key(&key), None);
        }
    }

    /// The values are from a file of etcd 3.7.3.
    #[test]
    fn members_read_as_in_etcd() {
        let member = Member {
            id: 3_319_814_642_761_637_952,
            name: "m1".to_owned(),
            peer_urls: vec!["http://127.0.0.1:23800".to_owned()],
            client_urls: vec!["http://127.0.0.1:23790".to_owned()],
            is_learner: false,
        };
        assert_eq!(member_key(member.id), b"2e1259d415f2a040");
        assert_eq!(
            String::from_utf8(member_row(&member)).expect("text"),
            r#"{"id":3319814642761637952,"peerURLs":["http://127.0.0.1:23800"],"name":"m1","clientURLs":["http://127.0.0.1:23790"]}"#
        );
        assert_eq!(
            String::from_utf8(conf_state(&[member])).expect("text"),
            r#"{"voters":[3319814642761637952],"auto_leave":false}"#
        );
    }
}
