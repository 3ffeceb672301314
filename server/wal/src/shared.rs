//! The state that the log's handles, its readers and its writer share. A handle applies each change
//! to the view at once, and queues it for the writer, which makes it durable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

use metastore_blocking::Condvar;
use parking_lot::{Mutex, RwLock};

use super::disk::{Directory, SegmentFile};
use super::entry_cache::EntryCache;
use super::error::Error;
use super::log_summary::{LogSummary, Position, Vote};
use super::metrics::Metrics;
use super::options::Options;
use super::segment_manager::SegmentManager;
use super::sparse_index::SparseIndex;

/// Called once, when an operation is durable or has failed. It runs on the log's thread, so it must
/// not block.
pub type DurableCallback = Box<dyn FnOnce(Result<(), Error>) + Send>;

pub(super) struct WalInner<E> {
    pub(super) options: Options,
    pub(super) directory: Directory,
    /// The log as callers see it, including queued operations. A thread with both locks takes this
    /// one before `queue`.
    pub(super) view: RwLock<LogView<E>>,
    pub(super) queue: Mutex<Queue<E>>,
    /// Wakes the writer.
    pub(super) wakeup: Condvar,
    pub(super) segment_manager: SegmentManager,
    pub(super) counters: Metrics,
    /// Size of the entries that are queued or being written.
    pub(super) pending: AtomicUsize,
    /// The last segment in which a read has found corruption.
    pub(super) corrupt_read: Mutex<Option<u64>>,
    /// A damaged segment that must get no further record; 0 if there is none.
    pub(super) retired_segment: AtomicU64,
}

pub(super) struct LogView<E> {
    pub(super) log_summary: LogSummary,
    pub(super) cache: EntryCache<E>,
    pub(super) locations: SparseIndex,
    /// The segments, oldest first. The last one is being written.
    pub(super) segments: VecDeque<Segment>,
    /// The entries before this index are in the files.
    pub(super) written_end: u64,
    /// The number of truncations since the log was opened, including queued ones. The writer
    /// compares it with its own count, to know whether a truncation is still queued.
    pub(super) truncations: u64,
}

pub(super) struct Segment {
    pub(super) file: Arc<SegmentFile>,
    /// The offset of the next record.
    pub(super) end: u64,
    pub(super) status: SegmentStatus,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum SegmentStatus {
    /// Records are still added to the segment.
    Open,
    /// The log has continued in the next segment. `last_index` was the last index of the log at
    /// that time, if there was an entry.
    Finished { last_index: Option<u64> },
}

impl<E> LogView<E> {
    /// Removes and returns the segments that have no entry after `index`.
    pub(super) fn take_purged(&mut self, index: u64) -> Vec<Arc<SegmentFile>> {
        let count = count_purged(&self.segments, index);
        let files: Vec<_> = self
            .segments
            .drain(..count)
            .map(|segment| segment.file)
            .collect();
        if let Some(last) = files.last() {
            self.locations.remove_before_segment(last.id + 1);
        }
        files
    }

