//! The thread that writes the log. It takes the queued operations, writes them as one record, syncs
//! it, and then calls their callbacks.
//!
//! Guarantees: operations that are queued together are written in order with one write and one
//! sync, and a success is reported only after the sync. After a failed write or sync nothing more
//! is written, and every caller gets the error. Only a write that finds no disk space is repeated.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::blocks;
use super::disk::{Directory, SegmentFile, SegmentMark};
use super::entry::Entry;
use super::error::Error;
use super::format::{HEADER_BYTES, MAX_BODY_BYTES, RecordPlace, finish_record, record_bytes};
use super::log_summary::LogSummary;
use super::ops::{self, ENTRY_HEADER_BYTES, MAX_SMALL_OP_BYTES, SegmentState, SegmentSummary};
use super::shared::{Op, Queue, QueuedOp, Segment, SegmentStatus, WalInner};
use super::sparse_index::EntryLocation;

/// After a larger record, the buffer is shrunk to this size.
const MAX_IDLE_BUFFER_BYTES: usize = 16 << 20;

/// A sync that takes longer is logged (etcd: warnSyncDuration).
const SLOW_SYNC_TIME: Duration = Duration::from_secs(1);

/// The position of the writer: everything before it has been written and synced.
pub(super) struct Cursor {
    /// The random number of the log.
    pub(super) log: u64,
    pub(super) segment: Arc<SegmentFile>,
    pub(super) offset: u64,
    /// Number of the next record.
    pub(super) sequence: u64,
    /// The vote and the positions of the log, as far as they are in the files or in the record that
    /// is being built.
    pub(super) log_summary: LogSummary,
    /// The mark in the directory, which is a file whose name records the newest segment that has a
    /// durable record.
    pub(super) mark: Option<SegmentMark>,
}

impl Cursor {
    /// Marks the current segment as the newest, so that recovery notices its loss. Its first record
    /// must be durable. The log also works without the mark, for example on a full disk.
    pub(super) fn mark_segment(&mut self, directory: &Directory) {
        let log = self.log;
        let segment = self.segment.id;
        let mark = SegmentMark { log, segment };
        if self.mark == Some(mark) {
            return;
        }
        match directory.move_mark(self.mark, mark) {
            Ok(()) => self.mark = Some(mark),
            Err(error) => {
                tracing::warn!(%error, "failed to mark the newest segment of the raft log; its loss may go unnoticed");
            }
        }
    }
}

pub(super) struct Writer<E> {
    shared: Arc<WalInner<E>>,
    cursor: Cursor,
    /// The number of truncations that this thread has taken from the queue. The view counts the
    /// queued ones, too.
    truncations: u64,
    /// The record that is being built.
    buffer: Vec<u8>,
    /// The changes of the sparse index that wait until that record is durable.
    index_updates: Vec<IndexUpdate>,
    /// The number of entries in that record.
    entries: u64,
}

/// A change that a record makes to the sparse index.
enum IndexUpdate {
    Entry(EntryLocation),
    TruncateAfter(Option<u64>),
}

impl<E: Entry> Writer<E> {
    pub(super) fn new(shared: Arc<WalInner<E>>, cursor: Cursor) -> Self {
        Self {
            shared,
            cursor,
            truncations: 0,
            buffer: Vec::new(),
            index_updates: Vec::new(),
            entries: 0,
        }
    }

    /// Runs until the log is closed, or a write has failed.
    pub(super) fn run(mut self) {
        let mut batch = Vec::new();
        while self.next_batch(&mut batch).is_continue() {
            let result = self.write(&batch);
            self.shared.counters.set_writing_since(None);
            let bytes = batch.iter().map(|queued| queued.bytes).sum();
            self.shared.pending.fetch_sub(bytes, Relaxed);

            if let Err(error) = result {
                tracing::error!(%error, "failed to write the raft log; it accepts no more entries");
                return self.fail_all(&error, batch);
            }
            for on_durable in batch.drain(..).filter_map(|queued| queued.on_durable) {
                on_durable(Ok(()));
            }
        }
    }

