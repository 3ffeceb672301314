//! Decides which watch streams may send larger responses as long as they are behind. Large batches
//! of events help a stream to catch up, but need memory, so a stream asks for a permit before each
//! one. These permits are unrelated to those of writes.
//!
//! A limited number of streams have a permit. A stream whose client has stopped reading is *idle*:
//! it no longer counts towards that limit, but still has the large batch that it got last. So the
//! number of all streams with a large batch is limited, too.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::registry::StreamId;

/// Time without a new batch after which a stream counts as idle. It is longer than the tenth of a
/// second that a busy kube-apiserver needs for a response.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum number of streams with a large batch, including idle ones, as a multiple of the number
/// of permits.
const IDLE_FACTOR: usize = 8;

#[derive(Debug)]
pub(crate) struct LargeBatchPermits {
    /// The streams with a large batch, and when they last used their permit.
    holders: Mutex<Vec<(StreamId, Instant)>>,
    /// The number of permits.
    max_holders: usize,
}

impl LargeBatchPermits {
    pub(crate) fn new(max_holders: usize) -> Self {
        let holders = Mutex::default();
        Self {
            holders,
            max_holders,
        }
    }

    /// Gives a stream a permit, or renews its permit. Returns false if none is available.
    pub(crate) fn acquire(&self, stream: StreamId) -> bool {
        let mut holders = self.holders.lock();
        let now = Instant::now();
        holders.retain(|(holder, _)| *holder != stream);

        let active = holders
            .iter()
            .filter(|(_, used)| now - *used < IDLE_TIMEOUT);
        let is_available =
            active.count() < self.max_holders && holders.len() < IDLE_FACTOR * self.max_holders;
        if is_available {
            holders.push((stream, now));
        }
        is_available
    }

    pub(crate) fn release(&self, stream: StreamId) {
        self.holders.lock().retain(|(holder, _)| *holder != stream);
    }
}
