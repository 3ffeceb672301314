//! The targets for fuzzing: the decoders of log entries and of messages between members. Each
//! target generates valid input, which the fuzzer mutates, and returns whether an input was
//! accepted.

use std::collections::{BTreeMap, BTreeSet};

use metastore_fuzzing::{Decoder, join_parts, split_parts};
use metastore_member_id::MemberId;
use metastore_proto::commandpb::{self, command::Request};
use metastore_proto::peerpb::{self, ProposeRequest, SnapshotHeader};
use metastore_proto::requests::{IntoOp, command, put, txn};
use openraft::EntryPayload;
use openraft::raft::{AppendError, AppendResult, VoteRequest, VoteResponse};
use prost::Message;

use crate::rpc::snapshot_receiver::rows_to_batch;
use crate::types::{
    self, Entry, Membership, PeerNode, Proposal, StoredMembership, TypeConfig, Vote,
};
use crate::wire;

/// Decodes an entry of the log.
pub const ENTRY: Decoder = Decoder {
    name: "log-entry",
    generate: || {
        entries()
            .map(|entry| types::encode_entry(&entry).to_vec())
            .into()
    },
    decode: |input| {
        let entry = types::decode_entry(types::log_id(1, 1), input.to_vec().into());
        entry.is_ok_and(|entry| is_readable(&entry))
    },
    memory_factor: OPERATION_FACTOR,
};

/// Decodes the requests of other members. The parts of the input are an append request, a proposal,
/// and a vote request.
pub const REQUESTS: Decoder = Decoder {
    name: "peer-requests",
    generate: || vec![requests()],
    decode: |input| {
        let parts = split_parts(input);
        let part = |at: usize| parts.get(at).copied().unwrap_or_default();
        let appended = peerpb::AppendRequest::decode(part(0)).is_ok_and(|request| {
            let request = wire::from_append_request(request);
            request.is_ok_and(|request| request.entries.iter().all(is_readable))
        });
        let proposed = ProposeRequest::decode(part(1))
            .is_ok_and(|request| Proposal::decode_checked(request.entry).is_ok());
        let voted = peerpb::VoteRequest::decode(part(2))
            .is_ok_and(|request| wire::from_vote_request(request).is_ok());
        appended && proposed && voted
    },
    memory_factor: OPERATION_FACTOR,
};

/// Decodes the responses of other members. The first part of the input is an append response, the
/// second one a vote response.
pub const RESPONSES: Decoder = Decoder {
    name: "peer-responses",
    generate: responses,
    decode: |input| {
        let parts = split_parts(input);
        let part = |at: usize| parts.get(at).copied().unwrap_or_default();
        let appended = peerpb::AppendResponse::decode(part(0))
            .is_ok_and(|response| wire::from_append_response(response).is_ok());
        let voted = peerpb::VoteResponse::decode(part(1))
            .is_ok_and(|response| wire::from_vote_response(response).is_ok());
        appended && voted
    },
    memory_factor: 10,
};

/// Decodes a snapshot that another member sends. The first part of the input is its header, and the
/// second part contains rows.
pub const SNAPSHOT: Decoder = Decoder {
    name: "peer-snapshot",
    generate: || vec![snapshot()],
    decode: |input| {
        let parts = split_parts(input);
        let part = |at: usize| parts.get(at).copied().unwrap_or_default();
        let is_header = SnapshotHeader::decode(part(0))
            .is_ok_and(|header| types::decode_stored_membership(&header.membership).is_ok());
        rows_to_batch(part(1)).is_ok() && is_header
    },
    memory_factor: 200,
};

/// How many bytes of memory a decoder of commands may use for each byte of input. The factor is
/// high, because an empty operation of a transaction is encoded in two bytes.
const OPERATION_FACTOR: usize = 400;

fn is_readable(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.take_entry().is_ok(),
        _ => true,
    }
}

