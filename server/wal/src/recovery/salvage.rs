//! Reads what is left of a log that may be corrupt.
//!
//! Guarantees: changes nothing. Every entry comes from a record with a correct checksum. A lost
//! record shows as a gap in the indexes or as a lost end, unless later records prove that it had no
//! entries.

use std::path::Path;
use std::sync::Arc;

use super::{SegmentScan, check_mark, log_id, to_u32};
use crate::disk::{Directory, SegmentFile};
use crate::format::{ByteReader, HEADER_BYTES, SECTOR, SectorKind, VerifiedRecord};
use crate::ops::{self, Op};
use crate::segment_reader::SegmentReader;
use crate::{Entry, Error, LogSummary, Position, reader};

/// The readable entries of a log. Only their locations are in memory.
#[derive(Default)]
pub struct SalvagedLog {
    /// The newest vote and positions that were read. It has no terms by index.
    pub summary: LogSummary,
    /// The corruption after which more entries may have followed.
    pub lost_end: Option<Error>,
    /// The first corruption in each segment that has one.
    pub errors: Vec<Error>,
    entries: Vec<StoredEntry>,
    /// Number of the entries that were known to be committed before `lost_end`.
    committed_entries: usize,
    /// Segment and number of the last record.
    last_record: Option<(u64, u64)>,
}

struct StoredEntry {
    position: Position,
    file: Arc<SegmentFile>,
    offset: u32,
    bytes: u32,
    mask: u32,
}

