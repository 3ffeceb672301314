//! The target for fuzzing the log's recovery. It generates valid segments, which the fuzzer
//! mutates, and reads each input twice: as it is, and with corrected checksums.

use std::fs;
use std::sync::mpsc::channel;
use std::time::Duration;

use bytes::Bytes;
use metastore_fuzzing::{Decoder, directory, join_parts, split_parts};
use metastore_member_id::MemberId;

use super::disk::Directory;
use super::format::{HEADER_BYTES, SECTOR, apply_mask, is_zero, record_bytes};
use super::reader::DiskRead;
use super::recovery::{DirectoryState, recover_read_only};
use super::{DurableCallback, Entry, Error, Options, Position, Vote, Wal, clamp_range};

/// Recovers a log and reads its entries. The parts of the input are the segments, without the zeros
/// at their end.
pub const LOG: Decoder = Decoder {
    name: "log",
    generate,
    decode: |input| {
        let mut segments: Vec<_> = split_parts(input).into_iter().map(<[u8]>::to_vec).collect();
        segments.truncate(MAX_SEGMENTS);
        let is_valid = read_log(&segments).is_ok();
        for segment in &mut segments {
            correct_records(segment);
        }
        read_log(&segments).is_ok() || is_valid
    },
    memory_factor: 20,
};

const SEGMENT_BYTES: usize = 4 << 10;
const MAX_SEGMENTS: usize = 8;
/// The number that identifies each generated log in its records. A real log has a random one.
const LOG_NUMBER: u64 = 7;

/// An entry with any content.
#[derive(Clone)]
struct RawEntry(Position, Bytes);

impl Entry for RawEntry {
    fn position(&self) -> Position {
        self.0
    }

    fn byte_len(&self) -> usize {
        self.1.len()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.1);
    }

    fn decode(position: Position, bytes: Bytes) -> Result<Self, String> {
        Ok(Self(position, bytes))
    }
}

/// Reads all entries of the log with these segments, as at a start.
fn read_log(segments: &[Vec<u8>]) -> Result<Vec<RawEntry>, Error> {
    let files = directory();
    for (id, segment) in (1..).zip(segments) {
        let mut content = segment.clone();
        content.resize(content.len().max(SEGMENT_BYTES), 0);
        let path = files.path().join(format!("{id:016x}.wal"));
        fs::write(path, content).expect("the input can be written");
    }

    let salvaged = super::SalvagedLog::read(files.path())?;
    salvaged.entries::<RawEntry>(0).for_each(drop);

    let directory = Directory::open(files.path())?;
    let DirectoryState::Log(log) = recover_read_only(&directory)? else {
        return Ok(Vec::new());
    };
    let (_, view) = log.into_view::<RawEntry>(0);
    let range = clamp_range(&view.log_summary, &(0..u64::MAX));
    if range.is_empty() {
        return Ok(Vec::new());
    }

    let read = DiskRead::plan(&view, range.start, range.end, usize::MAX);
    let missing = || Error::corrupt(files.path(), 0, "an entry is in no segment");
    read.ok_or_else(missing)?.read(usize::MAX)
}

/// Corrects the checksums and the log's number in all records, so that changes of their content are
/// decoded.
fn correct_records(segment: &mut [u8]) {
    let mut at = 0;
    while let Some(header) = segment.get(at..at + HEADER_BYTES) {
        // The offsets are those of `RecordHeader` in `format.rs`.
        let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| header[at + byte]));
        let body_bytes = number(40) as usize;
        let mask = number(48);
        let end = at + record_bytes(body_bytes);
        if is_zero(header) || end > segment.len() {
            return;
        }

        let (header, body) = segment[at..end].split_at_mut(HEADER_BYTES);
        let offset = (at + HEADER_BYTES) as u64;
        apply_mask(mask, offset, body);
        correct_entries(&mut body[..body_bytes]);
        apply_mask(mask, offset, body);

        header[16..24].copy_from_slice(&LOG_NUMBER.to_le_bytes());
        header[44..48].copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        let checksum = crc32c::crc32c(&header[12..]);
        header[8..12].copy_from_slice(&checksum.to_le_bytes());
        at = end;
    }
}