fn membership() -> Membership {
    let node = PeerNode {
        name: "a".into(),
        peer_urls: ["http://a:2380".to_owned()].into(),
    };
    let id = MemberId::new(1);
    Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, node)])).expect("valid")
}

fn proposal() -> Proposal {
    let put = put("key", vec![7; 30]);
    let nested = txn([], [put.clone().op()], []);
    Proposal::from_entry(commandpb::Entry {
        format: 1,
        origin: 7,
        sequence: 9,
        commands: vec![command(Request::Put(put)), command(Request::Txn(nested))],
    })
}

/// Creates an entry of each kind.
fn entries() -> [Entry; 3] {
    let payloads = [
        EntryPayload::Membership(membership()),
        EntryPayload::Blank,
        EntryPayload::Normal(proposal()),
    ];
    let mut indexes = 0..;
    payloads.map(|payload| Entry {
        log_id: types::log_id(1, indexes.next().unwrap_or_default()),
        payload,
    })
}

/// Creates an append request, a proposal and a vote request.
fn requests() -> Vec<u8> {
    let entries = entries().map(|entry| peerpb::LogEntry {
        id: Some(wire::log_id(entry.log_id)),
        data: types::encode_entry(&entry),
    });
    let append = peerpb::AppendRequest {
        vote: Some(peerpb::Vote::default()),
        prev: None,
        entries: entries.into(),
        leader_commit: Some(peerpb::LogId { term: 1, index: 2 }),
        origin: Some(7),
        ..Default::default()
    };

    let propose = ProposeRequest {
        entry: proposal().encoded(),
        term: 1,
    };

    let vote =
        VoteRequest::<TypeConfig>::new(Vote::new(1, MemberId::new(7)), Some(types::log_id(1, 2)));
    let vote = wire::vote_request(&vote, peerpb::HistoryReport::default());

    join_parts(&[
        append.encode_to_vec(),
        propose.encode_to_vec(),
        vote.encode_to_vec(),
    ])
}

/// Creates an append response of each kind, and a vote response for each.
fn responses() -> Vec<Vec<u8>> {
    let last = types::log_id(1, 2);
    let results: [AppendResult<TypeConfig>; 4] = [
        Ok(Some(last)),
        Ok(None),
        Err(AppendError::Conflict {
            log_id: last,
            hint: None,
        }),
        Err(AppendError::HigherVote(Vote::new_committed(
            2,
            MemberId::new(7),
        ))),
    ];

    let vote = VoteResponse::<TypeConfig>::new(Vote::new(1, MemberId::new(7)), Some(last), true);
    let vote = wire::vote_response(&vote).encode_to_vec();
    results
        .map(|result| join_parts(&[wire::append_response(result).encode_to_vec(), vote.clone()]))
        .into()
}

/// Creates the header of a snapshot, and one row for each of three keyspaces.
fn snapshot() -> Vec<u8> {
    let stored = StoredMembership::new(None, membership());
    let header = SnapshotHeader {
        history: None,
        format: 1,
        membership: types::encode_stored_membership(&stored).into(),
        engine: "memory".to_owned(),
        ..SnapshotHeader::default()
    };

    let mut rows = Vec::new();
    for space in 0..3 {
        rows.push(space);
        rows.extend_from_slice(&3_u32.to_le_bytes());
        rows.extend_from_slice(&5_u32.to_le_bytes());
        rows.extend_from_slice(b"keyvalue");
    }

    join_parts(&[header.encode_to_vec(), rows])
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_log_entry_is_decoded_or_rejected() {
        super::ENTRY.test();
    }

    #[test]
    fn any_request_of_a_member_is_decoded_or_rejected() {
        super::REQUESTS.test();
    }

    #[test]
    fn any_response_of_a_member_is_decoded_or_rejected() {
        super::RESPONSES.test();
    }

    #[test]
    fn any_snapshot_of_a_member_is_decoded_or_rejected() {
        super::SNAPSHOT.test();
    }
}
