//! Corrupt logs: only a partially written last record is truncated. Any other corruption is an error, which leaves the
//! files unchanged.

use std::fs;
use std::path::{Path, PathBuf};

use metastore_wal::{Error, Options, SalvagedLog, is_blank};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::support::{
    Log, TestEntry, append, at, copy, directory, item_or_zeros, items, open, options, read_all,
    segments, temporary, vote,
};

const SECTOR: usize = 512;
const HEADER: usize = 64;

/// A log in one segment: a state and four records of entries.
struct Sample {
    directory: TempDir,
    options: Options,
    /// The offset at which each record ends.
    ends: Vec<usize>,
    items: Vec<TestEntry>,
}

impl Sample {
    fn new() -> Self {
        let (directory, options) = temporary();
        let log = open(&options);
        let mut ends = vec![log.retained_bytes() as usize];
        let mut entries = Vec::new();
        // One record for each number of entries and their length.
        for (count, len) in [(1, 100), (3, 200), (1, 1200), (2, 700)] {
            let next = entries.len() as u64;
            let batch = items(1, next..next + count, len);
            entries.extend_from_slice(&batch);
            append(&log, batch);
            ends.push(log.retained_bytes() as usize);
        }
        drop(log);
        Self {
            directory,
            options,
            ends,
            items: entries,
        }
    }

    fn file(&self) -> PathBuf {
        segments(&self.options)[0].clone()
    }

    fn bytes(&self) -> Vec<u8> {
        fs::read(self.file()).unwrap()
    }

    fn end(&self) -> usize {
        *self.ends.last().unwrap()
    }

    /// Returns the offset of the last record.
    fn last(&self) -> usize {
        self.ends[self.ends.len() - 2]
    }

    /// Returns the log with another content of its file. It has no prepared segment, which makes the tests quick.
    fn with(&self, bytes: &[u8]) -> Damaged {
        let path = self.directory.path().join("damaged");
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        let file = path.join(self.file().file_name().unwrap());
        fs::write(&file, bytes).unwrap();
        Damaged {
            options: Options {
                directory: path,
                ..self.options.clone()
            },
            file,
        }
    }
}

struct Damaged {
    options: Options,
    file: PathBuf,
}

impl Damaged {
    /// Expects that opening the log fails because this file is corrupt, and changes nothing. Returns the offset in the
    /// error.
    fn expect_corruption(&self) -> u64 {
        let original = fs::read(&self.file).unwrap();
        let names = |path: &Path| fs::read_dir(path).unwrap().count();
        let count = names(&self.options.directory);
        let Err(Error::Corrupt { file, offset, .. }) = Log::open(self.options.clone()) else {
            panic!("a corrupt log was not rejected")
        };
        assert_eq!(file, self.file);
        assert_eq!(fs::read(&self.file).unwrap(), original);
        assert_eq!(names(&self.options.directory), count);
        offset
    }

    /// Expects that the log contains these entries, and still does after appending more and opening it again.
    fn expect_entries(&self, expected: &[TestEntry]) {
        let log = open(&self.options);
        assert_eq!(read_all(&log), expected);
        let next = expected.len() as u64;
        append(&log, items(2, next..next + 2, 300));
        drop(log);
        let log = open(&self.options);
        assert_eq!(log.read(0..next).unwrap(), expected);
        assert_eq!(
            log.read(next..u64::MAX).unwrap(),
            items(2, next..next + 2, 300)
        );
    }
}

#[test]
fn changed_bytes_are_corruption_at_their_record() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    for at in 0..sample.end() {
        for change in [0xff, 1, bytes[at]] {
            if change == 0 {
                continue;
            }
            let mut changed = bytes.clone();
            changed[at] ^= change;
            let offset = sample.with(&changed).expect_corruption() as usize;
            let start = *sample.ends.iter().rfind(|end| **end <= at).unwrap_or(&0);
            assert_eq!(offset, start, "a change at {at}");
        }
    }
}

#[test]
fn changed_bytes_in_a_last_record_of_zeros_are_corruption() {
    let sample = Sample::new();
    let (_directory, options) = temporary();
    let log = open(&options);
    let start = log.retained_bytes() as usize;
    append(&log, vec![item_or_zeros(1, 0, 3000, true)]);
    let end = log.retained_bytes() as usize;
    drop(log);
    let bytes = fs::read(&segments(&options)[0]).unwrap();
    for at in start..end {
        for change in [0xff, bytes[at]] {
            let mut changed = bytes.clone();
            changed[at] ^= change;
            if changed != bytes {
                sample.with(&changed).expect_corruption();
            }
        }
    }
}

