//! The write-ahead log, in which raft stores its entries and its vote. Nothing else has to be
//! synced before a client's write is acknowledged.
//!
//! Guarantees:
//! - An entry can be read as soon as [`Wal::append`] returns, and is durable when its callback
//!   reports success. Callbacks are called in the order of the appends.
//! - Everything that is queued while the disk is busy is written with one write and one sync.
//! - After a crash the log contains everything that was reported durable. Recovery removes only a
//!   partially written last record; any other corruption is an error, and the files stay unchanged.
//! - A disk that is almost full is reported ([`LogSpace::Full`]) while there is still space for
//!   some entries. After a failed write or sync the log stops and does not retry.
//! - Nothing is reported durable in a segment that was deleted, moved or replaced before the end of
//!   its sync.
//! - A change that raft forbids panics before it is written: a lower term, a second vote in a term,
//!   the loss of a committed entry.
//!
//! The log consists of segment files, which contain only zeros before use and are never reused. The
//! crate does not depend on openraft, and entries are opaque to it.
//!
//! The *view* is the log as callers see it. Each change is made in the view at once, and is queued
//! for the writer, a thread that makes it durable. The *cursor* is the position of that writer in
//! the files.

mod blocks;
mod disk;
mod entry;
mod entry_cache;
mod error;
mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod invariants;
mod log_summary;
mod metrics;
mod ops;
mod options;
mod reader;
mod recovery;
mod scrub;
mod segment_manager;
mod segment_reader;
mod shared;
mod sparse_index;
mod writer;

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use metastore_blocking::{Condvar, JoinHandle, spawn_thread};
use parking_lot::{Mutex, RwLock};

pub use entry::Entry;
pub use error::Error;
pub use log_summary::{LogSummary, Position, Vote};
pub use metrics::Metrics;
pub use options::{LogSpace, Options, SpaceCallback, SyncCallback};
pub use recovery::{SalvagedLog, is_blank, log_id};
pub use scrub::ScrubPosition;
pub use shared::DurableCallback;

use disk::{Directory, FillStep};
use entry_cache::EntryCache;
use reader::DiskRead;
use recovery::DirectoryState;
use segment_manager::SegmentManager;
use shared::{LogView, Op, Queue, Segment, SegmentStatus, WalInner};
use sparse_index::SparseIndex;
use writer::{Cursor, Writer};

/// The shortest segment has space for a few records.
const MIN_SEGMENT_BYTES: u64 = 1 << 10;
/// The length of a segment is limited, because offsets in it have 32 bits.
const MAX_SEGMENT_BYTES: u64 = 1 << 30;

/// A handle of an open log. Clones refer to the same log, which is closed when the last one is
/// dropped.
///
/// After a failed write or sync the log has stopped, and every method that changes it returns an
/// error.
#[derive(Clone)]
pub struct Wal<E: Entry> {
    shared: Arc<WalInner<E>>,
    _threads: Arc<WalThreads<E>>,
}

impl<E: Entry> fmt::Debug for Wal<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal")
            .field("directory", &self.shared.options.directory)
            .finish_non_exhaustive()
    }
}

/// The log's threads; stops them when dropped.
struct WalThreads<E> {
    shared: Arc<WalInner<E>>,
    /// The writer, and the thread that manages the segments.
    threads: Mutex<Option<(JoinHandle, JoinHandle)>>,
}

impl<E: Entry> Wal<E> {
    /// Opens the log of a directory, or creates one in an empty directory.
    ///
    /// # Errors
    /// The log is corrupt ([`Error::Corrupt`]), has a later format ([`Error::NewerFormat`]) or is
    /// in use; then no file has been changed. Or an operation of the operating system failed.
    pub fn open(options: Options) -> Result<Self, Error> {
        Self::open_checked(options, |_| Ok(()))
    }

    /// Like [`Self::open`], but `check` can reject the log before any file is changed or created.
    pub fn open_checked<F: From<Error>>(
        mut options: Options,
        check: impl FnOnce(&LogSummary) -> Result<(), F>,
    ) -> Result<Self, F> {
        options.segment_bytes = options
            .segment_bytes
            .clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);

        let directory = Directory::open(&options.directory)?;
        let (cursor, view) = match recovery::recover_read_only(&directory)? {
            DirectoryState::Log(mut log) => {
                check(&log.log_summary)?;
                // This removes what a crash has left incomplete, such as a torn last record.
                log.clean_up(&directory)?;
                // The mark is a file whose name records the newest segment that has a record, so
                // that recovery notices the loss of that segment. The first segment needs no mark,
                // because it has its record before it gets its name.
                if log.cursor.segment.id > 1 {
                    log.cursor.mark_segment(&directory);
                }
                log.into_view(options.cache_bytes)
            }
            DirectoryState::Nothing => {
                check(&LogSummary::default())?;
                create_log(&directory, &options)?
            }
        };

