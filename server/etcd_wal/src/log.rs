//! Reads the content of etcd's log from its segment files (etcd: `ReadAll` in
//! `server/storage/wal/wal.go`).
//!
//! An import first reads etcd's database, which includes the log up to some index. It then takes
//! the later entries from here, and checks that the log and the database belong together.

use std::path::{Path, PathBuf};

use prost::Message;

use crate::configuration::ConfigurationLog;
use crate::message::{HardState, Metadata, RaftEntry, Record, SnapshotRecord, entry_kind};
use crate::record::{SegmentReader, kind};
use crate::segment::select_segments;
use crate::{Configuration, Error};

/// The term and index of an entry, as in etcd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub term: u64,
    /// The index; the first one is 1.
    pub index: u64,
}

/// The place where the valid data of a log ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// The file name of the last segment.
    pub segment: String,
    /// The end of the last valid record in the last segment.
    pub offset: u64,
}

/// The content of etcd's log, from the index on that was passed to [`RaftLog::read`].
#[derive(Debug, Clone, PartialEq)]
pub struct RaftLog {
    pub cluster_id: u64,
    pub member_id: u64,
    pub hard_state: HardState,
    pub end: LogEnd,
    /// Whether an incomplete (torn) record follows `end`. Either etcd was killed while it was
    /// writing that record, or the file is damaged.
    pub is_torn: bool,
    directory: PathBuf,
    snapshots: Vec<SnapshotRecord>,
    configurations: ConfigurationLog,
    /// The entries from the requested index on. Their indexes are consecutive.
    entries: Vec<RaftEntry>,
}

fn missing_ids(directory: &Path) -> Error {
    Error::Corrupt {
        path: directory.to_owned(),
        offset: 0,
        reason: "the ids of the cluster and the member are missing".to_owned(),
    }
}

impl RaftLog {
    /// Reads the entries from `index` on, and all changes of the members. `index` is that of the
    /// last entry that etcd's database includes.
    ///
    /// # Errors
    /// Fails if the log is missing or corrupt, or if it starts after `index`.
    pub fn read(directory: &Path, index: u64) -> Result<Self, Error> {
        let segments = select_segments(directory, index)?;

        let mut content = LogContent::default();
        let mut crc = 0;
        let mut offset = 0;
        let mut is_torn = false;
        for (at, segment) in segments.iter().enumerate() {
            let is_last = at + 1 == segments.len();
            let mut reader = SegmentReader::open(segment.path(directory), is_last)?;
            while let Some(record) = reader.next_record(&mut crc)? {
                let result = content.add(&record, index, &mut crc);
                result.map_err(|reason| reader.corrupt(reason))?;
            }
            offset = reader.offset();
            is_torn = reader.is_torn();
        }

        let segment = segments.last().map(|segment| segment.name.clone());
        let metadata = content.metadata.ok_or_else(|| missing_ids(directory))?;
        Ok(Self {
            cluster_id: metadata.cluster_id,
            member_id: metadata.member_id,
            hard_state: content.hard_state,
            end: LogEnd {
                segment: segment.unwrap_or_default(),
                offset,
            },
            is_torn,
            directory: directory.to_owned(),
            snapshots: content.snapshots,
            configurations: content.configurations,
            entries: content.entries,
        })
    }

    /// Reads only the IDs of the cluster and of the member, with which each segment begins, and
    /// returns them in this order. etcd may be running.
    ///
    /// # Errors
    /// Fails if the log is missing or corrupt.
    pub fn read_ids(directory: &Path) -> Result<(u64, u64), Error> {
        // No entries are needed. With the index `u64::MAX`, no segment starts too late, and `add`
        // below keeps no entry.
        let segments = select_segments(directory, u64::MAX)?;
        let last = segments.last().ok_or_else(|| missing_ids(directory))?;
        let mut reader = SegmentReader::open(last.path(directory), true)?;

        let mut content = LogContent::default();
        let mut crc = 0;
        while let Some(record) = reader.next_record(&mut crc)? {
            let result = content.add(&record, u64::MAX, &mut crc);
            result.map_err(|reason| reader.corrupt(reason))?;
            if let Some(metadata) = content.metadata {
                return Ok((metadata.cluster_id, metadata.member_id));
            }
        }
        Err(missing_ids(directory))
    }

    /// Returns the position of the newest snapshot. As in etcd, snapshots after the committed index
    /// do not count.
    #[must_use]
    pub fn snapshot(&self) -> Option<Position> {
        let committed = |one: &&SnapshotRecord| one.index <= self.hard_state.commit;
        let newest = self.snapshots.iter().rfind(committed)?;
        Some(Position {
            term: newest.term,
            index: newest.index,
        })
    }

    /// Returns the members that took part in raft after the entry at `index`; none if the log does
    /// not contain them.
    #[must_use]
    pub fn configuration_at(&self, index: u64) -> Option<Configuration> {
        self.configurations.at(index, &self.snapshots)
    }

