//! Writes logs in etcd's format. The tests of this crate and of the import use them, and so does
//! the fuzz target.

use std::path::Path;

use metastore_proto::requests::put;
use prost::Message;

use crate::log::Position;
use crate::message::{
    HardState, InternalRaftRequest, Metadata, RaftEntry, Record, Request, SnapshotRecord,
};
use crate::record::kind;

/// A log of one segment.
#[derive(Debug, Clone, Copy)]
pub struct TestLog<'e> {
    pub cluster_id: u64,
    pub member_id: u64,
    pub hard_state: HardState,
    /// The last entry of a snapshot that was received before the entries.
    pub snapshot: Option<Position>,
    /// The term, the index and the key of each entry. An entry puts its key with an empty value.
    pub entries: &'e [(u64, u64, &'e str)],
}

impl TestLog<'_> {
    /// Writes the log.
    ///
    /// # Panics
    /// Panics if the file cannot be written.
    pub fn write(&self, directory: &Path) {
        let mut writer = SegmentWriter::new(0);
        let metadata = Metadata {
            member_id: self.member_id,
            cluster_id: self.cluster_id,
        };
        writer.message(kind::METADATA, &metadata);

        if let Some(Position { term, index }) = self.snapshot {
            let snapshot = SnapshotRecord {
                index,
                term,
                conf_state: None,
            };
            writer.message(kind::SNAPSHOT, &snapshot);
        }

        for (term, index, key) in self.entries {
            let request = InternalRaftRequest {
                header: None,
                request: Some(Request::Put(put(key.to_string(), ""))),
            };
            let entry = RaftEntry {
                term: *term,
                index: *index,
                data: request.encode_to_vec().into(),
                ..RaftEntry::default()
            };
            writer.message(kind::ENTRY, &entry);
        }
        writer.message(kind::STATE, &self.hard_state);

        let name = format!("{:016x}-{:016x}.wal", 0, 0);
        std::fs::create_dir_all(directory).expect("a directory");
        std::fs::write(directory.join(name), writer.bytes()).expect("written");
    }
}

/// Builds the bytes of one segment, record by record.
pub struct SegmentWriter {
    bytes: Vec<u8>,
    crc: u32,
}

impl SegmentWriter {
    /// Starts a segment with the checksum of the previous one.
    #[must_use]
    pub fn new(crc: u32) -> Self {
        let mut segment = Self {
            bytes: Vec::new(),
            crc,
        };
        segment.append(&Record {
            kind: kind::CRC,
            crc,
            data: bytes::Bytes::new(),
        });
        segment
    }

    pub fn record(&mut self, kind: i64, data: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, data);
        self.append(&Record {
            kind,
            crc: self.crc,
            data: data.to_vec().into(),
        });
    }

    pub fn message(&mut self, kind: i64, message: &impl Message) {
        self.record(kind, &message.encode_to_vec());
    }

    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the checksum for the next segment.
    #[must_use]
    pub fn crc(&self) -> u32 {
        self.crc
    }

    fn append(&mut self, record: &Record) {
        let data = record.encode_to_vec();
        let padding = (8 - data.len() % 8) % 8;
        let mut length = data.len() as u64;
        if padding != 0 {
            length |= (0x80 | padding as u64) << 56;
        }
        self.bytes.extend(length.to_le_bytes());
        self.bytes.extend(data);
        self.bytes.resize(self.bytes.len() + padding, 0);
    }
}
