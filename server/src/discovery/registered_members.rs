//! Interprets the keys of a discovery registry, without I/O. The module `registry` fetches these
//! keys from another cluster. One key holds the size of the new cluster, and each member that has
//! registered has a key with its peer URLs.

use metastore_proto::etcdserverpb::RangeResponse;

use crate::config::parse_members;

const PREFIX: &str = "/_etcd/registry";

/// Why a registry rejects a member, with etcd's messages.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DiscoveryError {
    #[error("discovery: size key not found")]
    NoSize,
    #[error("discovery: size key is bad")]
    BadSize,
    #[error("discovery: cluster is full")]
    Full,
    #[error("discovery: invalid peer URL")]
    BadUrl,
    /// The flags are invalid for a client, or the registry rejects its credentials.
    #[error("{0}")]
    Client(String),
}

/// The keys that belong to one discovery token.
pub(super) struct RegistryKeys {
    /// The key whose value is the size of the cluster.
    pub(super) size: String,
    /// The prefix of all members' keys.
    pub(super) members: String,
    /// The key of this member.
    pub(super) local: String,
}

impl RegistryKeys {
    pub(super) fn new(token: &str, id: u64) -> Self {
        let cluster = join(&[PREFIX, token]);
        let members = join(&[&cluster, "members"]);
        Self {
            size: join(&[&cluster, "_config/size"]),
            local: join(&[&members, &format!("{id:x}")]),
            members,
        }
    }
}

/// Joins paths as Go's `path.Join` does, which removes empty parts and resolves `.` and `..`.
fn join(paths: &[&str]) -> String {
    let mut joined: Vec<&str> = Vec::new();
    for part in paths.iter().flat_map(|path| path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(joined.pop()),
            part => joined.push(part),
        }
    }
    format!("/{}", joined.join("/"))
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct RegisteredMember {
    key: String,
    /// The name and the peer URLs of the member, as `name=url,name=url`.
    urls: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct RegisteredMembers {
    /// The number of members that the new cluster is to have.
    pub(super) size: usize,
    /// The members in the order of their registration. There may be more than `size` if several
    /// have registered at the same time.
    pub(super) members: Vec<RegisteredMember>,
    /// The revision of the registry at which the members were read.
    pub(super) revision: i64,
}

impl RegisteredMembers {
    /// Interprets the registry's responses about the size and about the members.
    ///
    /// # Errors
    /// The size is missing or invalid, or the cluster is full without this member.
    pub(super) fn read(
        keys: &RegistryKeys,
        size: &RangeResponse,
        members: &RangeResponse,
    ) -> Result<Self, DiscoveryError> {
        let size = &size.kvs.first().ok_or(DiscoveryError::NoSize)?.value;
        let size = str::from_utf8(size).ok().and_then(|size| size.parse().ok());
        let size = size
            .filter(|size| *size > 0)
            .ok_or(DiscoveryError::BadSize)?;

        let mut by_revision: Vec<_> = members.kvs.iter().collect();
        by_revision.sort_by_key(|kv| kv.create_revision);
        let mut registered = Vec::new();
        for kv in by_revision {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
            let key = text(&kv.key);
            let urls = text(&kv.value);
            if urls.contains('=') {
                registered.push(RegisteredMember { key, urls });
            } else {
                tracing::warn!(key, "invalid peer info returned from discovery service");
            }
        }

        // A member that has not registered yet would get the next position.
        let position = registered.iter().position(|entry| entry.key == keys.local);
        if position.unwrap_or(registered.len()) >= size {
            return Err(DiscoveryError::Full);
        }

        let revision = members.header.as_ref().map_or(0, |header| header.revision);
        Ok(Self {
            size,
            members: registered,
            revision,
        })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.members.len() >= self.size
    }

    /// Returns the first `size` members, in the format of `--initial-cluster`.
    ///
    /// # Errors
    /// A member has registered an invalid URL.
    pub(super) fn initial_cluster(&self) -> Result<String, DiscoveryError> {
        let included = self.members.iter().take(self.size);
        let urls: Vec<&str> = included.map(|entry| entry.urls.as_str()).collect();
        let members = urls.join(",");
        parse_members(&members).map_err(|_| DiscoveryError::BadUrl)?;
        Ok(members)
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::ResponseHeader;
    use metastore_proto::mvccpb::KeyValue;

    use super::*;

    fn range_response(pairs: &[(&str, &str, i64)]) -> RangeResponse {
        let pair = |(key, value, revision): &(&str, &str, i64)| KeyValue {
            key: (*key).to_owned().into(),
            value: (*value).to_owned().into(),
            create_revision: *revision,
            ..KeyValue::default()
        };
        RangeResponse {
            header: Some(ResponseHeader {
                revision: 9,
                ..ResponseHeader::default()
            }),
            kvs: pairs.iter().map(pair).collect(),
            ..RangeResponse::default()
        }
    }

    const MEMBERS: [(&str, &str, i64); 4] = [
        ("/_etcd/registry/t/members/a", "m1=http://a:1", 5),
        ("/_etcd/registry/t/members/b", "no urls", 2),
        ("/_etcd/registry/t/members/c", " m3=http://c:1\n", 4),
        (
            "/_etcd/registry/t/members/d",
            "m4=http://d:1,m4=http://e:1",
            6,
        ),
    ];

    fn registered_members(size: &str, id: u64) -> Result<RegisteredMembers, DiscoveryError> {
        let size = range_response(&[("/_etcd/registry/t/_config/size", size, 1)]);
        RegisteredMembers::read(
            &RegistryKeys::new("t", id),
            &size,
            &range_response(&MEMBERS),
        )
    }

    #[test]
    fn the_keys_are_etcds() {
        let keys = RegistryKeys::new("t", 0x8e9e_05c5_2164_694d);
        assert_eq!(keys.size, "/_etcd/registry/t/_config/size");
        assert_eq!(keys.local, "/_etcd/registry/t/members/8e9e05c52164694d");
        assert_eq!(
            RegistryKeys::new("/a//./b/../c/", 1).members,
            "/_etcd/registry/a/c/members"
        );
    }

    #[test]
    fn the_first_registered_members_belong_to_the_cluster() {
        let registered = registered_members("2", 0xa).expect("a registered member");
        assert!(registered.is_complete());
        assert_eq!((registered.members.len(), registered.revision), (3, 9));
        let members = registered.initial_cluster();
        assert_eq!(members, Ok("m3=http://c:1,m1=http://a:1".to_owned()));
    }

    #[test]
    fn members_beyond_the_cluster_size_are_rejected() {
        assert_eq!(registered_members("2", 0xd), Err(DiscoveryError::Full));
        assert_eq!(registered_members("3", 0x7), Err(DiscoveryError::Full));
        assert!(registered_members("3", 0xd).is_ok_and(|members| members.is_complete()));
        assert!(registered_members("4", 0x7).is_ok_and(|members| !members.is_complete()));
    }

    #[test]
    fn a_size_is_a_number_above_zero() {
        for size in ["", "0", "-1", "3\n", "three"] {
            assert_eq!(
                registered_members(size, 0xa),
                Err(DiscoveryError::BadSize),
                "{size:?}"
            );
        }
        let none = RegisteredMembers::read(
            &RegistryKeys::new("t", 1),
            &range_response(&[]),
            &range_response(&[]),
        );
        assert_eq!(none, Err(DiscoveryError::NoSize));
    }
}
