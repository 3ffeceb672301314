//! The fuzz target for etcd's log. The fuzzer, and a test in this file, mutate valid logs and pass
//! them to the reader, which must neither panic nor use too much memory.

use std::fs;

use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthUserAddRequest, LeaseGrantRequest, PutRequest,
};
use metastore_proto::requests::{IntoOp, put, txn};
use prost::Message;

use crate::member_change::ChangeContext;
use crate::message::{
    ConfChange, ConfState, HardState, InternalRaftRequest, Metadata, RaftEntry, Record, Request,
    RequestHeader, SnapshotRecord, change, entry_kind,
};
use crate::record::kind;
use crate::testing::SegmentWriter;
use crate::{Error, Position, RaftLog, to_command};

/// Reads a log, and converts its entries to commands. The parts of the input are the segments.
pub const LOG: Decoder = Decoder {
    name: "etcd-log",
    generate,
    decode: |input| {
        let segments = split_parts(input);
        let segments = &segments[..segments.len().min(MAX_SEGMENTS)];
        let is_valid = read_log(segments).is_ok();
        read_log(&with_checksums(segments)).is_ok() || is_valid
    },
    // The factor is high because an empty operation of a transaction has only two bytes in the
    // input.
    memory_factor: 300,
};

const MAX_SEGMENTS: usize = 8;
const MIN_LEASE_TTL: i64 = 2;

/// Reads the log with these segments, as when a member imports it.
fn read_log(segments: &[impl AsRef<[u8]>]) -> Result<(), Error> {
    let files = directory();
    for (number, segment) in segments.iter().enumerate() {
        let name = format!("{number:016x}-{number:016x}.wal");
        fs::write(files.path().join(name), segment).expect("the input can be written");
    }

    let log = RaftLog::read(files.path(), 0)?;
    let _ = (log.snapshot(), log.configuration_at(u64::MAX));
    let entries = log.into_entries_after(Position { term: 0, index: 0 })?;
    entries
        .iter()
        .try_for_each(|entry| to_command(entry, MIN_LEASE_TTL).map(drop))
}

/// Writes the readable records again with correct checksums. Otherwise the reader would reject
/// every mutated record at once, and never decode it.
fn with_checksums(segments: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut crc = 0;
    let correct = |segment: &&[u8]| {
        let mut writer = SegmentWriter::new(crc);
        for record in records(segment).filter(|record| record.kind != kind::CRC) {
            writer.record(record.kind, &record.data);
        }
        crc = writer.crc();
        writer.bytes().to_vec()
    };
    segments.iter().map(correct).collect()
}

/// Returns the records of a segment up to the first unreadable one, whatever their checksums.
fn records(mut segment: &[u8]) -> impl Iterator<Item = Record> {
    std::iter::from_fn(move || {
        let (length, rest) = segment.split_first_chunk::<8>()?;
        // The field has the length of the record in its low bytes, and that of the padding in its
        // highest byte.
        let field = u64::from_le_bytes(*length);
        let length = usize::try_from(field & 0xff_ffff).ok()?;
        let padding = usize::try_from(field >> 56 & 7).ok()?;
        let record = rest.get(..length)?;
        segment = rest.get(length + padding..)?;
        Record::decode(record).ok()
    })
}

/// Generates two valid inputs: a log of one segment, and a log of two segments.
fn generate() -> Vec<Vec<u8>> {
    let mut first = segment(0);
    let requests = requests();
    for (index, request) in (1..).zip(requests) {
        let request = InternalRaftRequest {
            header: Some(RequestHeader {
                username: "alice".to_owned(),
                auth_revision: 5,
            }),
            request: Some(request),
        };
        first.message(kind::ENTRY, &entry(1, index, request.encode_to_vec()));
    }

    let mut second = segment(first.crc());
    let conf_state = Some(ConfState {
        voters: vec![7],
        learners: vec![8],
    });
    let snapshot = SnapshotRecord {
        index: 2,
        term: 1,
        conf_state,
    };
    second.message(kind::SNAPSHOT, &snapshot);

    // This entry replaces one of the first segment that was not committed.
    second.message(kind::ENTRY, &entry(2, 3, Vec::new()));
    second.message(kind::ENTRY, &add_learner(4));
    let state = HardState {
        term: 2,
        vote: 7,
        commit: 4,
    };
    second.message(kind::STATE, &state);

    let single = join_parts(&[first.bytes()]);
    vec![single, join_parts(&[first.bytes(), second.bytes()])]
}

fn segment(crc: u32) -> SegmentWriter {
    let mut writer = SegmentWriter::new(crc);
    let metadata = Metadata {
        member_id: 7,
        cluster_id: 8,
    };
    writer.message(kind::METADATA, &metadata);
    writer
}

fn entry(term: u64, index: u64, data: Vec<u8>) -> RaftEntry {
    RaftEntry {
        term,
        index,
        data: data.into(),
        ..RaftEntry::default()
    }
}

fn add_learner(index: u64) -> RaftEntry {
    let change = ConfChange {
        kind: change::ADD_LEARNER,
        member_id: 9,
    };
    let context = ChangeContext {
        member: r#"{"id":9,"peerURLs":["http://a:2380"],"isLearner":true}"#.into(),
    };
    let data = [change.encode_to_vec(), context.encode_to_vec()].concat();
    RaftEntry {
        kind: entry_kind::CONFIGURATION_CHANGE,
        ..entry(2, index, data)
    }
}

fn requests() -> [Request; 5] {
    let put = PutRequest {
        lease: 3,
        ..put("key", vec![7; 40])
    };
    let nested = txn([], [put.clone().op()], []);

    [
        Request::LeaseGrant(LeaseGrantRequest { id: 3, ttl: 60 }),
        Request::Put(put),
        Request::Txn(txn([], [], [nested.op()])),
        Request::UserAdd(AuthUserAddRequest {
            name: "bob".to_owned(),
            hashed_password: "JDJh".to_owned(),
            ..AuthUserAddRequest::default()
        }),
        Request::RoleGrantPermission(AuthRoleGrantPermissionRequest {
            name: "reader".to_owned(),
            perm: Some(Permission::default()),
        }),
    ]
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn logs_are_read_or_rejected() {
        super::LOG.test();
    }
}
