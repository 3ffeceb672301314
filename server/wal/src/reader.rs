//! Reads entries from the segments.
//!
//! The log is locked only while the read is planned. That is safe because files only grow, and a
//! deleted file stays readable while it is open here.

use std::sync::Arc;

use bytes::Bytes;

use super::disk::SegmentFile;
use super::format::{self, ByteReader, HEADER_BYTES, RecordHeader, SECTOR, SectorKind};
use super::ops::{self, ENTRY_HEADER_BYTES, Op};
use super::segment_reader::SegmentReader;
use super::shared::LogView;
use super::sparse_index::EntryLocation;
use super::{Entry, Error};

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
    location: EntryLocation,
    /// The index after the last entry to read here.
    stop: u64,
}

impl DiskRead {
    /// Plans to read the entries `from..to`, which are in the files, from at most `max_regions`
    /// regions.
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
        let mut out = Vec::new();
        let mut bytes = 0;
        let Some(first) = self.regions.first() else {
            return Ok(out);
        };
        let mut reader = SegmentReader::new(first.file.clone());
        for region in &self.regions {
            reader.switch_to(&region.file);
            if !region.read(self.from, &mut reader, (&mut bytes, max_bytes), &mut out)? {
                break;
            }
        }
        Ok(out)
    }
}

impl SegmentRegion {
    /// Returns false when `bytes` has reached its limit.
    fn read<E: Entry>(
        &self,
        from: u64,
        reader: &mut SegmentReader,
        (bytes, max_bytes): (&mut usize, usize),
        out: &mut Vec<E>,
    ) -> Result<bool, Error> {
        let mut at = u64::from(self.location.offset);
        let mut end = u64::from(self.location.body_end);
        let mut mask = self.location.mask;
        let mut next = self.location.index;
        while next < self.stop {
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
            let (is_entry, len, index) =
                ops::peek(&header).ok_or_else(|| corrupt("the record ends within an op"))?;
            if at + len as u64 > end {
                return Err(corrupt("the record ends within an op"));
            }
            if is_entry {
                if index != next {
                    return Err(corrupt(&format!("entry {index} instead of {next}")));
                }
                if next >= from {
                    let entry: E = decode(reader.read_unmasked(at, len, mask)?)
                        .map_err(|what| corrupt(&what))?;
                    *bytes += entry.byte_len();
                    if *bytes > max_bytes && !out.is_empty() {
                        return Ok(false);
                    }
                    out.push(entry);
                }
                next += 1;
            }
            at += len as u64;
        }
        Ok(true)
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

pub(super) fn decode<E: Entry>(op: Vec<u8>) -> Result<E, String> {
    let at = match ops::decode_op(&mut ByteReader::new(&op))? {
        Op::Entry(at, _) => at,
        _ => return Err("an op of an unexpected kind".into()),
    };
    E::decode(at, Bytes::from(op).slice(ENTRY_HEADER_BYTES..))
}
