//! What this process knows about itself, for the case that another process runs under the same
//! member id. The checks in `peer_check` keep this state up to date.
//!
//! The process neither serves clients nor makes the calls of raft until its first search for such a
//! twin has *cleared* it. The search itself uses a dialer that does not wait for that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_peer::Connect;
use metastore_throttle::Throttle;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::proof::Progress;
use crate::log::store::LogStore;
use crate::wire;

/// A twin is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct OwnProcess {
    /// The peer URLs in the flags.
    pub(crate) peer_urls: Vec<String>,
    /// What the member had before raft ran. Until this process is cleared, this is compared with
    /// the progress of a twin, to decide which of the two is the copy. The current progress could
    /// make a copy look newer, because a sole voter adds entries as soon as it runs.
    pub(crate) progress_at_start: Progress,
    /// Whether this process is cleared: the first search for a twin has ended, and has not stopped
    /// it.
    is_cleared: watch::Sender<bool>,
    /// The address at which another process has stood in for this member, according to a witness.
    /// It is only used in the error message, if this process turns out to lack entries of that one.
    stand_in_address: Mutex<Option<String>>,
    twin_warnings: Mutex<Throttle>,
}

impl OwnProcess {
    pub(crate) fn new(peer_urls: Vec<String>, log: &LogStore, applied: u64) -> Self {
        Self {
            peer_urls,
            progress_at_start: read_progress(log, applied),
            is_cleared: watch::Sender::default(),
            stand_in_address: Mutex::default(),
            twin_warnings: Mutex::new(Throttle::new(LOG_INTERVAL)),
        }
    }

    pub(crate) fn is_cleared(&self) -> bool {
        *self.is_cleared.borrow()
    }

    pub(crate) fn set_cleared(&self) {
        self.is_cleared.send_replace(true);
    }

    /// Resolves when this process may serve clients and call members, which may never happen.
    pub(crate) async fn wait_cleared(&self) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.is_cleared.subscribe().wait_for(|is| *is).await;
    }

    /// Returns a dialer that waits until this process is cleared. Members of earlier versions
    /// accept any process, so a copy must not call them.
    pub(crate) fn connect_when_cleared(&self, connect: Connect) -> Connect {
        let is_cleared = self.is_cleared.subscribe();
        Arc::new(move |url| {
            let mut is_cleared = is_cleared.clone();
            let connect = connect.clone();
            Box::pin(async move {
                let cleared = is_cleared.wait_for(|is| *is).await.map(drop);
                cleared.map_err(std::io::Error::other)?;
                connect(url).await
            })
        })
    }

    pub(crate) fn stand_in_address(&self) -> Option<String> {
        self.stand_in_address.lock().clone()
    }

    pub(crate) fn set_stand_in_address(&self, address: String) {
        *self.stand_in_address.lock() = Some(address);
    }

    /// Returns whether the caller should log a warning about a twin now. If so, records the time,
    /// so that further calls return false for `LOG_INTERVAL`.
    pub(crate) fn is_twin_log_due(&self) -> bool {
        self.twin_warnings.lock().try_pass(Instant::now())
    }
}

/// Returns how far the log and the state reach. `applied` is the index after the last applied
/// entry, and the length of the log is the index after its last entry. `end` takes the higher of
/// the two, because a crash can leave the state ahead of the log.
pub(crate) fn read_progress(log: &LogStore, applied: u64) -> Progress {
    Progress {
        last: log.last().map(wire::log_id),
        end: log.length().max(applied),
        term: log.vote().map_or(0, |vote| vote.leader_id.term),
    }
}