#[test]
fn partial_last_record_is_truncated_only_if_a_sector_is_missing() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    let (last, end) = (sample.last(), sample.end());
    let intact = &sample.items[..sample.items.len() - 2];
    for from in last..end {
        let mut torn = bytes.clone();
        torn[from..end].fill(0);
        let torn = sample.with(&torn);
        // The first sector is written completely or not at all, so half a header is not a partial write.
        let header = &bytes[from.min(last + HEADER)..last + HEADER];
        let is_header_torn = from > last && header.iter().any(|byte| *byte != 0);
        if from <= end - SECTOR && !is_header_torn {
            torn.expect_entries(intact);
        } else {
            assert_eq!(torn.expect_corruption() as usize, last);
        }
    }
}

#[test]
fn last_record_is_truncated_if_any_sectors_are_missing() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    let (last, end) = (sample.last(), sample.end());
    let intact = &sample.items[..sample.items.len() - 2];
    let sectors: Vec<usize> = (last..end).step_by(SECTOR).collect();
    for missing in 1u32..1 << sectors.len() {
        let mut torn = bytes.clone();
        for (bit, sector) in sectors.iter().enumerate() {
            if missing >> bit & 1 == 1 {
                torn[*sector..sector + SECTOR].fill(0);
            }
        }
        sample.with(&torn).expect_entries(intact);
    }
}

#[test]
fn missing_sector_before_another_record_is_corruption() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    for sector in (0..sample.last()).step_by(SECTOR) {
        let mut torn = bytes.clone();
        torn[sector..sector + SECTOR].fill(0);
        sample.with(&torn).expect_corruption();
    }
}

#[test]
fn truncated_file_is_corruption() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    for len in (0..bytes.len()).filter(|len| *len <= sample.end() + SECTOR || len % 97 == 0) {
        sample.with(&bytes[..len]).expect_corruption();
    }
    let extended = [bytes, vec![0; SECTOR]].concat();
    sample.with(&extended).expect_corruption();
}

#[test]
fn only_data_directly_after_the_last_record_is_corruption() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    let end = sample.end();
    for at in (end..bytes.len()).step_by(61) {
        let mut changed = bytes.clone();
        changed[at] = 0x77;
        let damaged = sample.with(&changed);
        // The next record would start in that sector, which is written completely or not at all.
        if at < end + SECTOR {
            damaged.expect_corruption();
        } else {
            damaged.expect_entries(&sample.items)
        }
    }
}

#[test]
fn records_of_other_offsets_or_logs_are_corruption() {
    let sample = Sample::new();
    let bytes = sample.bytes();
    let other_log = Sample::new().bytes();
    let (last, end) = (sample.last(), sample.end());
    // A duplicated record, one at the offset of another, and one of another log.
    let mut duplicated = bytes.clone();
    duplicated.copy_within(last..end, end);
    assert_eq!(sample.with(&duplicated).expect_corruption() as usize, end);
    let mut moved = bytes.clone();
    moved.copy_within(last..end, sample.ends[0]);
    sample.with(&moved).expect_corruption();
    let mut replaced = bytes.clone();
    replaced[last..end].copy_from_slice(&other_log[last..end]);
    assert_eq!(sample.with(&replaced).expect_corruption() as usize, last);
}

