//! Tracks whether a connection to the peer port comes from another member, and decides when a
//! connection that does not is closed. The parent module keeps one [`Usage`] for each connection.
//!
//! The port has a connection limit. This module guarantees that the connections of other clients do
//! not keep members from connecting for long.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::http::HeaderMap;
use metastore_proto::peerpb::SENDER_KEY;
use metastore_transport::connection_limit::ConnectionLimit;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The timeout for the first request of a connection. A member sends that request immediately.
pub(super) const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the first request while the port has reached its connection limit.
const FIRST_REQUEST_TIMEOUT_AT_LIMIT: Duration = Duration::from_secs(1);
/// How long a connection without a member's request stays open while the port has reached its
/// connection limit.
const OTHER_CLIENTS_TIMEOUT_AT_LIMIT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Usage {
    has_request: AtomicBool,
    /// Whether a request had the header in which a member names itself as the sender.
    is_member: AtomicBool,
}

impl Usage {
    /// Records a request by its headers.
    pub(super) fn record(&self, headers: &HeaderMap) {
        self.has_request.store(true, Relaxed);
        if headers.contains_key(SENDER_KEY) {
            self.is_member.store(true, Relaxed);
        }
    }

    /// Resolves when the connection has to be closed. That never happens once a member has used it.
    pub(super) async fn wait_for_timeout(&self, limit: &ConnectionLimit) {
        let started = Instant::now();
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            checks.tick().await;
            if self.is_member.load(Relaxed) {
                return std::future::pending().await;
            }

            let has_request = self.has_request.load(Relaxed);
            let is_port_full = limit.is_reached();
            let timeout = match (has_request, is_port_full) {
                (false, false) => FIRST_REQUEST_TIMEOUT,
                (false, true) => FIRST_REQUEST_TIMEOUT_AT_LIMIT,
                (true, true) => OTHER_CLIENTS_TIMEOUT_AT_LIMIT,
                // Another client may stay connected while there is room.
                (true, false) => continue,
            };
            if started.elapsed() >= timeout {
                return;
            }
        }
    }
}
