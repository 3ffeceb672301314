//! Finds damage in the segments of an open log, and takes a damaged segment out of use. Raft's
//! scrub task calls these methods while the member runs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Wal;
use super::disk::SegmentFile;
use super::entry::Entry;
use super::error::Error;
use super::format::{self, SectorKind};
use super::options::LogSpace;
use super::reader::DiskRead;
use super::segment_reader::SegmentReader;
use super::shared::SegmentStatus;

/// The start of a record, at which a scrub continues. The default is the start of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ScrubPosition {
    segment: u64,
    offset: u64,
}

impl ScrubPosition {
    #[must_use]
    pub fn start_of(segment: u64) -> Self {
        Self { segment, offset: 0 }
    }

    #[must_use]
    pub fn segment(self) -> u64 {
        self.segment
    }
}

impl<E: Entry> Wal<E> {
    /// Verifies about `max_bytes` of the records of one segment, and advances `position`. Returns
    /// whether it has reached the end of the log.
    ///
    /// # Errors
    /// After [`Error::Corrupt`], the same call fails as long as the log retains the damaged
    /// segment.
    pub fn scrub(&self, position: &mut ScrubPosition, max_bytes: u64) -> Result<bool, Error> {
        let (file, end) = {
            let view = self.shared.view.read();
            let mut segments = view.segments.iter();
            match segments.find(|segment| segment.file.id >= position.segment) {
                Some(segment) => (segment.file.clone(), segment.end),
                None => return Ok(true),
            }
        };
        if file.id != position.segment {
            *position = ScrubPosition::start_of(file.id);
        }

        // A purge removes a segment from the view before it deletes the file. So the file is lost
        // only if the view still has it.
        if file.is_gone() && self.shared.view.read().segment(file.id).is_some() {
            return Err(file.corrupt(0, "the segment is missing"));
        }

        let stop = end.min(position.offset.saturating_add(max_bytes));
        verify_records(&file, &mut position.offset, stop)?;
        if position.offset >= end {
            *position = ScrubPosition::start_of(file.id + 1);
        }
        Ok(false)
    }

    /// Executes a read, and records the segment in which it finds corruption.
    pub(super) fn read_from_disk(
        &self,
        read: &DiskRead,
        max_bytes: usize,
    ) -> Result<Vec<E>, Error> {
        let entries = read.read(max_bytes);
        if let Err(Error::Corrupt { file, .. }) = &entries {
            let view = self.shared.view.read();
            let segment = view
                .segments
                .iter()
                .find(|segment| segment.file.path == *file);
            *self.shared.corrupt_read.lock() = segment.map(|segment| segment.file.id);
        }
        entries
    }

    /// If a read has found corruption since the last call, returns the start of its segment.
    #[must_use]
    pub fn take_corrupt_read(&self) -> Option<ScrubPosition> {
        self.shared
            .corrupt_read
            .lock()
            .take()
            .map(ScrubPosition::start_of)
    }

    /// Takes the damaged segment `id` out of use: the log continues in another segment. Returns
    /// none until it does. After that, returns the index up to which the log must be purged so that
    /// the damaged segment is deleted. The caller must repeat the call until the segment is gone.
    #[must_use]
    pub fn retire_segment(&self, id: u64) -> Option<u64> {
        let has_space = self.space() == LogSpace::Available;
        let mut view = self.shared.view.write();
        let newest = view.segments.back()?;
        // On a full disk the log stays in the damaged segment, because the writer could have to
        // wait for the next one.
        if newest.file.id == id && has_space {
            self.shared.retired_segment.store(id, Relaxed);
            // This wakes the writer, which then begins the next segment.
            self.on_all_durable(Box::new(drop)).ok()?;
        }

        // The damaged segment must stay while the log is still in it, and until the next segment
        // has its first record (`end` is 0 before that). Until then only the damaged one has the
        // vote.
        if newest.file.id == id || newest.end == 0 {
            return None;
        }

        // The segment may be purged already, and have been kept only until the next one had a
        // record.
        if let Some(purged) = view.log_summary.purged {
            self.shared
                .segment_manager
                .remove(view.take_purged(purged.index));
        }
        match view.segment(id)?.status {
            SegmentStatus::Finished { last_index } => Some(last_index.unwrap_or(0)),
            SegmentStatus::Open => None,
        }
    }

    /// Returns the number of the segment that is being written.
    #[must_use]
    pub fn current_segment(&self) -> u64 {
        let view = self.shared.view.read();
        view.segments.back().map_or(0, |segment| segment.file.id)
    }

    /// Returns whether the segment that is being written was deleted, moved or replaced.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        let view = self.shared.view.read();
        view.segments
            .back()
            .is_some_and(|segment| segment.file.is_gone())
    }

    /// Stops creating and deleting segments, because the directory may belong to another log by
    /// now.
    pub fn abandon_directory(&self) {
        self.shared.segment_manager.stop();
    }
}

/// Verifies the records that begin before `stop`, and advances `offset` past each.
fn verify_records(file: &Arc<SegmentFile>, offset: &mut u64, stop: u64) -> Result<(), Error> {
    let mut reader = SegmentReader::new(file.clone());
    while *offset < stop {
        let header = match reader.classify_sector(*offset)? {
            SectorKind::Record(header) if header.segment == file.id => header,
            _ => return Err(file.corrupt(*offset, "not a record")),
        };
        let record = reader.bytes(*offset, format::record_bytes(header.body_bytes as usize))?;
        if format::verify_record(header, *offset, record).is_none() {
            return Err(file.corrupt(*offset, "the record has a wrong checksum"));
        }
        *offset += header.record_bytes();
    }
    Ok(())
}