    /// Returns the entries after `applied`, which is the last entry that the database includes. At
    /// most one of the returned entries changes the members.
    ///
    /// # Errors
    /// Fails if the log does not belong to the database, lacks entries, or changes the members more
    /// than once after `applied`.
    pub fn into_entries_after(mut self, applied: Position) -> Result<Vec<RaftEntry>, Error> {
        let newer = |entry: &RaftEntry| entry.index > applied.index;
        if !self.entries.last().is_some_and(newer) {
            // The log has nothing newer. It must still contain the entry at `applied.index`, which
            // would be the first of `entries`. That entry may only be missing if a snapshot that
            // etcd has received includes it.
            let is_received = |one: &SnapshotRecord| one.index >= applied.index;
            if self.entries.is_empty() && !self.snapshots.iter().any(is_received) {
                return Err(Error::Short {
                    path: self.directory.join(&self.end.segment),
                    offset: self.end.offset,
                    applied: applied.index,
                });
            }
            self.check_term(applied)?;
            return Ok(Vec::new());
        }

        if self.entries[0].index > applied.index + 1 {
            return Err(Error::Gap {
                path: self.directory,
                applied: applied.index,
            });
        }

        self.check_term(applied)?;
        self.entries.retain(newer);

        // Two lists of members that differ by one change have overlapping quorums. After a second
        // change that the database lacks, the quorums of two members may not overlap, so such a log
        // is rejected.
        let is_change = |entry: &&RaftEntry| entry.kind == entry_kind::CONFIGURATION_CHANGE;
        match self.entries.iter().filter(is_change).nth(1) {
            Some(second) => Err(Error::MembershipChanges(second.index)),
            None => Ok(self.entries),
        }
    }

    /// Fails if the entry at the index of `applied` has another term than `applied`.
    fn check_term(&self, applied: Position) -> Result<(), Error> {
        let is_applied = |entry: &&RaftEntry| entry.index == applied.index;
        match self.entries.iter().find(is_applied) {
            Some(entry) if entry.term != applied.term => Err(Error::OtherLog {
                path: self.directory.clone(),
                index: applied.index,
                found: entry.term,
                expected: applied.term,
            }),
            _ => Ok(()),
        }
    }
}

/// The content of the records that were read so far.
#[derive(Default)]
struct LogContent {
    metadata: Option<Metadata>,
    hard_state: HardState,
    snapshots: Vec<SnapshotRecord>,
    configurations: ConfigurationLog,
    entries: Vec<RaftEntry>,
}

impl LogContent {
    /// Adds a record. Entries before the index `first` are skipped, and `crc` is the running
    /// checksum of the log. The error describes why the record is invalid.
    fn add(&mut self, record: &Record, first: u64, crc: &mut u32) -> Result<(), String> {
        match record.kind {
            kind::ENTRY => {
                let entry: RaftEntry = decode(record)?;
                let result = self.configurations.add(&entry);
                result.map_err(|error| error.to_string())?;
                if entry.index >= first {
                    self.add_entry(entry);
                }
            }
            kind::STATE => self.hard_state = decode(record)?,
            kind::SNAPSHOT => self.snapshots.push(decode(record)?),
            kind::METADATA => {
                let metadata = decode(record)?;
                if self.metadata.is_some_and(|previous| previous != metadata) {
                    return Err("the segment belongs to another member".to_owned());
                }
                self.metadata = Some(metadata);
            }
            kind::CRC => {
                // Each segment begins with the checksum of all earlier ones. For the first segment
                // that is read, `crc` is still 0, and there is nothing to compare.
                if *crc != 0 && *crc != record.crc {
                    return Err("the segment does not continue the previous one".to_owned());
                }
                *crc = record.crc;
            }
            other => return Err(format!("a record has the unknown type {other}")),
        }
        Ok(())
    }

    /// Adds an entry. It replaces the existing entries from its index on, which were not committed.
    /// If entries directly before it are missing, etcd has received a snapshot that includes all
    /// earlier entries, so these are dropped.
    fn add_entry(&mut self, entry: RaftEntry) {
        let first = self
            .entries
            .first()
            .map_or(entry.index, |entry| entry.index);
        let length = entry.index.checked_sub(first);
        let length = length.and_then(|length| usize::try_from(length).ok());
        match length.filter(|length| *length <= self.entries.len()) {
            Some(length) => self.entries.truncate(length),
            None => self.entries.clear(),
        }
        self.entries.push(entry);
    }
}

