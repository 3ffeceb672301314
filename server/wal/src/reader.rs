//! Reads entries from the segments, when they are no longer in the cache. A read is first planned
//! from the sparse index, which has the locations of some of the entries, and then executed.
//!
//! The body of a record consists of *ops*. Each is an entry or another change of the log, such as a
//! vote. A body can be stored combined with a *mask*, which the read removes.
//!
//! The log is locked only while the read is planned. That is safe because written records never
//! change, and a deleted file stays readable while it is open here.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use super::disk::SegmentFile;
use super::entry::Entry;
use super::error::Error;
use super::format::{self, ByteReader, HEADER_BYTES, RecordHeader, SECTOR, SectorKind};
use super::ops::{self, ENTRY_HEADER_BYTES, Op, OpHead};
use super::segment_reader::SegmentReader;
use super::shared::LogView;
use super::sparse_index::EntryLocation;

/// A planned read of entries from files.
#[derive(Debug)]
pub(super) struct DiskRead {
    from: u64,
    regions: Vec<SegmentRegion>,
}

/// A part of one segment with consecutive entries.
#[derive(Debug)]
struct SegmentRegion {
    file: Arc<SegmentFile>,
    /// The entry at which the read of this region begins, which can be before the first requested
    /// one.
    location: EntryLocation,
    /// The index after the last entry to read here.
    stop: u64,
}

/// The entries that a read has collected so far.
struct Output<E> {
    entries: Vec<E>,
    bytes: usize,
    max_bytes: usize,
}

impl<E: Entry> Output<E> {
    /// Adds an entry. Breaks instead if it exceeds the limit, and is not the first.
    fn push(&mut self, entry: E) -> ControlFlow<()> {
        self.bytes += entry.byte_len();
        if self.bytes > self.max_bytes && !self.entries.is_empty() {
            return ControlFlow::Break(());
        }
        self.entries.push(entry);
        ControlFlow::Continue(())
    }
}

impl DiskRead {
    /// Plans to read the entries `from..to`, which are in the files, from at most `max_regions`
    /// regions. Returns none if the entries cannot be located.
    pub(super) fn plan<E>(
        view: &LogView<E>,
        from: u64,
        to: u64,
        max_regions: usize,
    ) -> Option<Self> {
        let covering = view.locations.locations_for(from, to, max_regions)?;
        let regions = covering.into_iter().map(|(location, stop)| {
            let file = view.segment(location.segment)?.file.clone();
            Some(SegmentRegion {
                file,
                location,
                stop,
            })
        });
        Some(Self {
            from,
            regions: regions.collect::<Option<_>>()?,
        })
    }

    /// Reads the entries. Stops after `max_bytes`, but not before the first entry.
    pub(super) fn read<E: Entry>(&self, max_bytes: usize) -> Result<Vec<E>, Error> {
        let Some(first) = self.regions.first() else {
            return Ok(Vec::new());
        };

        let mut out = Output {
            entries: Vec::new(),
            bytes: 0,
            max_bytes,
        };
        let mut reader = SegmentReader::new(first.file.clone());
        for region in &self.regions {
            reader.switch_to(&region.file);
            if region.read(self.from, &mut reader, &mut out)?.is_break() {
                break;
            }
        }
        Ok(out.entries)
    }
}

impl SegmentRegion {
    /// Adds the entries of this region from index `from` on to `out`. Breaks when that is full.
    fn read<E: Entry>(
        &self,
        from: u64,
        reader: &mut SegmentReader,
        out: &mut Output<E>,
    ) -> Result<ControlFlow<()>, Error> {
        let mut at = u64::from(self.location.offset);
        let mut end = u64::from(self.location.body_end);
        let mut mask = self.location.mask;
        let mut next = self.location.index;

        while next < self.stop {
            // At the end of a record's body, the read continues in the next record.
            if at >= end {
                let start = end.next_multiple_of(SECTOR as u64);
                let header = self.read_header(reader, start)?;
                at = start + HEADER_BYTES as u64;
                end = at + u64::from(header.body_bytes);
                mask = header.mask;
                continue;
            }

            let corrupt = |what: &str| self.file.corrupt(at, what);
            let len = (end - at).min(ENTRY_HEADER_BYTES as u64) as usize;
            let header = reader.read_unmasked(at, len, mask)?;
            let OpHead { len, entry_index } =
                ops::peek(&header).ok_or_else(|| corrupt("the record ends within an op"))?;
            if at + len as u64 > end {
                return Err(corrupt("the record ends within an op"));
            }

            // Ops that are no entries are skipped, and so are the entries before `from`.
            if let Some(index) = entry_index {
                if index != next {
                    return Err(corrupt(&format!("entry {index} instead of {next}")));
                }
                if next >= from {
                    let entry: E = decode(reader.read_unmasked(at, len, mask)?)
                        .map_err(|what| corrupt(&what))?;
                    if out.push(entry).is_break() {
                        return Ok(ControlFlow::Break(()));
                    }
                }
                next += 1;
            }
            at += len as u64;
        }
        Ok(ControlFlow::Continue(()))
    }

    fn read_header(&self, reader: &mut SegmentReader, at: u64) -> Result<RecordHeader, Error> {
        match RecordHeader::classify_sector(&reader.read_unmasked(at, SECTOR, 0)?) {
            SectorKind::Record(header) if header.segment == self.file.id => Ok(header),
            SectorKind::UnsupportedFormat(version) => {
                Err(format::unsupported_format_error(&self.file.path, version))
            }
            _ => Err(self.file.corrupt(at, "not a record")),
        }
    }
}

/// Verifies and decodes the op of an entry.
pub(super) fn decode<E: Entry>(op: Vec<u8>) -> Result<E, String> {
    let at = match ops::decode_op(&mut ByteReader::new(&op))? {
        Op::Entry(at, _) => at,
        _ => return Err("an op of an unexpected kind".into()),
    };
    E::decode(at, Bytes::from(op).slice(ENTRY_HEADER_BYTES..))
}