#[test]
fn newer_formats_are_rejected() {
    let sample = Sample::new();
    let mut bytes = sample.bytes();
    bytes[12] = 2;
    let crc = crc32c::crc32c(&bytes[12..64]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    let damaged = sample.with(&bytes);
    let result = Log::open(damaged.options.clone());
    assert!(matches!(
        result,
        Err(Error::NewerFormat {
            found: 2,
            known: 1,
            ..
        })
    ));
}

/// Creates a log of many segments.
fn long() -> (TempDir, Options, u64) {
    let (directory, options) = temporary();
    let log = open(&options);
    for index in 0..100 {
        append(&log, items(1, index..index + 1, 1000));
        if index % 10 == 0 {
            vote(&log, index);
        }
    }
    drop(log);
    (directory, options, 100)
}

/// Returns the segments that have a record. The newest one may only be prepared.
fn used_segments(options: &Options) -> Vec<PathBuf> {
    let mut files = segments(options);
    files.retain(|file| fs::read(file).unwrap().iter().any(|byte| *byte != 0));
    files
}

/// Opens a log and reads all of it. Returns the first error.
fn reopen(options: &Options) -> Result<Vec<TestEntry>, Error> {
    Log::open(options.clone())?.read(0..u64::MAX)
}

#[test]
fn changed_bytes_in_any_segment_are_detected() {
    let (_directory, options, count) = long();
    let scratch = directory();
    assert!(segments(&options).len() > 6);
    for path in &used_segments(&options) {
        let bytes = fs::read(path).unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        for offset in (0..=end).step_by(173) {
            let damaged = copy(&options, scratch.path());
            let file = damaged.directory.join(path.file_name().unwrap());
            let mut changed = bytes.clone();
            changed[offset] ^= 0x20;
            fs::write(&file, changed).unwrap();
            match reopen(&damaged) {
                Err(Error::Corrupt { file: named, .. }) => assert_eq!(named, file),
                Err(error) => panic!("{error}"),
                // Padding, or the vote between the entries: neither is needed any more.
                Ok(read) => assert_eq!(
                    read,
                    items(1, 0..count, 1000),
                    "a change at {offset} of {}",
                    file.display()
                ),
            }
        }
    }
}

#[test]
fn only_leading_segments_can_be_missing() {
    let (_directory, options, count) = long();
    let files = segments(&options);
    let scratch = directory();
    let purged = copy(&options, scratch.path());
    for file in &files[..2] {
        fs::remove_file(purged.directory.join(file.file_name().unwrap())).unwrap();
    }
    let log = open(&purged);
    let floor = log.log_summary().purged.unwrap().index;
    assert!(floor > 0 && floor < count - 1);
    assert_eq!(
        log.read(0..count).unwrap(),
        items(1, floor + 1..count, 1000)
    );
    drop(log);
    let incomplete = copy(&options, scratch.path());
    fs::remove_file(incomplete.directory.join(files[2].file_name().unwrap())).unwrap();
    assert!(matches!(reopen(&incomplete), Err(Error::Corrupt { .. })));
}

#[test]
fn segment_with_a_torn_first_record_is_removed() {
    let (_directory, options, _) = long();
    let scratch = directory();
    let newest = &used_segments(&options).pop().unwrap();
    let bytes = fs::read(newest).unwrap();
    // Leaves only the first record in the segment, partially written.
    let second = bytes
        .chunks(SECTOR)
        .skip(1)
        .position(|sector| sector.starts_with(&bytes[..8]))
        .unwrap()
        + 1;
    for missing in 0..second {
        let torn = copy(&options, scratch.path());
        let file = torn.directory.join(newest.file_name().unwrap());
        let mut first = bytes.clone();
        first[second * SECTOR..].fill(0);
        first[missing * SECTOR..(missing + 1) * SECTOR].fill(0);
        fs::write(&file, &first).unwrap();
        let log = open(&torn);
        let read = read_all(&log);
        assert_eq!(read, items(1, 0..read.len() as u64, 1000));
        let next = read.len() as u64;
        append(&log, items(2, next..next + 30, 1000));
        drop(log);
        assert_eq!(reopen(&torn).unwrap().len() as u64, next + 30);
        // A record with a successor has been synced, so it is corrupt and not partially written.
        let mut damaged = bytes.clone();
        damaged[missing * SECTOR..(missing + 1) * SECTOR].fill(0);
        let torn = copy(&options, scratch.path());
        fs::write(&file, &damaged).unwrap();
        assert!(matches!(reopen(&torn), Err(Error::Corrupt { .. })));
    }
}

#[test]
fn a_lost_newest_segment_is_corruption() {
    let (_directory, options, count) = long();
    let file = used_segments(&options).pop().unwrap();
    let bytes = fs::read(&file).unwrap();
    fs::write(&file, vec![0; bytes.len()]).unwrap();
    let damaged = Damaged { options, file };
    damaged.expect_corruption();
    let Damaged { options, file } = damaged;
    for newer in segments(&options).iter().filter(|other| **other >= file) {
        fs::remove_file(newer).unwrap();
    }
    assert!(matches!(reopen(&options), Err(Error::Corrupt { .. })));
    assert!(salvage(&options).1);
    fs::write(&file, bytes).unwrap();
    assert_eq!(reopen(&options).unwrap(), items(1, 0..count, 1000));
}

/// Returns the readable entries, and whether the end of the log is lost.
fn salvage(options: &Options) -> (Vec<TestEntry>, bool) {
    let log = SalvagedLog::read(&options.directory).unwrap();
    (
        log.entries(0).map(Result::unwrap).collect(),
        log.lost_end.is_some(),
    )
}

#[test]
fn a_salvage_loses_only_the_corrupt_record() {
    let sample = Sample::new();
    for (record, lost) in [0..0, 0..1, 1..4, 4..5, 5..7].into_iter().enumerate() {
        let mut bytes = sample.bytes();
        bytes[sample.ends[record] - 1] ^= 1;
        let mut expected = sample.items.clone();
        expected.drain(lost);
        assert_eq!(
            salvage(&sample.with(&bytes).options),
            (expected, record == 4)
        );
    }
}

#[test]
fn a_salvage_drops_entries_that_a_lost_record_may_have_replaced() {
    let (_directory, options) = temporary();
    let log = open(&options);
    append(&log, items(1, 0..1, 10));
    log.save_committed(at(1, 0)).unwrap();
    append(&log, items(1, 1..2, 10));
    let start = log.retained_bytes() as usize;
    log.truncate_after(Some(at(1, 0))).unwrap();
    append(&log, items(2, 1..2, 10));
    let end = log.retained_bytes() as usize;
    append(&log, items(2, 2..3, 10));
    drop(log);
    let file = &segments(&options)[0];
    let mut bytes = fs::read(file).unwrap();
    bytes[start..end].fill(0);
    fs::write(file, bytes).unwrap();
    let expected = [items(1, 0..1, 10), items(2, 2..3, 10)].concat();
    assert_eq!(salvage(&options), (expected, false));
}

#[test]
fn log_with_only_empty_files_is_corruption() {
    let (_directory, options, _) = long();
    for zeros in [0, 4096] {
        for file in segments(&options) {
            fs::write(file, vec![0; zeros]).unwrap();
        }
        assert!(matches!(reopen(&options), Err(Error::Corrupt { .. })));
    }
}

#[test]
fn files_with_similar_names_are_ignored() {
    let sample = Sample::new();
    for name in ["+000000000000001.wal", "000000000000000A.wal"] {
        fs::write(sample.options.directory.join(name), "notes").unwrap();
    }
    assert_eq!(reopen(&sample.options).unwrap(), sample.items);
}

#[test]
fn log_is_locked() {
    let sample = Sample::new();
    let log = open(&sample.options);
    assert!(matches!(
        Log::open(sample.options.clone()),
        Err(Error::Locked(_))
    ));
    drop(log);
    open(&sample.options);
}

#[test]
fn log_is_blank_until_the_first_write() {
    let (_directory, options) = temporary();
    fs::create_dir(&options.directory).unwrap();
    assert!(is_blank(&options.directory).unwrap());
    assert!(segments(&options).is_empty());
    drop(open(&options));
    assert!(is_blank(&options.directory).unwrap());
    vote(&open(&options), 1);
    assert!(!is_blank(&options.directory).unwrap());
}

proptest! {
    /// A power failure leaves all that was synced, and any of the sectors of the last write.
    #[test]
    fn log_recovers_durable_entries_after_a_power_failure(
        batches in proptest::collection::vec(
            (proptest::collection::vec(0usize..3000, 1..6), any::<bool>()), 1..12),
        missing in proptest::collection::vec(any::<bool>(), 64),
    ) {
        let (directory, scratch) = (directory(), directory());
        let options = options(directory.path());
        let log = open(&options);
        let mut entries: Vec<TestEntry> = Vec::new();
        let mut previous = None;
        for (lens, zeros) in batches {
            let files = segments(&options).iter().map(|file| fs::read(file).unwrap()).collect::<Vec<_>>();
            previous = Some((files, entries.clone()));
            let next = entries.len() as u64;
            let batch: Vec<_> = (next..).zip(lens).map(|(index, len)| item_or_zeros(1, index, len, zeros)).collect();
            entries.extend_from_slice(&batch);
            append(&log, batch);
        }
        let (files, durable) = previous.unwrap();
        drop(log);
        let torn = copy(&options, scratch.path());
        let mut is_incomplete = false;
        let mut missing = missing.into_iter().cycle();
        for (at, file) in segments(&torn).iter().enumerate() {
            let mut bytes = fs::read(file).unwrap();
            let synced = files.get(at).cloned().unwrap_or_else(|| vec![0; bytes.len()]);
            for (sector, synced) in bytes.chunks_mut(SECTOR).zip(synced.chunks(SECTOR)) {
                if sector != synced && missing.next().unwrap() {
                    sector.copy_from_slice(synced);
                    is_incomplete = true;
                }
            }
            fs::write(file, bytes).unwrap();
        }
        let expected = if is_incomplete { &durable } else { &entries };
        let log = open(&torn);
        prop_assert_eq!(&read_all(&log), expected);
        let next = expected.len() as u64;
        append(&log, items(2, next..next + 5, 2000));
        drop(log);
        prop_assert_eq!(reopen(&torn).unwrap().len() as u64, next + 5);
    }
}
