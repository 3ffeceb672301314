//! Logs a write to the log that does not return. The log's own thread can report it only afterwards.

use std::sync::Arc;
use std::time::Duration;

use crate::replica::Replica;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Duration after which the first line is logged. Each further line follows after twice the time.
const MIN_LOGGED_TIME: Duration = Duration::from_secs(2);

/// Runs until the group is stopped.
pub(crate) async fn log_hanging_syncs(replica: Arc<Replica>) {
    let mut logged = Duration::ZERO;
    while !replica.shared.is_stopped() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let running = replica.log.metrics().running_sync_time();
        if running < logged {
            logged = Duration::ZERO;
        }
        if running >= MIN_LOGGED_TIME.max(logged * 2) {
            logged = running;
            tracing::warn!(took = ?running, "fdatasync has not returned; this member stores no writes until it does");
        }
    }
}
