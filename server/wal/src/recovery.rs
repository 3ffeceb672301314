//! Reads a log when it is opened, also after a crash. Only the newest segment is read completely.
//! Each segment begins with a *state*, which has the summary of the log up to there and describes
//! the previous segment. So the older segments are known without reading their entries.
//!
//! Recovery removes only the last record, and only if that record has a sector that was never
//! written and nothing valid follows. A power failure can leave such a torn record if its write was
//! not synced, and then the write was never acknowledged. Any other corruption is an error, and
//! nothing is changed.

mod salvage;

use std::fs::{self, File};
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::disk::{Directory, SegmentFile, SegmentMark};
use super::entry::Entry;
use super::entry_cache::EntryCache;
use super::error::Error;
use super::format::{
    self, ByteReader, HEADER_BYTES, RecordHeader, SECTOR, SectorKind, VerifiedRecord,
};
use super::log_summary::{LogSummary, Position};
use super::ops::{self, Op, SegmentState};
use super::segment_reader::SegmentReader;
use super::shared::{LogView, Segment, SegmentStatus};
use super::sparse_index::{EntryLocation, SparseIndex};
use super::writer::Cursor;
pub use salvage::SalvagedLog;

/// A log that was read, but whose files have not been changed yet.
pub(super) struct RecoveredLog {
    pub(super) cursor: Cursor,
    pub(super) log_summary: LogSummary,
    pub(super) locations: SparseIndex,
    pub(super) segments: Vec<Segment>,
    cleanup: CrashCleanup,
}

/// The changes to the files that must be made before the log is used.
struct CrashCleanup {
    /// Segments without a record, newest first.
    unused: Vec<u64>,
    /// The bytes of a partially written record in the last segment.
    torn: Option<Range<u64>>,
    /// The last valid record, which is written again.
    last_record: Vec<u8>,
    last_record_offset: u64,
}

pub(super) enum DirectoryState {
    Nothing,
    Log(Box<RecoveredLog>),
}

/// Maximum number of segments without a record: one that the writer has just started, and a
/// prepared one.
const MAX_UNUSED_SEGMENTS: usize = 2;

/// Returns whether a directory, which must exist, has no log, or a log without any entry or vote.
/// Changes nothing.
///
/// # Errors
/// As for [`super::Wal::open`].
pub fn is_blank(path: &Path) -> Result<bool, Error> {
    let directory = Directory::open(path)?;
    // An empty log has its first segment, and perhaps a prepared one. With more segments it is not
    // empty, so it need not be read.
    if !matches!(directory.list()?.segments.as_slice(), [] | [1] | [1, 2]) {
        return Ok(false);
    }
    Ok(match recover_read_only(&directory)? {
        DirectoryState::Nothing => true,
        DirectoryState::Log(log) => {
            log.log_summary.vote.is_none() && log.log_summary.last.is_none()
        }
    })
}

/// Returns the random number that a log has had since its creation; none if no log can be read
/// there. The log may be open.
pub fn log_id(path: &Path) -> Option<u64> {
    let files = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path());
    let mut segments = files.filter(|file| file.extension().is_some_and(|suffix| suffix == "wal"));
    segments.find_map(|segment| {
        let mut sector = [0; SECTOR];
        File::open(segment).ok()?.read_exact(&mut sector).ok()?;
        match RecordHeader::classify_sector(&sector) {
            SectorKind::Record(header) => Some(header.log),
            _ => None,
        }
    })
}

/// Reads the log of `directory` and changes nothing.
pub(super) fn recover_read_only(directory: &Directory) -> Result<DirectoryState, Error> {
    let listing = directory.list()?;
    let mut ids = listing.segments.clone();
    if let Some(pair) = ids.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        let missing = directory.path_of(pair[0] + 1);
        return Err(Error::corrupt(&missing, 0, "the segment is missing"));
    }
    let Some(newest) = ids.last().copied() else {
        return Ok(DirectoryState::Nothing);
    };

    // The log ends in the newest segment that has a record.
    let mut unused = Vec::new();
    while let Some(id) = ids.last().copied() {
        if let Some(scan) = SegmentScan::new(directory.open_segment(id)?).run()? {
            let mark = listing.mark_of(scan.log);
            check_mark(directory, mark, id)?;
            let mut log = scan.finish(directory, &ids, unused)?;
            log.cursor.mark = mark;
            return Ok(DirectoryState::Log(Box::new(log)));
        }
        unused.push(id);
        if unused.len() > MAX_UNUSED_SEGMENTS {
            break;
        }
        ids.pop();
    }

    // An intact log cannot look like this, because its first segment has a record before it gets
    // its final name.
    let message = "neither this segment nor the ones before it have a record";
    Err(Error::corrupt(&directory.path_of(newest), 0, message))
}

