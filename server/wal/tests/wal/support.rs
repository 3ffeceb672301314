//! Shared helpers of the log's tests.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};
use std::{fmt, fs};

use bytes::Bytes;
use metastore_member_id::MemberId;
use metastore_wal::{self as wal, Error, Options, Position, Vote, Wal};
use tempfile::TempDir;

/// An entry of the tests: its position and any bytes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TestEntry {
    pub(crate) at: Position,
    pub(crate) bytes: Bytes,
}

impl fmt::Debug for TestEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { term, index } = self.at;
        let (len, crc) = (self.bytes.len(), crc32c::crc32c(&self.bytes));
        write!(f, "{term}/{index}: {len} bytes {crc:08x}")
    }
}

impl wal::Entry for TestEntry {
    fn position(&self) -> Position {
        self.at
    }

    fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
    }

    fn decode(at: Position, bytes: Bytes) -> Result<Self, String> {
        Ok(Self { at, bytes })
    }
}

pub(crate) type Log = Wal<TestEntry>;

pub(crate) fn at(term: u64, index: u64) -> Position {
    Position { term, index }
}

/// Returns an entry whose bytes differ from those of every other one.
pub(crate) fn item(term: u64, index: u64, len: usize) -> TestEntry {
    let seed = term.wrapping_mul(31).wrapping_add(index);
    let bytes: Vec<u8> = (0..len as u64)
        .map(|n| (seed.wrapping_mul(167).wrapping_add(n * 13) % 251) as u8)
        .collect();
    TestEntry {
        at: at(term, index),
        bytes: bytes.into(),
    }
}

/// As [`item`]; with `zeros` its bytes are all zero, so that its record needs a mask.
pub(crate) fn item_or_zeros(term: u64, index: u64, len: usize, zeros: bool) -> TestEntry {
    let mut item = item(term, index, len);
    if zeros {
        item.bytes = vec![0; len].into();
    }
    item
}

pub(crate) fn items(term: u64, indexes: std::ops::Range<u64>, len: usize) -> Vec<TestEntry> {
    indexes.map(|index| item(term, index, len)).collect()
}

/// Creates a directory, in memory if possible, because these tests sync often.
pub(crate) fn directory() -> TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() {
        TempDir::new_in(memory)
    } else {
        TempDir::new()
    }
    .unwrap()
}

/// Returns options with short segments and a small cache.
pub(crate) fn options(directory: &Path) -> Options {
    let mut options = Options::new(directory.join("log"));
    options.segment_bytes = 16 << 10;
    options.first_segment_bytes = 8 << 10;
    options.cache_bytes = 4 << 10;
    options.reserve_bytes = 0;
    options
}

/// Returns the [`options`] of a log in a new [`directory`].
pub(crate) fn temporary() -> (TempDir, Options) {
    let directory = directory();
    let options = options(directory.path());
    (directory, options)
}

/// Starts an operation that takes a callback. Returns the channel of its result.
pub(crate) fn start(
    operation: impl FnOnce(wal::DurableCallback) -> Result<(), Error>,
) -> Receiver<Result<(), Error>> {
    let (sender, done) = channel();
    operation(Box::new(move |result| sender.send(result).unwrap())).unwrap();
    done
}

/// Runs such an operation, which must succeed.
pub(crate) fn wait(operation: impl FnOnce(wal::DurableCallback) -> Result<(), Error>) {
    start(operation).recv().unwrap().unwrap();
}

pub(crate) fn open(options: &Options) -> Log {
    Log::open(options.clone()).unwrap()
}

pub(crate) fn read_all(log: &Log) -> Vec<TestEntry> {
    log.read(0..u64::MAX).unwrap()
}

pub(crate) fn append_without_waiting(log: &Log, items: Vec<TestEntry>) {
    log.append(items, Box::new(Result::unwrap)).unwrap();
}

pub(crate) fn append(log: &Log, items: Vec<TestEntry>) {
    wait(|done| log.append(items, done));
}

pub(crate) fn vote(log: &Log, term: u64) {
    let vote = Vote {
        term,
        member: Some(MemberId::new(7)),
        granted: false,
    };
    wait(|done| log.save_vote(vote, done));
}

/// Returns the segments of a log, oldest first.
pub(crate) fn segments(options: &Options) -> Vec<PathBuf> {
    let files = fs::read_dir(&options.directory)
        .unwrap()
        .map(|item| item.unwrap().path());
    let mut segments: Vec<_> = files
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    segments.sort();
    segments
}

/// Copies the current files of a log into another directory.
pub(crate) fn copy(from: &Options, into: &Path) -> Options {
    let to = Options {
        directory: into.join("log"),
        ..from.clone()
    };
    let _ = fs::remove_dir_all(&to.directory);
    fs::create_dir(&to.directory).unwrap();
    for path in segments(from) {
        fs::copy(&path, to.directory.join(path.file_name().unwrap())).unwrap();
    }
    to
}