        for leftover in directory.list()?.unfinished {
            directory.remove_file(&leftover)?;
        }
        Ok(Self::run(options, directory, cursor, view)?)
    }

    /// Reads the entries of a log that is not open, from index `from` on, and returns its summary.
    /// Changes nothing.
    ///
    /// # Errors
    /// As for [`Self::open`] and [`Self::read`].
    pub fn verify(path: &Path, from: u64) -> Result<LogSummary, Error> {
        const READ_BYTES: usize = 1 << 20;
        if !path.exists() {
            return Ok(LogSummary::default());
        }

        let directory = Directory::open(path)?;
        let DirectoryState::Log(log) = recovery::recover_read_only(&directory)? else {
            return Ok(LogSummary::default());
        };

        let (_, view) = log.into_view::<E>(0);
        let Range { mut start, end } = clamp_range(&view.log_summary, &(from..u64::MAX));
        while start < end {
            // The last argument limits the number of regions, which are the stretches between two
            // locations of the sparse index. It assumes 4 KiB for each; they usually have 16 KiB.
            let entries = match DiskRead::plan(&view, start, end, READ_BYTES / 4096) {
                Some(read) => read.read::<E>(READ_BYTES)?,
                None => Vec::new(),
            };
            if entries.is_empty() {
                let message = format!("entry {start} is in no segment");
                return Err(Error::corrupt(path, 0, message));
            }
            start += entries.len() as u64;
        }
        Ok(view.log_summary)
    }

    /// Starts the threads of a log that was recovered or created.
    fn run(
        options: Options,
        directory: Directory,
        cursor: Cursor,
        view: LogView<E>,
    ) -> Result<Self, Error> {
        let segment_manager = SegmentManager::new(options.clone(), &cursor.segment);
        let path = options.directory.clone();
        let shared = Arc::new(WalInner {
            options,
            directory,
            view: RwLock::new(view),
            queue: Mutex::new(Queue::new()),
            wakeup: Condvar::new(),
            segment_manager,
            counters: Metrics::default(),
            pending: 0.into(),
            corrupt_read: Mutex::default(),
            retired_segment: 0.into(),
        });

        let spawn_error = |error| Error::io("start the threads of", &path, error);
        let writer = Writer::new(shared.clone(), cursor);
        let writer = spawn_thread("raft-log", move || writer.run()).map_err(spawn_error)?;
        let manager_inner = shared.clone();
        let manage_segments = move || manager_inner.segment_manager.run(&manager_inner.directory);
        let segment_manager =
            spawn_thread("raft-log-space", manage_segments).map_err(spawn_error)?;

        let threads = WalThreads {
            shared: shared.clone(),
            threads: Mutex::new(Some((writer, segment_manager))),
        };
        Ok(Self {
            shared,
            _threads: Arc::new(threads),
        })
    }

    /// Appends entries, which must follow the last one. They can be read when this returns;
    /// `on_durable` is called when they are durable.
    ///
    /// # Errors
    /// The entries do not follow the last one, or the log has stopped. Then nothing was appended,
    /// and `on_durable` is dropped.
    pub fn append(&self, entries: Vec<E>, on_durable: DurableCallback) -> Result<(), Error> {
        let bytes = writer::encoded_len(&entries)?;
        let mut view = self.shared.view.write();

        let mut next = view.log_summary.next_index();
        for at in entries.iter().map(Entry::position) {
            match next {
                Some(expected) if expected != at.index => {
                    return Err(Error::Gap {
                        expected,
                        found: at.index,
                    });
                }
                _ => next = Some(at.index + 1),
            }
        }

        self.shared.check_not_failed()?;
        for entry in &entries {
            view.log_summary.assert_can_append(entry.position());
            view.log_summary.append(entry.position())?;
            view.cache.push(entry.clone());
        }
        // The entries are queued while the view is locked, so that the files have the same order as
        // the view.
        self.shared
            .queue_urgent(Op::Entries(entries), bytes, on_durable)
    }

    /// Saves a vote; `on_durable` is called when it is durable.
    pub fn save_vote(&self, vote: Vote, on_durable: DurableCallback) -> Result<(), Error> {
        let mut view = self.shared.view.write();
        self.shared.check_not_failed()?;
        view.log_summary.assert_can_vote(vote);
        view.log_summary.vote = Some(vote);
        self.shared.queue_urgent(Op::Vote(vote), 0, on_durable)
    }

    /// Records that a quorum has granted the vote that is already durable. This is written with the
    /// next record, or alone after [`Options::lazy_delay`].
    pub fn save_granted_vote(&self, vote: Vote) -> Result<(), Error> {
        let mut view = self.shared.view.write();
        self.shared.check_not_failed()?;
        view.log_summary.assert_can_vote(vote);
        view.log_summary.vote = Some(vote);
        self.shared.queue_lazy(Op::Vote(vote))
    }

    /// Records how far the log is committed. This is written with the next record, or alone after
    /// [`Options::lazy_delay`].
    pub fn save_committed(&self, at: Position) -> Result<(), Error> {
        let mut view = self.shared.view.write();
        if view.log_summary.committed == Some(at) {
            return Ok(());
        }
        self.shared.check_not_failed()?;
        view.log_summary.assert_can_commit(at);
        view.log_summary.committed = Some(at);
        self.shared.queue_lazy(Op::Committed(at))
    }

    /// Removes the entries after `after`, or all entries if it is none. The truncation is durable
    /// at the latest when the next appended entry is.
    pub fn truncate_after(&self, after: Option<Position>) -> Result<(), Error> {
        let mut view = self.shared.view.write();
        self.shared.check_not_failed()?;
        let next = after.map_or(0, |at| at.index + 1);
        if view.log_summary.next_index().is_none_or(|end| end <= next) {
            return Ok(());
        }

        view.log_summary.assert_can_truncate_from(next);
        view.log_summary.truncate_after(after.map(|at| at.index));
        view.cache.truncate(next);
        // The files still have the truncated entries, so the entries that replace them must stay in
        // the cache until they are written.
        view.written_end = view.written_end.min(next);
        view.truncations += 1;
        self.shared.queue_lazy(Op::TruncateAfter(after))
    }

    /// Removes the entries up to `at`, which may lie beyond the last entry. Segments that have no
    /// later entry are deleted in the background.
    pub fn purge(&self, at: Position) -> Result<(), Error> {
        let mut view = self.shared.view.write();
        self.shared.check_not_failed()?;
        if view.log_summary.is_purged(at.index) {
            return Ok(());
        }

        view.log_summary.purge(at);
        view.cache.purge(at.index + 1);
        self.shared
            .segment_manager
            .remove(view.take_purged(at.index));
        self.shared.queue_lazy(Op::Purge(at))
    }

    /// Calls `on_durable` when everything that was queued before this call is durable.
    pub fn on_all_durable(&self, on_durable: DurableCallback) -> Result<(), Error> {
        self.shared.queue_urgent(Op::Barrier, 0, on_durable)
    }

    /// Returns all entries of `range` that exist.
    ///
    /// # Errors
    /// A file cannot be read, or is corrupt.
    pub fn read(&self, range: Range<u64>) -> Result<Vec<E>, Error> {
        // The cached entries are copied under the lock. The older ones are read after it is
        // released.
        let mut newest = Vec::new();
        let disk_read = {
            let view = self.shared.view.read();
            let Range { start, end } = clamp_range(&view.log_summary, &range);
            view.cache
                .copy(start.max(view.cache.first()), end, usize::MAX, &mut newest);
            let end = end.min(view.cache.first());
            if start < end {
                Some(self.plan_disk_read(&view, start, end, usize::MAX)?)
            } else {
                None
            }
        };

        let Some(disk_read) = disk_read else {
            return Ok(newest);
        };
        let mut entries = self.read_from_disk(&disk_read, usize::MAX)?;
        entries.append(&mut newest);
        Ok(entries)
    }

    /// Returns the first entries of `range`: at least one, if the first exists, and at most about
    /// `max_bytes`.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn read_limited(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<E>, Error> {
        let disk_read = {
            let view = self.shared.view.read();
            let Range { start, end } = clamp_range(&view.log_summary, &range);
            // The second condition means that the first requested entry has been purged.
            if start >= end || start > range.start {
                return Ok(Vec::new());
            }
            let first = view.cache.first();
            if start >= first {
                let mut entries = Vec::new();
                view.cache.copy(start, end, max_bytes, &mut entries);
                return Ok(entries);
            }
            // The plan gets enough regions of the files for `max_bytes`, if each has 4 KiB.
            self.plan_disk_read(&view, start, end.min(first), max_bytes / 4096 + 2)?
        };
        self.read_from_disk(&disk_read, max_bytes)
    }

    /// Returns the index from which on reads need no I/O.
    #[must_use]
    pub fn cached_from(&self) -> u64 {
        self.shared.view.read().cache.first()
    }

    fn plan_disk_read(
        &self,
        view: &LogView<E>,
        start: u64,
        end: u64,
        max_regions: usize,
    ) -> Result<DiskRead, Error> {
        let directory = &self.shared.options.directory;
        let missing = || Error::corrupt(directory, 0, format!("entry {start} is in no segment"));
        DiskRead::plan(view, start, end, max_regions).ok_or_else(missing)
    }

    /// Returns the vote, the purged, committed and last positions, and the terms between them.
    #[must_use]
    pub fn log_summary(&self) -> LogSummary {
        self.shared.view.read().log_summary.clone()
    }

    /// Returns a part of [`Self::log_summary`] without copying the rest.
    pub fn with_summary<T>(&self, read: impl FnOnce(&LogSummary) -> T) -> T {
        read(&self.shared.view.read().log_summary)
    }

    #[must_use]
    pub fn vote(&self) -> Option<Vote> {
        self.shared.view.read().log_summary.vote
    }

    /// Returns whether there is disk space for more entries.
    #[must_use]
    pub fn space(&self) -> LogSpace {
        self.shared.segment_manager.space()
    }

    /// Returns the free bytes of the log's file system.
    ///
    /// # Errors
    /// The file system fails.
    pub fn free_bytes(&self) -> Result<u64, Error> {
        self.shared.directory.free_bytes()
    }

    /// Returns the size of the entries that are queued or being written.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.shared.pending.load(Relaxed)
    }

    /// Returns the size of the records in the retained segments.
    #[must_use]
    pub fn retained_bytes(&self) -> u64 {
        let view = self.shared.view.read();
        view.segments.iter().map(|segment| segment.end).sum()
    }

    /// Returns the index up to which the log can be purged so that about `bytes` of it are
    /// retained, counted in whole segments; none if the log is not longer than that.
    #[must_use]
    pub fn purge_index_for(&self, bytes: u64) -> Option<u64> {
        let view = self.shared.view.read();
        // From the newest segment backwards, the sizes are added up until they reach `bytes`.
        let mut retained = 0;
        let oldest_retained = view.segments.iter().rposition(|segment| {
            retained += segment.end;
            retained >= bytes
        })?;

        let newest_purged = view.segments.get(oldest_retained.checked_sub(1)?)?;
        match newest_purged.status {
            SegmentStatus::Finished { last_index } => last_index,
            SegmentStatus::Open => None,
        }
    }

    pub fn metrics(&self) -> &Metrics {
        &self.shared.counters
    }
}

