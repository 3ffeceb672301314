//! A cache of the newest entries of the log, so that applying them and sending them to followers
//! needs no read from the files. It also makes an entry readable before it is written.

use std::collections::VecDeque;

use super::entry::Entry;

/// The cache keeps this many entries, and more of them only as long as all fit into `USUAL_BYTES`.
/// Readers that are further behind read many entries at once from the files, which is cheap.
const USUAL_ENTRIES: usize = 32;
const USUAL_BYTES: usize = 1 << 20;
/// The number of entries is limited, too, because a small entry holds more memory than its bytes.
/// On a follower it shares the buffer of 16 KiB in which it has arrived, and other messages may
/// have filled the rest.
const MAX_ENTRIES: usize = 512;

/// The last entries of the log without a gap, up to a number of bytes and of entries. Entries that
/// are not in a file yet are never evicted.
#[derive(Debug)]
pub(super) struct EntryCache<E> {
    entries: VecDeque<E>,
    /// Index of the first entry in `entries`, or of the next one if there is none.
    first: u64,
    bytes: usize,
    max_bytes: usize,
}

impl<E: Entry> EntryCache<E> {
    /// Creates an empty cache. `next` is the index of the next entry of the log.
    pub(super) fn new(next: u64, max_bytes: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            first: next,
            bytes: 0,
            max_bytes,
        }
    }

    pub(super) fn first(&self) -> u64 {
        self.first
    }

    fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn push(&mut self, entry: E) {
        if self.entries.is_empty() {
            self.first = entry.position().index;
        }
        assert_eq!(
            entry.position().index,
            self.next(),
            "invariant violated: the cache of the log does not end with the log"
        );
        self.bytes += entry.byte_len();
        self.entries.push_back(entry);
    }

    /// Removes the entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        if next >= self.next() {
            return;
        }

        let length = usize::try_from(next.saturating_sub(self.first)).expect("below the length");
        self.bytes -= self
            .entries
            .range(length..)
            .map(Entry::byte_len)
            .sum::<usize>();
        self.entries.truncate(length);
        self.first = self.first.min(next);
    }

    /// Removes the entries before `first`.
    pub(super) fn purge(&mut self, first: u64) {
        while self.first < first && !self.entries.is_empty() {
            self.drop_first();
        }
        if self.entries.is_empty() {
            self.first = self.first.max(first);
        }
    }

    /// Evicts the oldest entries until the cache is within its limits, but none from `unwritten`
    /// on.
    pub(super) fn evict(&mut self, unwritten: u64) {
        while self.is_too_large() && self.first < unwritten && !self.entries.is_empty() {
            self.drop_first();
        }
    }

    fn is_too_large(&self) -> bool {
        self.bytes > self.max_bytes
            || self.entries.len() > MAX_ENTRIES
            || (self.bytes > USUAL_BYTES && self.entries.len() > USUAL_ENTRIES)
    }

    fn drop_first(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry.byte_len();
            self.first += 1;
        }
    }

    /// Appends the cached entries of `from..to` to `out`; `from` must be cached. Stops before the
    /// entries exceed `max_bytes`, but not while `out` is empty.
    pub(super) fn copy(&self, from: u64, to: u64, max_bytes: usize, out: &mut Vec<E>) {
        let to = to.min(self.next());
        if from < self.first || from >= to {
            return;
        }

        let at = |index: u64| usize::try_from(index - self.first).expect("below the length");
        let range = self.entries.range(at(from)..at(to));
        if max_bytes == usize::MAX {
            out.extend(range.cloned());
            return;
        }

        let mut bytes = 0;
        for entry in range {
            bytes += entry.byte_len();
            if bytes > max_bytes && !out.is_empty() {
                return;
            }
            out.push(entry.clone());
        }
    }
}