/// Verifies that no segment after `newest` has ever had a durable record. The mark is a file whose
/// name records the newest segment that has had one.
fn check_mark(directory: &Directory, mark: Option<SegmentMark>, newest: u64) -> Result<(), Error> {
    match mark {
        Some(mark) if mark.segment > newest => {
            let message = "the newest segment is missing, or has lost its records";
            Err(Error::corrupt(&directory.path_of(mark.segment), 0, message))
        }
        Some(_) | None => Ok(()),
    }
}

/// The state of reading one segment from start to end.
struct SegmentScan {
    reader: SegmentReader,
    /// The random number of the log.
    log: u64,
    /// Number of the last record.
    sequence: Option<u64>,
    /// The offset of the next record.
    offset: u64,
    /// The state with which the segment begins.
    first: Option<SegmentState>,
    log_summary: LogSummary,
    /// The locations of this segment's entries.
    locations: SparseIndex,
    /// The bytes of a partially written record at the end.
    torn: Option<Range<u64>>,
    last_record_offset: u64,
    last_record_bytes: usize,
}

impl SegmentScan {
    fn new(file: SegmentFile) -> Self {
        Self {
            reader: SegmentReader::new(Arc::new(file)),
            log: 0,
            sequence: None,
            offset: 0,
            first: None,
            log_summary: LogSummary::default(),
            locations: SparseIndex::default(),
            torn: None,
            last_record_offset: 0,
            last_record_bytes: 0,
        }
    }

    fn corrupt(&self, what: impl Into<String>) -> Error {
        self.reader.file().corrupt(self.offset, what)
    }

    /// Reads all records; returns none if the segment has no record.
    fn run(mut self) -> Result<Option<Self>, Error> {
        while let Some(verified) = self.next_record()? {
            let bytes = format::record_bytes(verified.body.len());
            self.apply_record(&verified)?;
            self.log = verified.header.log;
            self.sequence = Some(verified.header.sequence);
            self.last_record_offset = self.offset;
            self.last_record_bytes = bytes;
            self.offset += bytes as u64;
        }

        let file = self.reader.file();
        match &self.first {
            Some(first) => check_length(file, first).map(|()| Some(self)),
            None if file.bytes == 0 => Err(self.corrupt("the file is empty")),
            None => Ok(None),
        }
    }

    /// Returns the record at `offset`; none at the end of the log, which may be a partially written
    /// record.
    fn next_record(&mut self) -> Result<Option<VerifiedRecord>, Error> {
        let remaining = self.reader.bytes_after(self.offset);
        let header = match self.reader.classify_sector(self.offset)? {
            SectorKind::Record(header) => header,
            SectorKind::UnsupportedFormat(version) => {
                let path = &self.reader.file().path;
                return Err(format::unsupported_format_error(path, version));
            }
            SectorKind::Garbage => return Err(self.corrupt("not a record")),
            SectorKind::Unwritten => return self.confirm_end_of_log(),
        };

        self.check(header)?;
        if header.record_bytes() > remaining {
            return Err(self.corrupt("the record is longer than what is left of the file"));
        }

        let len = format::record_bytes(header.body_bytes as usize);
        let record = self.reader.bytes(self.offset, len)?;
        match format::verify_record(header, self.offset, record) {
            Some(verified) => Ok(Some(verified)),
            None if format::has_unwritten_sector(record) => self.confirm_end_of_log(),
            None => Err(self.corrupt("the record has a wrong checksum")),
        }
    }

    /// Verifies that a valid header belongs to this position of this log.
    fn check(&self, header: RecordHeader) -> Result<(), Error> {
        if header.segment != self.reader.file().id {
            return Err(self.corrupt(format!("a record of segment {:016x}", header.segment)));
        }
        let Some(last) = self.sequence else {
            return Ok(());
        };
        if header.log != self.log {
            return Err(self.corrupt("a record of another log"));
        }
        if header.sequence != last + 1 {
            return Err(self.corrupt(format!("record {} after record {last}", header.sequence)));
        }
        Ok(())
    }

    /// Ends the log at `offset`, unless a valid record follows, which is an error. Records in
    /// `torn` how far the rest of the segment is not zero.
    fn confirm_end_of_log(&mut self) -> Result<Option<VerifiedRecord>, Error> {
        let mut at = self.offset;
        while self.reader.bytes_after(at) > 0 {
            let kind = self.reader.classify_sector(at)?;
            // A header at `offset` itself is that of the torn record. Any later header of this log
            // shows that the log went on. Before the segment's first record the log's number is
            // unknown, so every header counts. So does a record of a later format.
            let follows = match kind {
                SectorKind::Record(header) => {
                    at > self.offset && (self.sequence.is_none() || header.log == self.log)
                }
                SectorKind::UnsupportedFormat(_) => true,
                SectorKind::Unwritten | SectorKind::Garbage => false,
            };
            if follows {
                let message = format!("the record is missing or torn, but another follows at {at}");
                return Err(self.corrupt(message));
            }

            at += self.reader.bytes_after(at).min(SECTOR as u64);
            if kind != SectorKind::Unwritten {
                self.torn = Some(self.offset..at);
            }
            at = self.reader.skip_zeros(at)?;
        }
        Ok(None)
    }

