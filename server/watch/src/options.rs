//! The options of the watches: [`Options`] limits the resources that all streams of a member share,
//! and [`StreamOptions`] sets the sizes and intervals of one stream's responses.

use std::time::Duration;

/// Maximum size of a watch response without its events: the header with four numbers, the watch id
/// and a flag.
const RESPONSE_OVERHEAD: usize = 64;

#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// Maximum size of the ring, which caches the newest commits for all streams. A commit is all
    /// changes of one revision. The ring shares the memory of its key-values with the store, which
    /// keeps its newest events too.
    pub(crate) ring_bytes: usize,
    /// Maximum number of streams that read from the store at the same time. Others wait.
    pub(crate) past_readers: usize,
    /// Maximum number of streams that are behind and get larger responses to catch up. Others get
    /// the usual size.
    pub(crate) large_batch_streams: usize,
    /// A commit with more events than this, usually a deletion of many keys, is compared with the
    /// watched ranges in parts, and is not cached. Each stream reads only the events that it needs.
    pub(crate) commit_events: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            ring_bytes: 32 << 20,
            past_readers: 4,
            large_batch_streams: 16,
            commit_events: 10_000,
        }
    }
}

#[derive(Debug, Clone)]
pub struct StreamOptions {
    /// Size of the events at which a response is complete. A stream that is behind may exceed it.
    /// So does a single revision with more events, because it is not split.
    pub response_bytes: usize,
    /// Size from which a response is split into fragments, if the watch allows it: etcd's
    /// `--max-request-bytes` plus 512 KiB.
    pub fragment_bytes: usize,
    /// Interval of progress notifications (`--watch-progress-notify-interval`). Up to a tenth is
    /// added at random. The minimum is 100 ms.
    pub progress_interval: Duration,
}

impl StreamOptions {
    /// Returns the size of the events at which a response is split.
    pub(crate) fn fragment_limit(&self) -> usize {
        self.fragment_bytes.saturating_sub(RESPONSE_OVERHEAD)
    }
}

impl Default for StreamOptions {
    fn default() -> Self {
        Self {
            response_bytes: 128 << 10,
            fragment_bytes: 2 << 20,
            progress_interval: Duration::from_secs(600),
        }
    }
}
