//! Detects a client that has stopped reading a response.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use tokio::sync::Notify;

use super::{Reservation, ResponseBudget};

/// Number of checks within the timeout.
const CHECKS_PER_TIMEOUT: u32 = 10;

/// Counts the parts of a response that the connection has got, and those that it has written.
#[derive(Default)]
pub(crate) struct Progress {
    started: AtomicU64,
    written: AtomicU64,
    changed: Notify,
}

/// Counts a part as written when it is dropped.
pub(crate) struct UnwrittenPart(Arc<Progress>);

impl Progress {
    pub(crate) fn start_part(self: &Arc<Self>) -> UnwrittenPart {
        self.started.fetch_add(1, SeqCst);
        UnwrittenPart(self.clone())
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
        self.0.written.fetch_add(1, SeqCst);
        if !self.0.has_unwritten() {
            self.0.changed.notify_one();
        }
    }
}

impl Reservation {
    /// Returns a future that resolves when no part has been written for the timeout, although there is one. If `is_stream`,
    /// it resolves only while another request needs the memory: a client may pause between the messages of a stream.
    pub(crate) fn wait_stalled(
        &self,
        progress: &Arc<Progress>,
        is_stream: bool,
    ) -> impl Future<Output = ()> + Send + use<> {
        let waiting = self.waiting.clone();
        let is_needed = move || !is_stream || waiting.iter().any(|pool| pool.receiver_count() > 0);
        wait_stalled(self.budget.clone(), Arc::downgrade(progress), is_needed)
    }
}

async fn wait_stalled(
    budget: Arc<ResponseBudget>,
    progress: Weak<Progress>,
    is_needed: impl Fn() -> bool,
) {
    let (mut last_written, mut idle_checks) = (0, 0);
    while idle_checks < CHECKS_PER_TIMEOUT || !is_needed() {
        tokio::time::sleep(budget.stall_timeout / CHECKS_PER_TIMEOUT).await;
        let Some(progress) = progress.upgrade() else {
            return std::future::pending().await;
        };
        let written = progress.written.load(SeqCst);
        let is_idle = progress.has_unwritten() && written == last_written;
        (last_written, idle_checks) = (
            written,
            if is_idle {
                idle_checks.saturating_add(1)
            } else {
                0
            },
        );
    }
    budget.metrics.stalls.inc();
}