fn decode<M: Message + Default>(record: &Record) -> Result<M, String> {
    M::decode(record.data.clone()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;
    use crate::testing::SegmentWriter;

    const METADATA: Metadata = Metadata {
        member_id: 7,
        cluster_id: 8,
    };

    fn entry(term: u64, index: u64) -> RaftEntry {
        RaftEntry {
            term,
            index,
            ..RaftEntry::default()
        }
    }

    fn state(term: u64, commit: u64) -> HardState {
        HardState {
            term,
            vote: 7,
            commit,
        }
    }

    /// Starts a segment as etcd does.
    fn segment(crc: u32, state: HardState) -> SegmentWriter {
        let mut writer = SegmentWriter::new(crc);
        writer.message(kind::METADATA, &METADATA);
        writer.message(kind::STATE, &state);
        writer
    }

    fn write(folder: &TempDir, number: u64, index: u64, writer: &SegmentWriter) {
        let name = format!("{number:016x}-{index:016x}.wal");
        fs::write(folder.path().join(name), writer.bytes()).expect("written");
    }

    /// Writes a log of one segment.
    fn log(entries: &[(u64, u64)], commit: u64) -> TempDir {
        let folder = tempfile::tempdir().expect("a folder");
        let mut writer = segment(0, HardState::default());
        for (term, index) in entries {
            writer.message(kind::ENTRY, &entry(*term, *index));
        }
        writer.message(kind::STATE, &state(9, commit));
        write(&folder, 0, 0, &writer);
        folder
    }

    fn after(folder: &TempDir, term: u64, index: u64) -> Result<Vec<(u64, u64)>, Error> {
        let log = RaftLog::read(folder.path(), index)?;
        let entries = log.into_entries_after(Position { term, index })?;
        Ok(entries
            .iter()
            .map(|entry| (entry.term, entry.index))
            .collect())
    }

    #[test]
    fn reads_entries_of_all_segments() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut first = segment(0, HardState::default());
        first.message(kind::ENTRY, &entry(1, 1));
        first.message(kind::ENTRY, &entry(1, 2));
        write(&folder, 0, 0, &first);
        let mut second = segment(first.crc(), state(2, 2));
        second.message(kind::ENTRY, &entry(2, 3));
        second.message(kind::STATE, &state(3, 3));
        write(&folder, 1, 3, &second);
        let log = RaftLog::read(folder.path(), 1).expect("read");
        assert_eq!((log.member_id, log.cluster_id), (7, 8));
        assert_eq!(log.hard_state, state(3, 3));
        assert_eq!(log.end.segment, "0000000000000001-0000000000000003.wal");
        assert_eq!(log.end.offset, second.bytes().len() as u64);
        assert_eq!(after(&folder, 1, 1).expect("read"), [(1, 2), (2, 3)]);
        assert!(after(&folder, 2, 3).expect("read").is_empty());
    }

    #[test]
    fn segment_of_another_log_is_an_error() {
        let folder = log(&[(1, 1)], 1);
        write(&folder, 1, 2, &segment(5, state(1, 1)));
        let error = after(&folder, 1, 1).expect_err("an error").to_string();
        assert!(
            error.contains("does not continue the previous one"),
            "{error}"
        );
    }

    #[test]
    fn overwritten_entries_are_dropped() {
        let folder = log(&[(1, 1), (1, 2), (1, 3), (1, 4), (2, 3)], 2);
        assert_eq!(after(&folder, 1, 1).expect("read"), [(1, 2), (2, 3)]);
    }

    #[test]
    fn log_that_does_not_match_the_database_is_an_error() {
        let folder = log(&[(1, 5), (2, 6), (2, 7)], 6);
        assert_eq!(after(&folder, 1, 4).expect("read").len(), 3);
        assert!(matches!(after(&folder, 1, 3), Err(Error::Gap { .. })));
        assert!(matches!(after(&folder, 1, 6), Err(Error::OtherLog { .. })));
        assert!(matches!(after(&folder, 1, 7), Err(Error::OtherLog { .. })));
        assert!(matches!(after(&folder, 2, 9), Err(Error::Short { .. })));
    }

    #[test]
    fn entries_before_a_received_snapshot_are_ignored() {
        let folder = log(&[(1, 1), (1, 2), (3, 11), (3, 12)], 12);
        assert_eq!(after(&folder, 3, 10).expect("read"), [(3, 11), (3, 12)]);
        assert!(matches!(after(&folder, 1, 2), Err(Error::Gap { .. })));
    }

    #[test]
    fn only_one_change_of_the_members_may_follow_the_database() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut writer = segment(0, HardState::default());
        for index in 1..=3 {
            let change = RaftEntry {
                kind: entry_kind::CONFIGURATION_CHANGE,
                ..entry(1, index)
            };
            writer.message(kind::ENTRY, &change);
        }
        write(&folder, 0, 0, &writer);
        assert_eq!(after(&folder, 1, 2).expect("read"), [(1, 3)]);
        assert!(matches!(
            after(&folder, 1, 1),
            Err(Error::MembershipChanges(3))
        ));
    }

    #[test]
    fn only_committed_snapshots_count() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut writer = segment(0, HardState::default());
        for (term, index) in [(0, 0), (1, 5), (2, 9)] {
            writer.message(
                kind::SNAPSHOT,
                &SnapshotRecord {
                    index,
                    term,
                    conf_state: None,
                },
            );
        }
        writer.message(kind::STATE, &state(2, 8));
        write(&folder, 0, 0, &writer);
        let log = RaftLog::read(folder.path(), 0).expect("read");
        assert_eq!(log.snapshot(), Some(Position { term: 1, index: 5 }));
    }
}
