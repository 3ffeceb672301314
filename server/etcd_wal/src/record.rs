//! Reads the records of one segment of etcd's log, for `log.rs` (etcd:
//! `server/storage/wal/decoder.go`).
//!
//! A record consists of a length field of 8 bytes, an encoded `walpb.Record`, and padding. The
//! lower 56 bits of the field are the length of the encoded message. If the highest bit is set, the
//! three lowest bits of the highest byte are the number of padding bytes. Each record has the
//! CRC-32C of all data up to its own, across the segments.
//!
//! A record is *torn* if it was not written completely, for example because etcd was killed. That
//! is an error unless the record is in the last segment.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;

use crate::Error;
use crate::message::Record;

const LENGTH_BYTES: u64 = 8;
/// The unit in which a disk writes.
const SECTOR_BYTES: u64 = 512;

/// The values of the field `kind` of a [`Record`].
pub(crate) mod kind {
    pub(crate) const METADATA: i64 = 1;
    pub(crate) const ENTRY: i64 = 2;
    pub(crate) const STATE: i64 = 3;
    pub(crate) const CRC: i64 = 4;
    pub(crate) const SNAPSHOT: i64 = 5;
}

pub(crate) struct SegmentReader {
    path: PathBuf,
    file: BufReader<File>,
    /// The size of the file in bytes.
    length: u64,
    /// The end of the last valid record.
    offset: u64,
    /// Whether this is the log's last segment, whose last record may be torn.
    is_last: bool,
    is_torn: bool,
}

impl SegmentReader {
    pub(crate) fn open(path: PathBuf, is_last: bool) -> Result<Self, Error> {
        let opened = File::open(&path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (length, file) = opened.map_err(|error| Error::io(&path, error))?;
        Ok(Self {
            path,
            file: BufReader::with_capacity(1 << 20, file),
            length,
            offset: 0,
            is_last,
            is_torn: false,
        })
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns whether the reader has ended at a record that was not written completely.
    pub(crate) fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Returns the next record, or none at the end. `crc` is the running checksum of the log.
    pub(crate) fn next_record(&mut self, crc: &mut u32) -> Result<Option<Record>, Error> {
        let remaining = self.length - self.offset;
        if remaining == 0 {
            return Ok(None);
        }
        if remaining < LENGTH_BYTES {
            return self.end_at_torn_record("a record has no length");
        }

        let mut field = [0; LENGTH_BYTES as usize];
        self.read(&mut field)?;
        let field = u64::from_le_bytes(field);
        if field == 0 {
            // The rest of the file is preallocated, and contains no records.
            return Ok(None);
        }

        let bytes = field & ((1 << 56) - 1);
        let padding = if field >> 63 == 1 {
            (field >> 56) & 7
        } else {
            0
        };
        if bytes + padding > remaining - LENGTH_BYTES {
            return self.end_at_torn_record("a record reaches beyond the end of the file");
        }

        let mut data = vec![0; usize::try_from(bytes + padding).unwrap_or(usize::MAX)];
        self.read(&mut data)?;
        let data = Bytes::from(data);
        let record = match Record::decode(data.slice(..data.len() - padding as usize)) {
            Ok(record) => record,
            Err(_) if self.has_unwritten_sector(&data) => {
                return self.end_at_torn_record("a sector was not written");
            }
            Err(error) => return Err(self.corrupt(error.to_string())),
        };

        // A record of the kind CRC has no data. The caller compares its checksum with `crc`.
        if record.kind != kind::CRC {
            *crc = crc32c::crc32c_append(*crc, &record.data);
            if record.crc != *crc {
                return if self.has_unwritten_sector(&data) {
                    self.end_at_torn_record("a sector was not written")
                } else {
                    Err(self.corrupt("the checksum of a record is wrong"))
                };
            }
        }

        self.offset += LENGTH_BYTES + bytes + padding;
        Ok(Some(record))
    }

    /// Creates the error for invalid data after the last valid record.
    pub(crate) fn corrupt(&self, reason: impl Into<String>) -> Error {
        Error::Corrupt {
            path: self.path.clone(),
            offset: self.offset,
            reason: reason.into(),
        }
    }

    fn read(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        let read = self.file.read_exact(bytes);
        read.map_err(|error| Error::io(&self.path, error))
    }

    /// Handles a torn record. In the last segment, the log ends before that record, where etcd
    /// truncates it too. In any other segment, the record is corruption.
    fn end_at_torn_record(&mut self, reason: &str) -> Result<Option<Record>, Error> {
        self.is_torn = self.is_last;
        if self.is_last {
            Ok(None)
        } else {
            Err(self.corrupt(reason))
        }
    }

    /// Returns whether a part of the record was never written. That is assumed if this is the last
    /// segment, and the record's part in some sector of the disk contains only zeros.
    fn has_unwritten_sector(&self, data: &[u8]) -> bool {
        let start = self.offset + LENGTH_BYTES;
        let first = (SECTOR_BYTES - start % SECTOR_BYTES) as usize;
        let (first, rest) = data.split_at(first.min(data.len()));
        let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES as usize));
        self.is_last
            && sectors.any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::SegmentWriter;

    /// Reads all records of a file and returns their data, and the end of the last one.
    fn read(bytes: &[u8], is_last: bool) -> Result<(Vec<Bytes>, u64), Error> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("segment");
        fs::write(&path, bytes).expect("written");
        let mut reader = SegmentReader::open(path, is_last)?;
        let (mut crc, mut data) = (0, Vec::new());
        while let Some(record) = reader.next_record(&mut crc)? {
            data.push(record.data);
        }
        Ok((data, reader.offset()))
    }

    fn two_records() -> (Vec<u8>, usize) {
        let mut writer = SegmentWriter::new(0);
        writer.record(kind::ENTRY, b"first");
        let end = writer.bytes().len();
        writer.record(kind::ENTRY, &[7; 2000]);
        (writer.bytes().to_vec(), end)
    }

    #[test]
    fn reads_records_up_to_the_preallocated_space() {
        let (mut bytes, _) = two_records();
        let end = bytes.len() as u64;
        for preallocated in [0, 4096] {
            bytes.resize(bytes.len() + preallocated, 0);
            let (data, offset) = read(&bytes, true).expect("read");
            assert_eq!((data.len(), offset), (3, end));
            assert_eq!(data[1], b"first"[..]);
        }
    }

    #[test]
    fn torn_record_ends_only_the_last_segment() {
        let (bytes, end) = two_records();
        let mut torn = bytes.clone();
        torn[1024..1536].fill(0);
        for torn in [&bytes[..end + 3], &bytes[..end + 100], &torn] {
            let (data, offset) = read(torn, true).expect("read");
            assert_eq!((data.len(), offset), (2, end as u64));
            assert!(matches!(read(torn, false), Err(Error::Corrupt { .. })));
        }
    }

    #[test]
    fn changed_byte_is_an_error() {
        let (mut bytes, end) = two_records();
        bytes[end + 1000] ^= 1;
        let error = read(&bytes, true).expect_err("an error");
        let expected = format!("is damaged at byte {end}: the checksum of a record is wrong");
        assert!(error.to_string().ends_with(&expected), "{error}");
    }
}