    /// Applies the ops of a record to the summary and the locations.
    fn apply_record(&mut self, verified: &VerifiedRecord) -> Result<(), Error> {
        let mut input = ByteReader::new(&verified.body);
        let body = self.offset + HEADER_BYTES as u64;
        let body_end = to_u32(body + verified.body.len() as u64);
        if self.first.is_none() {
            match ops::decode_op(&mut input) {
                Ok(Op::State(state)) => {
                    self.log_summary = state.log_summary.clone();
                    self.first = Some(state);
                }
                Ok(_) => return Err(self.corrupt("a segment that does not begin with its state")),
                Err(what) => return Err(self.corrupt(what)),
            }
        }

        while input.len() > 0 {
            let offset = to_u32(body + (verified.body.len() - input.len()) as u64);
            let op = ops::decode_op(&mut input).map_err(|what| self.corrupt(what))?;
            match op {
                Op::Entry(at, _) => {
                    self.log_summary
                        .append(at)
                        .map_err(|error| self.corrupt(error.to_string()))?;
                    let segment = self.reader.file().id;
                    let mask = verified.header.mask;
                    self.locations.push(EntryLocation {
                        index: at.index,
                        segment,
                        offset,
                        body_end,
                        mask,
                    });
                }
                Op::Vote(vote) => self.log_summary.vote = Some(vote),
                Op::TruncateAfter(after) => {
                    let index = after.map(|at| at.index);
                    self.log_summary.truncate_after(index);
                    self.locations.truncate_after(index);
                }
                Op::Purge(at) => self.log_summary.purge(at),
                Op::Committed(at) => self.log_summary.committed = Some(at),
                Op::State(_) => return Err(self.corrupt("a second state in a segment")),
            }
        }
        Ok(())
    }

    /// Returns the log that ends with this segment. `ids` are all its segments, including this one.
    /// The earlier ones are added from their summaries, without reading them again.
    fn finish(
        mut self,
        directory: &Directory,
        ids: &[u64],
        unused: Vec<u64>,
    ) -> Result<RecoveredLog, Error> {
        let mut locations = SparseIndex::default();
        let mut segments = Vec::new();
        let mut state = self.first.take();

        if ids.len() > 1 {
            // The loop below verifies each other segment, as the successor of the previous one.
            read_state(&directory.open_segment(ids[0])?, self.log)?;
        }
        for id in &ids[..ids.len() - 1] {
            let is_before_newest = id + 1 == self.reader.file().id;
            let next = if is_before_newest && let Some(state) = state.take() {
                state
            } else {
                read_state(&directory.open_segment(id + 1)?, self.log)?
            };
            let (segment, segment_locations) = finished_segment(directory, *id, next)?;
            segments.push(segment);
            locations.extend(segment_locations);
        }

        locations.extend(self.locations.into_list());
        // The last operation may have been a truncation, so locations after the last entry are
        // removed.
        let last_entry = match self.log_summary.first_index() {
            Some(_) => self.log_summary.last,
            None => None,
        };
        locations.truncate_after(last_entry.map(|last| last.index));
        advance_purged(&mut self.log_summary, &locations);

        let file = self.reader.file().clone();
        let last_record = self
            .reader
            .bytes(self.last_record_offset, self.last_record_bytes)?;
        let last_record = last_record.to_vec();
        segments.push(Segment {
            file: file.clone(),
            end: self.offset,
            status: SegmentStatus::Open,
        });

        let cursor = Cursor {
            log: self.log,
            segment: file,
            offset: self.offset,
            sequence: self.sequence.map_or(0, |last| last + 1),
            log_summary: self.log_summary.clone(),
            mark: None,
        };
        let cleanup = CrashCleanup {
            unused,
            torn: self.torn,
            last_record,
            last_record_offset: self.last_record_offset,
        };
        Ok(RecoveredLog {
            cursor,
            log_summary: self.log_summary,
            locations,
            segments,
            cleanup,
        })
    }
}

