//! Streams the entries of a range of the log, for applying them. The entries are read in chunks, so
//! a range of any length needs little memory.

use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{io, vec};

use futures::Stream;
use metastore_blocking::spawn_blocking;
use metastore_wal::{self as wal, Wal};
use tokio::task::JoinHandle;

use crate::types::Entry;

use super::{LogEntry, MAX_READ_BYTES};

/// Maximum number of entries that are copied while the log is locked.
const MAX_ENTRIES_PER_LOCK: u64 = 256;

/// The entries of a range, as far as the log has them. Entries that are not cached are read on a
/// thread that may block.
pub struct EntryStream {
    wal: Wal<LogEntry>,
    /// The indexes that have not been read from the log yet.
    remaining: Range<u64>,
    /// The entries that were read, but not returned yet.
    chunk: vec::IntoIter<LogEntry>,
    /// The read that is running on another thread.
    reading: Option<JoinHandle<Result<Vec<LogEntry>, wal::Error>>>,
}

impl EntryStream {
    pub(super) fn new(wal: Wal<LogEntry>, range: Range<u64>) -> Self {
        let first = wal.with_summary(wal::LogSummary::first_index);
        // A log without entries has no first index. `u64::MAX` then makes the range empty.
        let remaining = range.start.max(first.unwrap_or(u64::MAX))..range.end;
        Self {
            wal,
            remaining,
            chunk: Vec::new().into_iter(),
            reading: None,
        }
    }

    /// Makes the result of a read the current chunk, and returns whether it has entries. An error
    /// ends the stream.
    fn read_chunk(&mut self, read: Result<Vec<LogEntry>, wal::Error>) -> io::Result<bool> {
        let entries = read.inspect_err(|_| self.remaining = 0..0)?;
        self.remaining.start += entries.len() as u64;
        self.chunk = entries.into_iter();
        Ok(self.chunk.len() > 0)
    }
}

impl Stream for EntryStream {
    type Item = Result<Entry, io::Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(LogEntry(entry)) = this.chunk.next() {
                return Poll::Ready(Some(Ok(entry)));
            }
            if this.remaining.is_empty() {
                return Poll::Ready(None);
            }

            let read = if let Some(reading) = &mut this.reading {
                let read = ready!(Pin::new(reading).poll(context));
                this.reading = None;
                match read {
                    Ok(read) => read,
                    Err(panicked) => {
                        this.remaining = 0..0;
                        return Poll::Ready(Some(Err(io::Error::other(panicked))));
                    }
                }
            } else if this.remaining.start >= this.wal.cached_from() {
                let Range { start, end } = this.remaining;
                let end = end.min(start.saturating_add(MAX_ENTRIES_PER_LOCK));
                this.wal.read_limited(start..end, MAX_READ_BYTES)
            } else {
                let wal = this.wal.clone();
                let remaining = this.remaining.clone();
                this.reading = Some(spawn_blocking(move || {
                    wal.read_limited(remaining, MAX_READ_BYTES)
                }));
                continue;
            };

            match this.read_chunk(read) {
                Ok(true) => {}
                // The log ends before the range does.
                Ok(false) => return Poll::Ready(None),
                Err(error) => return Poll::Ready(Some(Err(error))),
            }
        }
    }
}