impl SalvagedLog {
    /// Reads all segments in a directory.
    ///
    /// # Errors
    /// The log has a later format or is in use, or an operation of the operating system failed.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let directory = Directory::open(path)?;
        let listing = directory.list()?;
        let mut this = Self::default();
        let mut log = log_id(path);
        let mut previous = None;
        for &id in &listing.segments {
            if previous
                .replace(id)
                .is_some_and(|previous| previous + 1 != id)
            {
                let missing = directory.path_of(id - 1);
                this.note(Error::corrupt(&missing, 0, "the segment is missing"));
            }
            this.read_segment(SegmentScan::new(directory.open_segment(id)?), &mut log)?;
        }
        let has_end = match log.zip(this.last_record) {
            Some((log, (segment, _))) => check_mark(&directory, listing.mark_of(log), segment),
            None => Err(Error::corrupt(path, 0, "no segment has a record")),
        };
        has_end.unwrap_or_else(|error| this.note(error));
        Ok(this)
    }

    /// Returns the entries from index `from` on, in order. There can be gaps between them.
    pub fn entries<E: Entry>(&self, from: u64) -> impl Iterator<Item = Result<E, Error>> {
        let mut reader = None;
        self.entries[self.count_before(from)..]
            .iter()
            .map(move |entry| {
                let reader = reader.get_or_insert_with(|| SegmentReader::new(entry.file.clone()));
                reader.switch_to(&entry.file);
                let offset = u64::from(entry.offset);
                let op = reader.read_unmasked(offset, entry.bytes as usize, entry.mask)?;
                reader::decode(op).map_err(|what| entry.file.corrupt(offset, what))
            })
    }

    /// Returns whether the log has all entries since the first one of its cluster, up to the last
    /// that is known.
    pub fn has_all_entries(&self) -> bool {
        let count = self.entries.len() as u64;
        let last = self.summary.last;
        self.summary.purged.is_none()
            && last.is_some_and(|last| Some(last.index) == count.checked_sub(1))
    }

    fn count_before(&self, index: u64) -> usize {
        self.entries
            .partition_point(|entry| entry.position.index < index)
    }

    fn note(&mut self, error: Error) {
        let is_same_file = matches!(
            (self.errors.last(), &error),
            (Some(Error::Corrupt { file: last, .. }), Error::Corrupt { file, .. }) if last == file
        );
        if !is_same_file {
            self.errors.push(error.clone());
        }
        if self.lost_end.is_none() {
            let committed = self.summary.committed;
            self.committed_entries =
                committed.map_or(0, |at| self.count_before(at.index.saturating_add(1)));
            self.lost_end = Some(error);
        }
    }

    fn read_segment(&mut self, mut scan: SegmentScan, log: &mut Option<u64>) -> Result<(), Error> {
        loop {
            match scan.next_record() {
                Ok(None) => break,
                Ok(Some(record)) => {
                    if *log.get_or_insert(record.header.log) != record.header.log {
                        self.note(scan.corrupt("a record of another log"));
                    } else if let Err(what) = self.read_record(&mut scan, &record) {
                        self.note(scan.corrupt(what));
                    }
                    scan.offset += record.header.record_bytes();
                }
                Err(error) if error.is_corruption() => {
                    self.note(error);
                    if !skip_to_header(&mut scan)? {
                        return Ok(());
                    }
                }
                Err(error) => return Err(error),
            }
        }
        // Otherwise a sector of zeros shows where the records end.
        let is_at_end = scan.reader.bytes_after(scan.offset) < SECTOR as u64;
        let capacity = scan.first.as_ref().map(|state| state.capacity);
        if is_at_end && capacity != Some(scan.reader.file().bytes) {
            self.note(scan.corrupt("the file is truncated"));
        }
        Ok(())
    }

    fn read_record(
        &mut self,
        scan: &mut SegmentScan,
        record: &VerifiedRecord,
    ) -> Result<(), &'static str> {
        let header = record.header;
        match self.last_record {
            Some((_, last)) if header.sequence <= last => {
                return Err("a copy of an earlier record");
            }
            Some((_, last)) if header.sequence > last + 1 && self.lost_end.is_none() => {
                self.note(scan.corrupt("the records before this one are missing"));
            }
            _ => {}
        }
        self.last_record = Some((header.segment, header.sequence));
        let end = scan.offset + (HEADER_BYTES + record.body.len()) as u64;
        let mut input = ByteReader::new(&record.body);
        while input.len() > 0 {
            let remaining = input.len();
            match ops::decode_op(&mut input)? {
                Op::Entry(position, _) => {
                    self.entries.truncate(self.count_before(position.index));
                    self.close_gap(|earlier| earlier.term == position.term);
                    self.summary.last = Some(position);
                    self.entries.push(StoredEntry {
                        position,
                        file: scan.reader.file().clone(),
                        offset: to_u32(end - remaining as u64),
                        bytes: to_u32((remaining - input.len()) as u64),
                        mask: header.mask,
                    });
                }
                Op::State(state) => {
                    let summary = &state.log_summary;
                    self.close_gap(|earlier| summary.term_at(earlier.index) == Some(earlier.term));
                    self.summary = LogSummary {
                        runs: Vec::new(),
                        ..*summary
                    };
                    scan.first = Some(state);
                }
                Op::TruncateAfter(after) => {
                    let next = after.map_or(0, |at| at.index.saturating_add(1));
                    self.entries.truncate(self.count_before(next));
                    self.summary.last = after.max(self.summary.purged);
                }
                Op::Vote(vote) => self.summary.vote = Some(vote),
                Op::Purge(at) => self.summary.purge(at),
                Op::Committed(at) => {
                    self.summary.committed = Some(at);
                    self.summary.last = self.summary.last.max(Some(at));
                }
            }
        }
        Ok(())
    }

    /// Called when the end of the log is known again. Lost records may have replaced the
    /// uncommitted entries before them, so those are dropped unless they are confirmed.
    fn close_gap(&mut self, is_confirmed: impl Fn(Position) -> bool) {
        if self.lost_end.take().is_none() {
            return;
        }
        let committed = self.summary.committed;
        let is_valid = |entry: &StoredEntry| {
            let at = entry.position;
            is_confirmed(at)
                || committed.is_some_and(|last| last.term == at.term && last.index >= at.index)
        };
        let valid = self
            .entries
            .iter()
            .rposition(is_valid)
            .map_or(0, |last| last + 1);
        self.entries.truncate(valid.max(self.committed_entries));
    }
}

/// Advances to the next sector that starts a record. Returns whether there is one.
fn skip_to_header(scan: &mut SegmentScan) -> Result<bool, Error> {
    while scan.reader.bytes_after(scan.offset) > SECTOR as u64 {
        scan.offset += SECTOR as u64;
        if let SectorKind::Record(_) = scan.reader.classify_sector(scan.offset)? {
            return Ok(true);
        }
    }
    Ok(false)
}
