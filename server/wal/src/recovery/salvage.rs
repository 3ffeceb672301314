//! Reads what is left of a log that may be corrupt, for the tools that read a stopped member.
//! Unlike recovery, it continues after corruption with the next record that it can find.
//!
//! Guarantees: no file is changed. Every entry comes from a record with a correct checksum. A lost
//! record shows as a gap in the indexes or as a lost end, unless later records prove that it had no
//! entries.

use std::path::Path;
use std::sync::Arc;

use super::{SegmentScan, check_mark, log_id, to_u32};
use crate::disk::{Directory, SegmentFile};
use crate::entry::Entry;
use crate::error::Error;
use crate::format::{ByteReader, HEADER_BYTES, SECTOR, SectorKind, VerifiedRecord};
use crate::log_summary::{LogSummary, Position};
use crate::ops::{self, Op};
use crate::reader;
use crate::segment_reader::SegmentReader;

/// The readable entries of a log. Only their locations are in memory.
#[derive(Default)]
pub struct SalvagedLog {
    /// The newest vote and positions that were read. This summary cannot tell the term of an index.
    pub summary: LogSummary,
    /// The corruption after which more entries may have followed; none if the end of the log is
    /// known.
    pub lost_end: Option<Error>,
    /// The first corruption in each segment that has one.
    pub errors: Vec<Error>,
    entries: Vec<StoredEntry>,
    /// The number of the first `entries` that were known to be committed when `lost_end` was set.
    committed_entries: usize,
    last_record: Option<RecordNumber>,
}

#[derive(Clone, Copy)]
struct RecordNumber {
    segment: u64,
    sequence: u64,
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
            let is_after_gap = previous.is_some_and(|previous: u64| previous + 1 != id);
            previous = Some(id);
            if is_after_gap {
                let missing = directory.path_of(id - 1);
                this.note(Error::corrupt(&missing, 0, "the segment is missing"));
            }
            this.read_segment(SegmentScan::new(directory.open_segment(id)?), &mut log)?;
        }

        // The mark is a file whose name records the newest segment that has had a record. It shows
        // whether whole segments are lost at the end.
        let has_end = match log.zip(this.last_record) {
            Some((log, last)) => check_mark(&directory, listing.mark_of(log), last.segment),
            None => Err(Error::corrupt(path, 0, "no segment has a record")),
        };
        if let Err(error) = has_end {
            this.note(error);
        }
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

    /// Returns whether the log has all entries from the first entry of its cluster up to the last
    /// one that is known.
    pub fn has_all_entries(&self) -> bool {
        let count = self.entries.len() as u64;
        let last = self.summary.last;
        self.summary.purged.is_none()
            // The indexes begin at 0, so there is no gap if the last one is the count minus one.
            && last.is_some_and(|last| Some(last.index) == count.checked_sub(1))
    }

    /// Returns the number of stored entries before `index`.
    fn count_before(&self, index: u64) -> usize {
        self.entries
            .partition_point(|entry| entry.position.index < index)
    }

    /// Records corruption. The end of the log is unknown from here on, until a later record shows
    /// it.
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

    /// Reads all valid records of a segment. `log` is the number of the log, which the first record
    /// sets if it is unknown.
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
                    if skip_to_header(&mut scan)? == Reached::EndOfFile {
                        return Ok(());
                    }
                }
                Err(error) => return Err(error),
            }
        }

        // If the records reach the end of the file, the file may have been cut off there, unless it
        // has the length that its first record names. Otherwise a sector of zeros shows where they
        // end.
        let is_at_end = scan.reader.bytes_after(scan.offset) < SECTOR as u64;
        let capacity = scan.first.as_ref().map(|state| state.capacity);
        if is_at_end && capacity != Some(scan.reader.file().bytes) {
            self.note(scan.corrupt("the file is truncated"));
        }
        Ok(())
    }

    /// Applies the ops of a record, which are its entries and its other changes of the log.
    fn read_record(
        &mut self,
        scan: &mut SegmentScan,
        record: &VerifiedRecord,
    ) -> Result<(), &'static str> {
        let header = record.header;
        // Records are numbered consecutively. A jump shows lost records, unless corruption has
        // already been noted for them.
        match self.last_record {
            Some(last) if header.sequence <= last.sequence => {
                return Err("a copy of an earlier record");
            }
            Some(last) if header.sequence > last.sequence + 1 && self.lost_end.is_none() => {
                self.note(scan.corrupt("the records before this one are missing"));
            }
            _ => {}
        }

        self.last_record = Some(RecordNumber {
            segment: header.segment,
            sequence: header.sequence,
        });

        let end = scan.offset + (HEADER_BYTES + record.body.len()) as u64;
        let mut input = ByteReader::new(&record.body);
        while input.len() > 0 {
            let remaining = input.len();
            match ops::decode_op(&mut input)? {
                Op::Entry(position, _) => {
                    self.entries.truncate(self.count_before(position.index));
                    // An earlier entry of the same term is from the same leader, so it was not
                    // replaced.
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
                    // The log has reached the committed position, even if the record of that entry
                    // is lost.
                    self.summary.last = self.summary.last.max(Some(at));
                }
            }
        }
        Ok(())
    }

    /// Records that the end of the log is known again after corruption. The lost records may have
    /// replaced the uncommitted entries before them. So these entries are dropped, except up to the
    /// last one that is committed, or for which `is_confirmed` returns true.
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

/// Where the search for the next record has stopped.
#[derive(PartialEq, Eq)]
enum Reached {
    Record,
    EndOfFile,
}

/// Advances to the next sector that starts a record.
fn skip_to_header(scan: &mut SegmentScan) -> Result<Reached, Error> {
    while scan.reader.bytes_after(scan.offset) > SECTOR as u64 {
        scan.offset += SECTOR as u64;
        if let SectorKind::Record(_) = scan.reader.classify_sector(scan.offset)? {
            return Ok(Reached::Record);
        }
    }
    Ok(Reached::EndOfFile)
}