/// Corrects the checksums of the entries in a record's body. The body is a sequence of ops, each
/// with a header of eight bytes that has its kind and its length.
fn correct_entries(mut ops: &mut [u8]) {
    const ENTRY: u8 = 1;
    while let Some((header, rest)) = ops.split_first_chunk_mut::<8>() {
        let length = u32::from_le_bytes([4, 5, 6, 7].map(|at: usize| header[at])) as usize;
        let Some((content, rest)) = rest.split_at_mut_checked(length) else {
            return;
        };
        if let (ENTRY, Some((checksum, content))) =
            (header[0], content.split_first_chunk_mut::<4>())
        {
            *checksum = crc32c::crc32c(content).to_le_bytes();
        }
        ops = rest;
    }
}

/// Generates a short log with all kinds of records, and one with several segments.
fn generate() -> Vec<Vec<u8>> {
    let short = write_log(|log| {
        append(log, 1, 0..3, 40);
        vote(log, 2);
        log.truncate_after(Some(position(1, 1)))?;
        log.save_committed(position(1, 1))?;
        append(log, 2, 2..5, 0);
        log.purge(position(1, 0))
    });

    let long = write_log(|log| {
        for index in 0..12 {
            append(log, 1 + index / 5, index..index + 1, 900);
            log.save_committed(position(1 + index / 5, index))?;
        }
        Ok(())
    });

    vec![short, long]
}

/// Creates a log, lets `fill` write to it, and returns its segments as one input.
fn write_log(fill: impl FnOnce(&Wal<RawEntry>) -> Result<(), Error>) -> Vec<u8> {
    let files = directory();
    let mut options = Options::new(files.path().to_owned());
    options.segment_bytes = SEGMENT_BYTES as u64;
    options.first_segment_bytes = SEGMENT_BYTES as u64;
    options.reserve_bytes = 0;
    // With this delay, the records do not depend on how long the writes take.
    options.lazy_delay = Duration::from_secs(60);

    let log = Wal::open(options).expect("a log");
    fill(&log).expect("the log can be filled");
    drop(log);

    let segments = (1..).map_while(|id: u64| {
        let mut segment = fs::read(files.path().join(format!("{id:016x}.wal"))).ok()?;
        let is_written = |sector: &&[u8]| !is_zero(sector);
        let sectors = segment.chunks(SECTOR).take_while(is_written).count();
        segment.truncate(sectors * SECTOR);
        correct_records(&mut segment);
        // The next segment may already be prepared.
        (!segment.is_empty()).then_some(segment)
    });
    join_parts(&segments.collect::<Vec<_>>())
}

fn position(term: u64, index: u64) -> Position {
    Position { term, index }
}

fn append(log: &Wal<RawEntry>, term: u64, indexes: std::ops::Range<u64>, bytes: usize) {
    // The bytes are not zero, because zeros would be masked with the log's number, which is random.
    let entry = |index| RawEntry(position(term, index), vec![index as u8 + 1; bytes].into());
    wait(|done| log.append(indexes.map(entry).collect(), done));
}

fn vote(log: &Wal<RawEntry>, term: u64) {
    let vote = Vote {
        term,
        member: Some(MemberId::new(7)),
        granted: true,
    };
    wait(|done| log.save_vote(vote, done));
}

/// Waits until an operation is durable.
fn wait(start: impl FnOnce(DurableCallback) -> Result<(), Error>) {
    let (sender, receiver) = channel();
    let result = start(Box::new(move |result| drop(sender.send(result))));
    result.expect("the log runs");
    let result = receiver.recv().expect("the callback is called");
    result.expect("the log can be written");
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn logs_are_recovered_or_rejected() {
        super::LOG.test();
    }
}
