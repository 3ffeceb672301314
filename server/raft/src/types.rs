//! openraft's types for MetaStore, and their encoding.
//!
//! Guarantees that an entry has the same encoding in the log and in messages to other members.
//! openraft's own types are never serialized, because they change between its releases.

pub(crate) mod error_cause;
mod membership;
mod proposal;
mod runtime;
mod watch_channel;

use std::io;

use bytes::Bytes;
use metastore_member_id::MemberId;
use metastore_state_machine::AppliedState;
use openraft::EntryPayload;
use openraft::impls::leader_id_std;
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf, VoteOf};

pub use error_cause::ErrorCause;
pub use membership::{PeerNode, decode_stored_membership, encode_stored_membership};
pub use proposal::Proposal;

openraft::declare_raft_types!(
    /// The types of MetaStore's raft group. There is one leader per term, so a log id is etcd's
    /// (term, index).
    pub TypeConfig:
        D = Proposal,
        R = (),
        NodeId = MemberId,
        Node = PeerNode,
        LeaderId = leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = runtime::RaftRuntime,
        ErrorSource = ErrorCause,
);

/// The id of a log entry: term and index.
pub type LogId = LogIdOf<TypeConfig>;
/// A vote: term, the member it is for, and whether a quorum granted it.
pub type Vote = VoteOf<TypeConfig>;
/// An entry of the log. It is not defined as `EntryOf<TypeConfig>`, because that alias names an
/// associated type. The compiler would reject an implementation of a trait for it, as one that
/// might apply to any type of another crate.
pub type Entry = openraft::Entry<CommittedLeaderId, EntryPayload<Proposal, Membership>>;
/// The voters and the learners.
pub type Membership = openraft::Membership<MemberId, PeerNode>;
/// A membership and the log id that set it.
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
/// The last log id of a snapshot and its membership.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
/// The part of a leader id that a log id contains, which is the term.
pub type CommittedLeaderId = openraft::vote::leader_id_std::CommittedLeaderId<u64>;

#[must_use]
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The entry has no kind byte.
    #[error("empty entry")]
    Empty,
    /// A later version wrote the entry.
    #[error("entry of unknown kind {0}, written by a newer version")]
    UnknownKind(u8),
    /// The content does not match the kind.
    #[error("malformed {what}: {reason}")]
    Malformed { what: &'static str, reason: String },
}

/// The first byte of an encoded entry, which determines what follows. The numbers are never reused.
pub(crate) mod kind {
    /// Nothing follows. This is the first entry of a new leader.
    pub(crate) const BLANK: u8 = 1;
    /// An encoded `commandpb.Entry` follows.
    pub(crate) const PROPOSAL: u8 = 2;
    /// An encoded membership follows.
    pub(crate) const MEMBERSHIP: u8 = 3;
}

/// Encodes an entry without its id, as the log stores it and peers receive it: a kind byte, then
/// the content. A proposal is not copied.
#[must_use]
pub fn encode_entry(entry: &Entry) -> Bytes {
    match &entry.payload {
        EntryPayload::Blank => Bytes::from_static(&[kind::BLANK]),
        EntryPayload::Normal(proposal) => proposal.tagged_bytes().clone(),
        EntryPayload::Membership(membership) => {
            let mut bytes = vec![kind::MEMBERSHIP];
            membership::encode_into(membership, &mut bytes);
            bytes.into()
        }
    }
}

/// Returns the snapshot metadata of an applied state: its last log id and the membership.
pub(crate) fn position_of(applied_state: &AppliedState) -> io::Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: applied_state
            .applied
            .map(|position| log_id(position.term, position.index)),
        last_membership: stored_membership_of(applied_state.raft_membership.as_deref())?,
    })
}

/// Decodes the membership of a state. Without bytes, returns the empty membership.
pub(crate) fn stored_membership_of(bytes: Option<&[u8]>) -> io::Result<StoredMembership> {
    match bytes {
        Some(bytes) => decode_stored_membership(bytes).map_err(io::Error::other),
        None => Ok(StoredMembership::default()),
    }
}

/// Decodes the result of [`encode_entry`]. A proposal keeps `data` and is decoded when it is first
/// needed.
///
/// # Errors
/// `data` is malformed, or of a kind that this version does not know.
pub fn decode_entry(log_id: LogId, data: Bytes) -> Result<Entry, DecodeError> {
    let payload = match data.first() {
        None => return Err(DecodeError::Empty),
        Some(&kind::BLANK) if data.len() == 1 => EntryPayload::Blank,
        Some(&kind::BLANK) => {
            return Err(DecodeError::Malformed {
                what: "blank entry",
                reason: format!("{} bytes", data.len()),
            });
        }
        Some(&kind::PROPOSAL) => EntryPayload::Normal(Proposal::from_tagged(data)),
        Some(&kind::MEMBERSHIP) => EntryPayload::Membership(membership::decode(&data[1..])?),
        Some(&other) => return Err(DecodeError::UnknownKind(other)),
    };
    Ok(Entry { log_id, payload })
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use metastore_proto::commandpb;

    use super::*;

    #[test]
    fn decodes_every_kind_of_entry() {
        let node = |name: &str| PeerNode {
            name: name.into(),
            peer_urls: [format!("http://{name}:2380")].into(),
        };
        let [a, b, c] = [1, 2, u64::MAX].map(MemberId::new);
        let nodes = BTreeMap::from([(a, node("a")), (b, node("b")), (c, node("c"))]);
        let joint =
            Membership::new(vec![BTreeSet::from([a]), BTreeSet::from([a, b])], nodes).unwrap();
        let proposal = Proposal::without_client([commandpb::Command::default()]);
        for (log_id, payload) in [
            (log_id(0, 0), EntryPayload::Membership(joint)),
            (log_id(1, 1), EntryPayload::Blank),
            (log_id(3, 2), EntryPayload::Normal(proposal)),
        ] {
            let entry = Entry { log_id, payload };
            assert_eq!(decode_entry(log_id, encode_entry(&entry)).unwrap(), entry);
        }
    }

    #[test]
    fn rejects_unknown_kinds_of_entries() {
        let error = |bytes: &[u8]| decode_entry(log_id(1, 1), bytes.to_vec().into()).err();
        assert_eq!(error(&[9, 1, 2]), Some(DecodeError::UnknownKind(9)));
        assert_eq!(error(&[]), Some(DecodeError::Empty));
        assert!(error(&[kind::BLANK, 0]).is_some());
        assert!(error(&[kind::MEMBERSHIP, 0xff]).is_some());
    }

    #[test]
    fn ids_order_by_term_and_then_index() {
        assert!(log_id(1, 9) < log_id(2, 3));
        assert!(log_id(2, 3) < log_id(2, 4));
        assert_eq!(log_id(4, 5).committed_leader_id().term, 4);
    }
}