    /// Waits until operations are due, and moves as many of them to `batch` as fit in one record.
    /// Breaks when the log is closed and nothing is left.
    fn next_batch(&mut self, batch: &mut Vec<QueuedOp<E>>) -> ControlFlow<()> {
        let lazy_delay = self.shared.options.lazy_delay;
        let idle_at = Instant::now() + lazy_delay;
        let mut was_idle = false;
        let mut queue = self.shared.queue.lock();

        loop {
            let deadline = queue.lazy_since.map(|since| since + lazy_delay);
            // The queue is urgent if a caller waits for one of its operations. The others are lazy,
            // and are due only after `lazy_delay`.
            if queue.urgent
                || (queue.closing && !queue.ops.is_empty())
                || deadline.is_some_and(|deadline| deadline <= Instant::now())
            {
                break;
            }

            if queue.closing {
                return ControlFlow::Break(());
            }
            match deadline {
                Some(deadline) => {
                    self.shared.wakeup.wait_until(&mut queue, deadline);
                }
                // After each entry raft saves the committed position, which must not wake this
                // thread a second time. So the thread first waits with a timeout, and asks to be
                // woken only after it has been idle for that long.
                None if !was_idle => {
                    was_idle = self
                        .shared
                        .wakeup
                        .wait_until(&mut queue, idle_at)
                        .timed_out();
                }
                None => {
                    queue.is_asleep = true;
                    self.shared.wakeup.wait(&mut queue);
                    queue.is_asleep = false;
                }
            }
        }

        take_record(&mut queue, self.shared.options.record_bytes, batch);
        ControlFlow::Continue(())
    }

    /// Writes the operations as one record, and syncs it.
    fn write(&mut self, batch: &[QueuedOp<E>]) -> Result<(), Error> {
        self.buffer.clear();
        self.buffer.shrink_to(MAX_IDLE_BUFFER_BYTES);
        self.buffer.resize(HEADER_BYTES, 0);

        let bytes: usize = batch
            .iter()
            .map(|queued| queued.bytes + MAX_SMALL_OP_BYTES)
            .sum();
        // A segment is retired if the scrub has found damage in it.
        let is_retired = self.shared.retired_segment.load(Relaxed) == self.cursor.segment.id;
        if is_retired || self.cursor.offset + record_bytes(bytes) as u64 > self.cursor.segment.bytes
        {
            self.begin_segment(bytes)?;
        }

        for queued in batch {
            self.put(&queued.op)?;
        }
        if self.buffer.len() == HEADER_BYTES {
            // The batch has only barriers, which write nothing and only wait for the earlier
            // operations.
            return Ok(());
        }

        self.pad_record();
        let place = RecordPlace {
            log: self.cursor.log,
            segment: self.cursor.segment.id,
            sequence: self.cursor.sequence,
            offset: self.cursor.offset,
        };
        let header = finish_record(&mut self.buffer, place);
        if self.cursor.offset + self.buffer.len() as u64 > self.cursor.segment.bytes {
            return Err(Error::TooLarge(self.buffer.len()));
        }

        let before = Instant::now();
        self.shared.counters.set_writing_since(Some(before));
        let write = || {
            self.cursor
                .segment
                .write_at(self.cursor.offset, &self.buffer)
        };
        self.shared.segment_manager.write_when_space(write)?;
        let entries = std::mem::take(&mut self.entries);
        let bytes = self.buffer.len() as u64;
        // If the segment was needed before it was filled with zeros, some of them are written now,
        // because they make the later syncs faster.
        self.cursor
            .segment
            .zero_ahead(place.offset..place.offset + bytes);
        let counters = &self.shared.counters;
        counters.written(bytes, entries, before.elapsed());

        self.sync()?;
        // The next start would not find a record in a file that is no longer at its path, so that
        // record must not be reported as durable.
        if self.cursor.segment.is_gone() {
            return Err(Error::Gone(self.cursor.segment.path.clone()));
        }

        let body_end = self.cursor.offset + (HEADER_BYTES as u64) + u64::from(header.body_bytes);
        self.cursor.offset += self.buffer.len() as u64;
        self.cursor.sequence += 1;
        // The first record of a segment is now durable, so the mark of the log moves to this
        // segment. Without syncs nothing is known to be durable, so the mark stays.
        if place.offset == 0 && self.shared.options.fsync {
            self.cursor.mark_segment(&self.shared.directory);
        }
        self.publish(to_u32(body_end), header.mask);
        Ok(())
    }

