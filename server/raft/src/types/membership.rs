//! A member as openraft knows it, and the encoding of a membership for the log, the state and
//! snapshots.
//!
//! The encoding is protobuf, so that fields can be added. It is written by hand, so that it does
//! not depend on openraft's types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use metastore_member_id::MemberId;
use prost::Message;

use super::{DecodeError, LogId, Membership, StoredMembership, log_id};

/// The name and the peer URLs of a member. Every member knows these from its flags alone, so all
/// bootstrapping members write the same first entry.
///
/// On a follower, openraft clones the leader's `PeerNode` ten times for each log entry, so clones
/// share their content.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerNode {
    pub name: Arc<str>,
    pub peer_urls: Arc<[String]>,
}

impl fmt::Display for PeerNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.peer_urls.join(","))
    }
}

#[derive(Clone, PartialEq, Message)]
struct MembershipBytes {
    /// One set of voters, or two during a membership change.
    #[prost(message, repeated, tag = "1")]
    configs: Vec<Voters>,
    #[prost(message, repeated, tag = "2")]
    nodes: Vec<NodeBytes>,
    /// The log id of the entry that has set the membership. Only stored memberships have it.
    #[prost(message, optional, tag = "3")]
    set_at: Option<LogIdBytes>,
}

#[derive(Clone, PartialEq, Message)]
struct Voters {
    #[prost(fixed64, repeated, tag = "1")]
    ids: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct NodeBytes {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, repeated, tag = "3")]
    peer_urls: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct LogIdBytes {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    index: u64,
}

impl MembershipBytes {
    fn of(membership: &Membership, set_at: Option<LogId>) -> Self {
        let configs = membership.get_joint_config();
        Self {
            configs: configs
                .iter()
                .map(|ids| Voters {
                    ids: ids.iter().map(|id| id.get()).collect(),
                })
                .collect(),
            nodes: membership
                .nodes()
                .map(|(id, node)| NodeBytes {
                    id: id.get(),
                    name: node.name.to_string(),
                    peer_urls: node.peer_urls.to_vec(),
                })
                .collect(),
            set_at: set_at.map(|id| LogIdBytes {
                term: id.committed_leader_id().term,
                index: id.index,
            }),
        }
    }

    fn membership(self) -> Result<Membership, DecodeError> {
        if self.configs.is_empty() && self.nodes.is_empty() {
            return Ok(Membership::default());
        }
        let voters =
            |voters: Voters| BTreeSet::from_iter(voters.ids.into_iter().map(MemberId::new));
        let node = |node: NodeBytes| {
            let name = node.name.into();
            let peer_urls = node.peer_urls.into();
            (MemberId::new(node.id), PeerNode { name, peer_urls })
        };
        let configs = self.configs.into_iter().map(voters).collect();
        let nodes: BTreeMap<MemberId, PeerNode> = self.nodes.into_iter().map(node).collect();
        Membership::new(configs, nodes).map_err(malformed)
    }
}

fn malformed(error: impl ToString) -> DecodeError {
    DecodeError::Malformed {
        what: "membership",
        reason: error.to_string(),
    }
}

pub(super) fn encode_into(membership: &Membership, bytes: &mut Vec<u8>) {
    MembershipBytes::of(membership, None).encode_raw(bytes);
}

/// Decodes what [`encode_into`] has written.
pub(super) fn decode(bytes: &[u8]) -> Result<Membership, DecodeError> {
    MembershipBytes::decode(bytes)
        .map_err(malformed)?
        .membership()
}

/// Encodes a membership with its log id, for snapshots and the applied state.
#[must_use]
pub fn encode_stored_membership(stored: &StoredMembership) -> Vec<u8> {
    MembershipBytes::of(stored.membership(), *stored.log_id()).encode_to_vec()
}

/// Decodes the result of [`encode_stored_membership`]. Without bytes, returns the empty membership.
///
/// # Errors
/// The bytes are malformed, or name a voter that is not a member.
pub fn decode_stored_membership(bytes: &[u8]) -> Result<StoredMembership, DecodeError> {
    let read = MembershipBytes::decode(bytes).map_err(malformed)?;
    let set_at = read.set_at.as_ref().map(|id| log_id(id.term, id.index));
    Ok(StoredMembership::new(set_at, read.membership()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_membership_contains_its_log_id() {
        let node = PeerNode {
            name: "five".into(),
            peer_urls: ["http://h:1".to_owned()].into(),
        };
        let id = MemberId::new(5);
        let nodes = BTreeMap::from([(id, node)]);
        let membership = Membership::new(vec![BTreeSet::from([id])], nodes).unwrap();
        for stored in [
            StoredMembership::new(Some(log_id(0, 0)), membership.clone()),
            StoredMembership::new(None, membership),
            StoredMembership::default(),
        ] {
            assert_eq!(
                decode_stored_membership(&encode_stored_membership(&stored)).unwrap(),
                stored
            );
        }
        assert_eq!(
            decode_stored_membership(&[]).unwrap(),
            StoredMembership::default()
        );
    }

    #[test]
    fn rejects_voters_that_are_not_members() {
        let bytes = MembershipBytes {
            configs: vec![Voters { ids: vec![1] }],
            nodes: vec![],
            set_at: None,
        };
        assert!(decode(&bytes.encode_to_vec()).is_err());
    }
}
