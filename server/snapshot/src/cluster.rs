//! Reads what a database of etcd contains about its cluster: the members, the versions, and the
//! position in the raft log. An import of etcd's data directory needs this to continue the same
//! cluster.

use metastore_proto::etcdserverpb::Member;
use serde::Deserialize;

use crate::schema::{self, bucket};
use crate::{Error, SnapshotFile};

/// The cluster in a database of etcd.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EtcdCluster {
    /// The members by ascending id.
    pub members: Vec<Member>,
    /// The IDs of the members that were removed.
    pub removed: Vec<u64>,
    /// The version that all members supported, as `major.minor.patch`.
    pub cluster_version: Option<String>,
    /// The target version of an enabled downgrade, in the same format.
    pub downgrade_target: Option<String>,
    /// The index of the last log entry that the database includes, counted from 1; 0 if there is
    /// none.
    pub consistent_index: u64,
    /// The term of this entry; 0 if etcd was older than version 3.5.
    pub term: u64,
}

/// A member (`Member` in `server/etcdserver/api/membership/member.go`).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct MemberRow {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(default)]
    is_learner: bool,
    #[serde(default)]
    name: String,
    #[serde(rename = "clientURLs")]
    client_urls: Option<Vec<String>>,
}

/// A downgrade (`DowngradeInfo` in `server/etcdserver/version/downgrade.go`).
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct DowngradeRow {
    target_version: String,
    enabled: bool,
}

impl EtcdCluster {
    /// Reads the cluster from the buckets of a database.
    pub fn read_from(source: &SnapshotFile) -> Result<Self, Error> {
        let mut cluster = Self::default();
        source.for_each(bucket::MEMBERS, &mut |key, row| {
            let member = read_member(row).filter(|member| schema::member_key(member.id) == key);
            let member = member.ok_or_else(|| Error::corrupt(bucket::MEMBERS, key))?;
            cluster.members.push(member);
            Ok(())
        })?;
        cluster.members.sort_by_key(|member| member.id);

        source.for_each(bucket::MEMBERS_REMOVED, &mut |key, _| {
            let id = str::from_utf8(key).ok();
            let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
            let id = id.ok_or_else(|| Error::corrupt(bucket::MEMBERS_REMOVED, key))?;
            cluster.removed.push(id);
            Ok(())
        })?;

        source.for_each(bucket::CLUSTER, &mut |key, value| {
            let corrupt = || Error::corrupt(bucket::CLUSTER, key);
            if key == schema::CLUSTER_VERSION {
                let version = String::from_utf8(value.to_vec()).map_err(|_| corrupt())?;
                cluster.cluster_version = Some(version);
            } else if key == schema::DOWNGRADE {
                let row: DowngradeRow = serde_json::from_slice(value).map_err(|_| corrupt())?;
                cluster.downgrade_target = row.enabled.then_some(row.target_version);
            }
            Ok(())
        })?;

        source.for_each(bucket::META, &mut |key, value| {
            let field = match key {
                schema::CONSISTENT_INDEX => &mut cluster.consistent_index,
                schema::TERM => &mut cluster.term,
                _ => return Ok(()),
            };
            let number = value.try_into();
            *field = u64::from_be_bytes(number.map_err(|_| Error::corrupt(bucket::META, key))?);
            Ok(())
        })?;
        Ok(cluster)
    }
}

fn read_member(row: &[u8]) -> Option<Member> {
    let row: MemberRow = serde_json::from_slice(row).ok()?;
    Some(Member {
        id: row.id,
        name: row.name,
        peer_urls: row.peer_urls.unwrap_or_default(),
        client_urls: row.client_urls.unwrap_or_default(),
        is_learner: row.is_learner,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_round_trips() {
        let learner = Member {
            id: u64::MAX,
            name: "m1".to_owned(),
            peer_urls: vec!["http://127.0.0.1:2380".to_owned()],
            client_urls: vec!["http://127.0.0.1:2379".to_owned()],
            is_learner: true,
        };
        let without_name = Member {
            id: 1,
            peer_urls: learner.peer_urls.clone(),
            ..Member::default()
        };
        for member in [learner, without_name] {
            assert_eq!(read_member(&schema::member_row(&member)), Some(member));
        }
        assert_eq!(read_member(b"{}"), None);
    }
}
