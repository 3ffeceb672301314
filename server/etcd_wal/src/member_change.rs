//! Converts an entry of etcd's log that changes the members to a request of MetaStore (etcd:
//! `applyConfChange` in `server/etcdserver/server.go`). `command.rs` calls this during an import.
//!
//! In etcd such a change takes effect when it is applied, and the same is true of the request.

use bytes::Bytes;
use metastore_proto::commandpb::command::Request;
use metastore_proto::commandpb::{MemberAdd, MemberPromote, MemberRemove, MemberUpdate};
use prost::Message;
use serde::Deserialize;

use crate::message::{ConfChange, change};

/// The field of a `ConfChange` that raft does not read. etcd stores the member in it, as JSON.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChangeContext {
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) member: Bytes,
}

/// The content of that JSON (`ConfigChangeContext` in
/// `server/etcdserver/api/membership/cluster.go`).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ChangedMember {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(default)]
    is_learner: bool,
    #[serde(default)]
    is_promote: bool,
}

/// Returns the request for the data of an entry, or none if the data is invalid.
pub(crate) fn to_request(data: &Bytes) -> Option<Request> {
    let ConfChange { kind, member_id } = ConfChange::decode(data.clone()).ok()?;
    if kind == change::REMOVE {
        return Some(Request::MemberRemove(MemberRemove { member_id }));
    }

    let context = ChangeContext::decode(data.clone()).ok()?;
    let member: ChangedMember = serde_json::from_slice(&context.member).ok()?;
    let peer_urls = member.peer_urls.unwrap_or_default();

    match kind {
        change::ADD_VOTER | change::ADD_LEARNER if member.is_promote => {
            Some(Request::MemberPromote(MemberPromote { member_id }))
        }
        change::ADD_VOTER | change::ADD_LEARNER => Some(Request::MemberAdd(MemberAdd {
            member_id,
            peer_urls,
            is_learner: member.is_learner,
            // etcd's limit for learners is a flag, which the log does not contain. So no limit
            // applies.
            learners_max: u32::MAX,
        })),
        change::UPDATE => Some(Request::MemberUpdate(MemberUpdate {
            member_id,
            peer_urls,
        })),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a change of the member 7 as etcd does.
    fn encode(kind: i32, member: &str) -> Bytes {
        let change = ConfChange { kind, member_id: 7 };
        let context = ChangeContext {
            member: Bytes::copy_from_slice(member.as_bytes()),
        };
        [change.encode_to_vec(), context.encode_to_vec()]
            .concat()
            .into()
    }

    #[test]
    fn converts_all_member_changes() {
        let peer_urls = vec!["http://a:2380".to_owned()];
        let add = |is_learner| {
            Request::MemberAdd(MemberAdd {
                member_id: 7,
                peer_urls: peer_urls.clone(),
                is_learner,
                learners_max: u32::MAX,
            })
        };
        let update = MemberUpdate {
            member_id: 7,
            peer_urls: peer_urls.clone(),
        };
        for (kind, member, expected) in [
            (
                change::ADD_VOTER,
                r#"{"id":7,"peerURLs":["http://a:2380"]}"#,
                add(false),
            ),
            (
                change::ADD_LEARNER,
                r#"{"id":7,"peerURLs":["http://a:2380"],"isLearner":true}"#,
                add(true),
            ),
            (
                change::ADD_VOTER,
                r#"{"id":7,"peerURLs":null,"isPromote":true}"#,
                Request::MemberPromote(MemberPromote { member_id: 7 }),
            ),
            (
                change::UPDATE,
                r#"{"id":7,"peerURLs":["http://a:2380"],"name":"a"}"#,
                Request::MemberUpdate(update),
            ),
            (
                change::REMOVE,
                "",
                Request::MemberRemove(MemberRemove { member_id: 7 }),
            ),
        ] {
            assert_eq!(to_request(&encode(kind, member)), Some(expected));
        }
        assert_eq!(to_request(&encode(change::ADD_VOTER, "{")), None);
        assert_eq!(to_request(&encode(9, "{}")), None);
    }
}