    fn sync(&self) -> Result<(), Error> {
        if !self.shared.options.fsync {
            return Ok(());
        }
        let started = Instant::now();
        let synced = self.cursor.segment.sync();
        let elapsed = started.elapsed();
        if elapsed > SLOW_SYNC_TIME {
            tracing::warn!(took = ?elapsed, expected_duration = ?SLOW_SYNC_TIME, "slow fdatasync");
        }
        synced?;
        self.shared.counters.synced(elapsed);
        if let Some(on_sync) = &self.shared.options.on_sync {
            on_sync(elapsed);
        }
        Ok(())
    }

    /// Adds an operation to the record in the buffer, and to the cursor's summary.
    fn put(&mut self, op: &Op<E>) -> Result<(), Error> {
        let log_summary = &mut self.cursor.log_summary;
        match op {
            Op::Entries(entries) => {
                for entry in entries {
                    let at = entry.position();
                    log_summary.append(at)?;
                    self.index_updates.push(IndexUpdate::Entry(EntryLocation {
                        index: at.index,
                        segment: self.cursor.segment.id,
                        offset: to_u32(self.cursor.offset + self.buffer.len() as u64),
                        // These two fields are known only when the record is finished.
                        body_end: 0,
                        mask: 0,
                    }));
                    ops::put_entry(&mut self.buffer, at, |out| entry.encode(out));
                }
                self.entries += entries.len() as u64;
            }
            Op::Vote(vote) => {
                log_summary.vote = Some(*vote);
                ops::put_vote(&mut self.buffer, *vote);
            }
            Op::TruncateAfter(after) => {
                let index = after.map(|at| at.index);
                log_summary.truncate_after(index);
                self.truncations += 1;
                self.index_updates.push(IndexUpdate::TruncateAfter(index));
                ops::put_truncate_after(&mut self.buffer, *after);
            }
            Op::Purge(at) => {
                log_summary.purge(*at);
                ops::put_purge(&mut self.buffer, *at);
            }
            Op::Committed(at) => {
                log_summary.committed = Some(*at);
                ops::put_committed(&mut self.buffer, *at);
            }
            Op::Barrier => {}
        }
        Ok(())
    }

    /// Extends the record to the end of a block of the file system, if that saves writes. The
    /// format has no op for padding, so the committed position is repeated, which changes nothing.
    fn pad_record(&mut self) {
        let Some(committed) = self.cursor.log_summary.committed else {
            return;
        };
        let start = self.cursor.offset;
        let end_of = |buffer: &[u8]| start + record_bytes(buffer.len() - HEADER_BYTES) as u64;
        let end = blocks::padded_end(start..end_of(&self.buffer), self.cursor.segment.bytes);
        while end_of(&self.buffer) < end {
            ops::put_committed(&mut self.buffer, committed);
        }
    }

    /// Continues in the next segment, which must have space for `bytes` of operations. Its first op
    /// contains the state of the log so far.
    fn begin_segment(&mut self, bytes: usize) -> Result<(), Error> {
        let finished = self.cursor.segment.id;
        let locations = self.shared.view.read().locations.of_segment(finished);
        let state_bytes = ops::max_state_bytes(self.cursor.log_summary.runs.len(), locations.len());
        let needed = record_bytes(state_bytes + bytes) as u64;
        let next = Arc::new(self.shared.segment_manager.next_segment(needed)?);

        let state = SegmentState {
            capacity: next.bytes,
            log_summary: self.cursor.log_summary.clone(),
            previous: Some(SegmentSummary {
                segment: finished,
                end: self.cursor.offset,
                locations,
            }),
        };
        ops::put_state(&mut self.buffer, &state);

        self.cursor.segment = next.clone();
        self.cursor.offset = 0;
        let mut view = self.shared.view.write();
        if let Some(last) = view.segments.back_mut() {
            last.status = SegmentStatus::Finished {
                last_index: self.cursor.log_summary.last.map(|last| last.index),
            };
        }
        view.segments.push_back(Segment {
            file: next,
            end: 0,
            status: SegmentStatus::Open,
        });
        Ok(())
    }

