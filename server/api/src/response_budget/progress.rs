//! Decides when a client reads a large response so slowly that the response must be cut off.
//!
//! The sender of the response counts each part in a [`Progress`]. Meanwhile [`wait_stalled`] checks
//! that count regularly, and asks whether another request needs the memory of the response.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use super::pool::Demand;

/// Number of times that the client's progress is checked within the `timeout` of [`wait_stalled`].
pub(super) const CHECKS_PER_TIMEOUT: u32 = 30;
/// The number of bytes that a client must read within the timeout while other connections wait.
const MIN_BYTES_PER_TIMEOUT: u64 = 1 << 20;

/// Counts the bytes of a response on their way to the client.
#[derive(Default)]
pub(crate) struct Progress {
    /// The bytes that were handed to the connection.
    started: AtomicU64,
    /// The bytes that the connection has written.
    written: AtomicU64,
    /// Wakes the sender when all started bytes are written.
    changed: Notify,
}

/// A part of a response, with its size. The part counts as written when this guard is dropped.
pub(crate) struct UnwrittenPart(Arc<Progress>, u64);

impl Progress {
    /// Counts a part that is about to be handed to the connection.
    pub(crate) fn start_part(self: &Arc<Self>, bytes: usize) -> UnwrittenPart {
        self.started.fetch_add(bytes as u64, SeqCst);
        UnwrittenPart(self.clone(), bytes as u64)
    }

    pub(crate) async fn wait_all_written(&self) {
        while self.has_unwritten() {
            self.changed.notified().await;
        }
    }

    fn has_unwritten(&self) -> bool {
        self.written.load(SeqCst) < self.started.load(SeqCst)
    }
}

impl Drop for UnwrittenPart {
    fn drop(&mut self) {
        self.0.written.fetch_add(self.1, SeqCst);
        if !self.0.has_unwritten() {
            self.0.changed.notify_one();
        }
    }
}

/// Counts the checks since a client has last read a minimum number of bytes.
#[derive(Default)]
struct Pace {
    /// The written bytes at the check at which the client last reached the minimum.
    written: u64,
    checks: u32,
}

impl Pace {
    /// Counts a check, and returns whether the client has not read `min_bytes` within the timeout.
    /// Time in which the client has nothing to read does not count.
    fn check(&mut self, progress: &Progress, min_bytes: u64) -> bool {
        let written = progress.written.load(SeqCst);
        if written >= self.written + min_bytes {
            *self = Self { written, checks: 0 };
        } else if progress.has_unwritten() {
            self.checks = self.checks.saturating_add(1);
        }
        self.checks >= CHECKS_PER_TIMEOUT
    }
}

/// Resolves when the response must be cut off. That is the case if, within `timeout`, the client
/// has read less than `MIN_BYTES_PER_TIMEOUT` and other connections wait, or if it has read nothing
/// and requests of its own connection wait. `demand` tells who waits. The second rule is more
/// lenient, because the responses of one connection slow each other down.
pub(super) async fn wait_stalled(
    progress: Weak<Progress>,
    timeout: Duration,
    demand: impl Fn() -> Demand,
) {
    let mut slow = Pace::default();
    let mut stopped = Pace::default();

    loop {
        tokio::time::sleep(timeout / CHECKS_PER_TIMEOUT).await;
        // A response that no longer exists is never cut off.
        let Some(progress) = progress.upgrade() else {
            return std::future::pending().await;
        };

        // A client that has read nothing is also slow, so the last condition covers both rules.
        let min_demand = if stopped.check(&progress, 1) {
            Demand::SameConnection
        } else {
            Demand::Others
        };
        if slow.check(&progress, MIN_BYTES_PER_TIMEOUT) && demand() >= min_demand {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Returns whether a client is cut off that needs this time for each part of 100 KiB.
    async fn is_cut_off(part_millis: u64, demand: Demand) -> bool {
        let progress = Arc::<Progress>::default();
        let reading = async {
            for _ in 0..30 {
                // The member needs this time to read the part.
                sleep(Duration::from_secs(60)).await;
                let _unwritten = progress.start_part(100 << 10);
                sleep(Duration::from_millis(part_millis)).await;
            }
        };
        tokio::select! {
            () = reading => false,
            () = wait_stalled(Arc::downgrade(&progress), Duration::from_secs(30), || demand) => true,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_cut_off_only_if_it_is_slow_and_another_request_waits() {
        for (part_millis, demand, expected) in [
            (100_000, Demand::None, false),
            (27_000, Demand::SameConnection, false),
            (33_000, Demand::SameConnection, true),
            (2_300, Demand::Others, false),
            (3_300, Demand::Others, true),
        ] {
            assert_eq!(
                is_cut_off(part_millis, demand).await,
                expected,
                "{part_millis}"
            );
        }
    }
}
