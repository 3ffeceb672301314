//! Buffered reads of a segment, for recovery, for the scrub, and for reading entries that are no
//! longer cached.

use std::sync::Arc;

use super::disk::SegmentFile;
use super::error::Error;
use super::format::{self, RecordHeader, SECTOR, SectorKind};

/// Minimum number of bytes per read.
const MIN_READ_BYTES: usize = 256 << 10;

/// Reads a segment in large chunks, and keeps the last chunk in memory.
#[derive(Debug)]
pub(super) struct SegmentReader {
    file: Arc<SegmentFile>,
    /// The offset in the file at which `bytes` begins.
    start: u64,
    bytes: Vec<u8>,
}

impl SegmentReader {
    pub(super) fn new(file: Arc<SegmentFile>) -> Self {
        Self {
            file,
            start: 0,
            bytes: Vec::new(),
        }
    }

    /// Continues in another segment, unless `file` is the current one.
    pub(super) fn switch_to(&mut self, file: &Arc<SegmentFile>) {
        if self.file.id != file.id {
            self.file = file.clone();
            self.bytes.clear();
        }
    }

    pub(super) fn file(&self) -> &Arc<SegmentFile> {
        &self.file
    }

    /// Returns the number of bytes in the file from `offset` on.
    pub(super) fn bytes_after(&self, offset: u64) -> u64 {
        self.file.bytes.saturating_sub(offset)
    }

    /// Returns `len` bytes at `offset` as they are in the file.
    pub(super) fn bytes(&mut self, offset: u64, len: usize) -> Result<&[u8], Error> {
        let end = offset + len as u64;
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            self.fill(offset, len)?;
        }
        let at = usize::try_from(offset - self.start).expect("within the window");
        Ok(&self.bytes[at..at + len])
    }

    /// Classifies the sector at `offset`, which the end of the file may cut off.
    pub(super) fn classify_sector(&mut self, offset: u64) -> Result<SectorKind, Error> {
        let len = self.bytes_after(offset).min(SECTOR as u64) as usize;
        Ok(RecordHeader::classify_sector(self.bytes(offset, len)?))
    }

    /// Skips whole blocks of zeros from `offset` on, and returns the offset after them.
    pub(super) fn skip_zeros(&mut self, mut offset: u64) -> Result<u64, Error> {
        const BLOCK_BYTES: usize = 64 * SECTOR;
        while self.bytes_after(offset) >= BLOCK_BYTES as u64
            && format::is_zero(self.bytes(offset, BLOCK_BYTES)?)
        {
            offset += BLOCK_BYTES as u64;
        }
        Ok(offset)
    }

    /// Returns a copy of `len` bytes at `offset`, from which the mask of their record is removed. A
    /// record is masked if it would otherwise have a sector of almost only zeros.
    pub(super) fn read_unmasked(
        &mut self,
        offset: u64,
        len: usize,
        mask: u32,
    ) -> Result<Vec<u8>, Error> {
        let mut out = self.bytes(offset, len)?.to_vec();
        format::apply_mask(mask, offset, &mut out);
        Ok(out)
    }

    /// Reads a chunk that begins at `offset`, and has at least `len` bytes.
    fn fill(&mut self, offset: u64, len: usize) -> Result<(), Error> {
        let remaining = self.bytes_after(offset);
        if remaining < len as u64 {
            let message = "the record is longer than the file";
            return Err(self.file.corrupt(offset, message));
        }

        let len = remaining.min(len.max(MIN_READ_BYTES) as u64) as usize;
        self.bytes.resize(len, 0);
        self.start = offset;
        self.file.read_at(offset, &mut self.bytes)
    }
}