    /// Makes the written entries available to readers of the files, and lets the cache evict them.
    fn publish(&mut self, body_end: u32, mask: u32) {
        let mut view = self.shared.view.write();
        for update in self.index_updates.drain(..) {
            match update {
                IndexUpdate::Entry(location) => view.locations.push(EntryLocation {
                    body_end,
                    mask,
                    ..location
                }),
                IndexUpdate::TruncateAfter(index) => view.locations.truncate_after(index),
            }
        }
        if let Some(segment) = view.segments.back_mut() {
            segment.end = self.cursor.offset;
        }

        // `written_end` is the index up to which the cache may evict entries. It is not advanced
        // while a truncation is still queued, because the view may then have other entries at the
        // written indexes, which are only in the cache.
        if self.truncations == view.truncations {
            view.written_end = self.cursor.log_summary.next_index().unwrap_or(0);
        }
        let written_end = view.written_end;
        view.cache.evict(written_end);
    }

    /// Reports the failure to all waiting callers.
    fn fail_all(&self, error: &Error, batch: Vec<QueuedOp<E>>) {
        let rest = {
            let mut queue = self.shared.queue.lock();
            queue.failed = Some(error.clone());
            std::mem::take(&mut queue.ops)
        };
        for on_durable in batch
            .into_iter()
            .chain(rest)
            .filter_map(|queued| queued.on_durable)
        {
            on_durable(Err(error.clone()));
        }
    }
}

/// Converts an offset, which fits because no segment is longer.
fn to_u32(offset: u64) -> u32 {
    u32::try_from(offset).expect("a segment is shorter than 4 GiB")
}

/// Moves operations of about `max_bytes` from the queue to `batch`.
fn take_record<E: Entry>(queue: &mut Queue<E>, max_bytes: usize, batch: &mut Vec<QueuedOp<E>>) {
    let mut free_bytes = max_bytes;
    while let Some(mut next) = queue.ops.pop_front() {
        if next.bytes > free_bytes {
            // An entry that is larger than a record gets a record of its own.
            let min_count = if batch.is_empty() { 1 } else { 0 };
            let part = split_entries(&mut next, free_bytes, min_count);
            queue.ops.push_front(next);
            batch.extend(part);
            break;
        }
        free_bytes = free_bytes.saturating_sub(next.bytes + MAX_SMALL_OP_BYTES);
        batch.push(next);
    }

    queue.urgent = queue.ops.iter().any(|queued| queued.on_durable.is_some());
    queue.lazy_since = if queue.ops.is_empty() {
        None
    } else {
        Some(Instant::now())
    };
}

/// Takes the entries that fit into `free_bytes` out of `queued`, but at least `min_count` of them.
/// Returns them as an operation without a callback, or none if there are none.
fn split_entries<E: Entry>(
    queued: &mut QueuedOp<E>,
    free_bytes: usize,
    min_count: usize,
) -> Option<QueuedOp<E>> {
    let Op::Entries(entries) = &mut queued.op else {
        return None;
    };

    let mut bytes = 0;
    let mut count = 0;
    for entry in entries.iter() {
        let next = bytes + ENTRY_HEADER_BYTES + entry.byte_len();
        if next > free_bytes && count >= min_count {
            break;
        }
        bytes = next;
        count += 1;
    }
    if count == 0 {
        return None;
    }

    let remaining = entries.split_off(count);
    let part = std::mem::replace(entries, remaining);
    queued.bytes -= bytes;
    // The callback stays with the rest, even if the rest is empty, and is called when all parts are
    // durable.
    Some(QueuedOp {
        op: Op::Entries(part),
        bytes,
        on_durable: None,
    })
}

/// Returns the length of entries in a record; an error if one is too long for any record.
pub(super) fn encoded_len<E: Entry>(entries: &[E]) -> Result<usize, Error> {
    let mut sum = 0;
    for entry in entries {
        let bytes = ENTRY_HEADER_BYTES + entry.byte_len();
        if bytes > MAX_BODY_BYTES / 2 {
            return Err(Error::TooLarge(entry.byte_len()));
        }
        sum += bytes;
    }
    Ok(sum)
}

/// Returns the first record of a new log, for a segment of `capacity` bytes.
pub(super) fn first_record(log: u64, segment: u64, capacity: u64) -> Vec<u8> {
    let mut record = vec![0; HEADER_BYTES];
    let state = SegmentState {
        capacity,
        log_summary: LogSummary::default(),
        previous: None,
    };
    ops::put_state(&mut record, &state);
    let place = RecordPlace {
        log,
        segment,
        sequence: 0,
        offset: 0,
    };
    finish_record(&mut record, place);
    record
}