    pub(super) fn segment(&self, id: u64) -> Option<&Segment> {
        let at = self
            .segments
            .binary_search_by_key(&id, |segment| segment.file.id)
            .ok()?;
        self.segments.get(at)
    }
}

/// Returns how many of the oldest segments can be deleted after a purge up to `index`.
fn count_purged(segments: &VecDeque<Segment>, index: u64) -> usize {
    let mut count = 0;
    for (segment, next) in segments.iter().zip(segments.iter().skip(1)) {
        let SegmentStatus::Finished { last_index } = segment.status else {
            break;
        };
        // Until the next segment has its first record, only this one has the vote and the end of
        // the log.
        if next.end == 0 || last_index.is_some_and(|last| last > index) {
            break;
        }
        count += 1;
    }
    count
}

/// An operation to be written.
pub(super) enum Op<E> {
    Entries(Vec<E>),
    Vote(Vote),
    TruncateAfter(Option<Position>),
    Purge(Position),
    Committed(Position),
    /// Writes nothing. Its callback is called when everything before it is durable.
    Barrier,
}

pub(super) struct QueuedOp<E> {
    pub(super) op: Op<E>,
    /// The size that the entries of the operation have in the file.
    pub(super) bytes: usize,
    pub(super) on_durable: Option<DurableCallback>,
}

/// The operations that the writer has not started, in order.
pub(super) struct Queue<E> {
    pub(super) ops: VecDeque<QueuedOp<E>>,
    /// Whether a caller waits for one of `ops`.
    pub(super) urgent: bool,
    /// When the oldest operation that no caller waits for was queued.
    pub(super) lazy_since: Option<Instant>,
    /// Whether the writer waits without a timeout, so that it must be woken even for an operation
    /// that no caller waits for. Otherwise the writer wakes in time by itself.
    pub(super) is_asleep: bool,
    pub(super) closing: bool,
    /// Why the log has stopped.
    pub(super) failed: Option<Error>,
}

impl<E> Queue<E> {
    pub(super) fn new() -> Self {
        Self {
            ops: VecDeque::new(),
            urgent: false,
            lazy_since: None,
            is_asleep: false,
            closing: false,
            failed: None,
        }
    }

    fn check_not_failed(&self) -> Result<(), Error> {
        match &self.failed {
            Some(error) => Err(error.clone()),
            None if self.closing => Err(Error::Closed),
            None => Ok(()),
        }
    }
}

impl<E> WalInner<E> {
    pub(super) fn check_not_failed(&self) -> Result<(), Error> {
        self.queue.lock().check_not_failed()
    }

    /// Queues an operation that a caller waits for.
    pub(super) fn queue_urgent(
        &self,
        op: Op<E>,
        bytes: usize,
        on_durable: DurableCallback,
    ) -> Result<(), Error> {
        let mut queue = self.queue.lock();
        queue.check_not_failed()?;
        self.pending.fetch_add(bytes, Relaxed);
        queue.ops.push_back(QueuedOp {
            op,
            bytes,
            on_durable: Some(on_durable),
        });
        if !queue.urgent {
            queue.urgent = true;
            self.wakeup.notify_one();
        }
        Ok(())
    }

    /// Queues an operation that is written with the next record, or alone after
    /// [`Options::lazy_delay`].
    pub(super) fn queue_lazy(&self, op: Op<E>) -> Result<(), Error> {
        let mut queue = self.queue.lock();
        queue.check_not_failed()?;

        // Of consecutive commits only the last one needs to be written.
        let newest = queue.ops.back_mut().map(|queued| &mut queued.op);
        if let (Some(Op::Committed(newest)), Op::Committed(at)) = (newest, &op) {
            *newest = *at;
            return Ok(());
        }

        queue.ops.push_back(QueuedOp {
            op,
            bytes: 0,
            on_durable: None,
        });
        if queue.lazy_since.is_none() {
            queue.lazy_since = Some(Instant::now());
            if queue.is_asleep {
                self.wakeup.notify_one();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FillStep;

    #[test]
    fn a_segment_is_not_purged_before_the_next_one_has_a_record() {
        let path = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(path.path()).expect("opened");
        let segment = |id, end, status| {
            let file = directory.create_segment(id, 4096, &[], &mut || FillStep::Continue);
            Segment {
                file: Arc::new(file.unwrap().unwrap()),
                end,
                status,
            }
        };
        let finished = SegmentStatus::Finished {
            last_index: Some(7),
        };
        let mut segments: VecDeque<_> = [
            segment(1, 512, finished),
            segment(2, 0, SegmentStatus::Open),
        ]
        .into();
        assert_eq!(count_purged(&segments, 7), 0);
        segments[1].end = 512;
        assert_eq!([6, 7].map(|index| count_purged(&segments, index)), [0, 1]);
    }
}