/// Sets the purged position to where the existing segments start. Segments are deleted before the
/// record of the purge is written, so segments that are missing at the start have been purged. Also
/// limits the committed position to the last position of the log.
fn advance_purged(log_summary: &mut LogSummary, locations: &SparseIndex) {
    // The floor is the entry before the first one that has a location. If no entry has one, or the
    // summary has no entries, everything up to the last position is purged.
    let has_entries = log_summary.first_index().is_some();
    let floor = match locations.first_index() {
        Some(first) if has_entries => first.checked_sub(1).and_then(|index| {
            let term = log_summary.term_at(index)?;
            Some(Position { term, index })
        }),
        Some(_) | None => log_summary.last,
    };
    if let Some(floor) = floor {
        log_summary.purge(floor);
    }
    log_summary.committed = log_summary.committed.min(log_summary.last);
}

/// Returns a finished segment and the locations of its entries, from the state at the start of the
/// next segment.
fn finished_segment(
    directory: &Directory,
    id: u64,
    next: SegmentState,
) -> Result<(Segment, Vec<EntryLocation>), Error> {
    let Some(summary) = next.previous.filter(|previous| previous.segment == id) else {
        let message = "the state names the wrong previous segment";
        return Err(Error::corrupt(&directory.path_of(id + 1), 0, message));
    };

    let file = directory.open_segment(id)?;
    if file.bytes < summary.end {
        let message = format!(
            "the file is shorter than its {} bytes of records",
            summary.end
        );
        return Err(file.corrupt(file.bytes, message));
    }

    let segment = Segment {
        file: Arc::new(file),
        end: summary.end,
        status: SegmentStatus::Finished {
            last_index: next.log_summary.last.map(|last| last.index),
        },
    };
    Ok((segment, summary.locations))
}

/// Reads the state at the start of a finished segment.
fn read_state(file: &SegmentFile, log: u64) -> Result<SegmentState, Error> {
    let corrupt = |message: &str| file.corrupt(0, message);
    if file.bytes < SECTOR as u64 {
        return Err(corrupt("the file is shorter than a record"));
    }

    let mut sector = [0; SECTOR];
    file.read_at(0, &mut sector)?;
    let header = match RecordHeader::classify_sector(&sector) {
        SectorKind::Record(header) if header.segment == file.id && header.log == log => header,
        SectorKind::UnsupportedFormat(version) => {
            return Err(format::unsupported_format_error(&file.path, version));
        }
        _ => return Err(corrupt("not the first record of this segment of this log")),
    };

    let bytes = header.record_bytes();
    if bytes > file.bytes {
        return Err(corrupt("the record is longer than the file"));
    }
    let mut record = vec![0; usize::try_from(bytes).expect("a record fits memory")];
    file.read_at(0, &mut record)?;
    let verified = format::verify_record(header, 0, &record)
        .ok_or_else(|| corrupt("the record has a wrong checksum"))?;

    match ops::decode_op(&mut ByteReader::new(&verified.body)) {
        Ok(Op::State(state)) => check_length(file, &state).map(|()| state),
        Ok(_) => Err(corrupt("a segment that does not begin with its state")),
        Err(message) => Err(corrupt(message)),
    }
}

/// Verifies that a segment has the length that its first record names.
fn check_length(file: &SegmentFile, state: &SegmentState) -> Result<(), Error> {
    let actual = file.bytes;
    let expected = state.capacity;
    if actual == expected {
        return Ok(());
    }
    Err(file.corrupt(
        actual,
        format!("the file has {actual} bytes instead of {expected}"),
    ))
}

fn to_u32(offset: u64) -> u32 {
    u32::try_from(offset).unwrap_or(u32::MAX)
}

impl RecoveredLog {
    /// Removes incomplete data that a crash has left, and makes the recovered records durable.
    ///
    /// The last record is written again, because after a failed sync it can be read from the
    /// operating system's cache without being on the disk.
    pub(super) fn clean_up(&self, directory: &Directory) -> Result<(), Error> {
        for id in &self.cleanup.unused {
            directory.remove(*id)?;
        }

        let segment = &self.cursor.segment;
        if let Some(torn) = &self.cleanup.torn {
            tracing::warn!(
                file = %segment.path.display(),
                offset = torn.start,
                "truncated a partially written record at the end of the raft log; it was never acknowledged"
            );
            let len = usize::try_from(torn.end - torn.start).expect("a segment fits memory");
            segment.write_at(torn.start, &vec![0; len])?;
        }

        segment.write_at(self.cleanup.last_record_offset, &self.cleanup.last_record)?;
        segment.sync()?;
        directory.sync()
    }

    /// Returns the position of the writer, and the log as callers see it.
    pub(super) fn into_view<E: Entry>(self, cache_bytes: usize) -> (Cursor, LogView<E>) {
        let next = self.log_summary.next_index().unwrap_or(0);
        let view = LogView {
            cache: EntryCache::new(next, cache_bytes),
            locations: self.locations,
            segments: self.segments.into(),
            written_end: next,
            truncations: 0,
            log_summary: self.log_summary,
        };
        (self.cursor, view)
    }
}