impl<E> Drop for WalThreads<E> {
    fn drop(&mut self) {
        self.shared.queue.lock().closing = true;
        self.shared.wakeup.notify_one();
        self.shared.segment_manager.close();
        let Some((writer, segment_manager)) = self.threads.lock().take() else {
            return;
        };

        // A callback may hold the last handle, and a thread cannot join itself.
        if !writer.is_current() {
            let _ = writer.join();
        }
        self.shared.segment_manager.stop();
        if !segment_manager.is_current() {
            let _ = segment_manager.join();
        }
    }
}

/// Returns the part of `range` that the log contains.
fn clamp_range(log_summary: &LogSummary, range: &Range<u64>) -> Range<u64> {
    match (log_summary.first_index(), log_summary.next_index()) {
        (Some(first), Some(end)) => range.start.max(first)..range.end.min(end),
        _ => 0..0,
    }
}

/// Creates a log: its first segment with the first record.
fn create_log<E: Entry>(
    directory: &Directory,
    options: &Options,
) -> Result<(Cursor, LogView<E>), Error> {
    let bytes = options
        .first_segment_bytes
        .clamp(MIN_SEGMENT_BYTES, options.segment_bytes);
    let log = rand::random();
    let record = writer::first_record(log, 1, bytes);
    let end = record.len() as u64;
    let file = directory
        .create_segment(1, bytes, &record, &mut || FillStep::Continue)?
        .ok_or(Error::Closed)?;
    let file = Arc::new(file);

    let cursor = Cursor {
        log,
        segment: file.clone(),
        offset: end,
        sequence: 1,
        mark: None,
        log_summary: LogSummary::default(),
    };
    let view = LogView {
        log_summary: LogSummary::default(),
        cache: EntryCache::new(0, options.cache_bytes),
        locations: SparseIndex::default(),
        segments: [Segment {
            file,
            end,
            status: SegmentStatus::Open,
        }]
        .into(),
        written_end: 0,
        truncations: 0,
    };
    Ok((cursor, view))
}
