//! Reports errors that repeat until an administrator acts.

use std::time::{Duration, Instant};

use metastore_node::Node;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct ErrorLog {
    last_logged: Option<Instant>,
}

impl ErrorLog {
    /// Counts each error, and logs one in a while.
    pub(crate) fn report(&mut self, node: &Node, error: &str) {
        node.metrics().count_backup_error();
        if self
            .last_logged
            .is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
        {
            self.last_logged = Some(Instant::now());
            tracing::warn!(error, "failed to write to --backup-dir; retrying");
        }
    }
}
