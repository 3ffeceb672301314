//! What a running member remembers from comparing its history with those of other members: their
//! last reports, and whether it has found that it must stop. The functions in `peer_check` update
//! this state with each message, and the node waits for the failure.

use std::path::{Path, PathBuf};

use metastore_member_id::MemberId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::marker::{self, Marker};
use super::restore_check::RestoreCheck;
use super::verdict::PeerReports;
use crate::error::{DataState, Failure};
use crate::timeouts::Timeouts;

/// The result of a check. The error is the reason with which a request is rejected.
pub(crate) type Checked = Result<(), String>;

pub(crate) struct HistoryCheck {
    /// Keeps a newly restored member out of a cluster that has known it before its restore.
    pub(crate) restore: RestoreCheck,
    pub(crate) reports: Mutex<PeerReports>,
    /// The length of the log at the start.
    pub(crate) initial_length: u64,
    pub(crate) state_directory: PathBuf,
    /// Why this member must stop; none while it may run.
    failure: watch::Sender<Option<Failure>>,
}

impl HistoryCheck {
    pub(crate) fn new(
        restore: RestoreCheck,
        initial_length: u64,
        state_directory: &Path,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            restore,
            reports: Mutex::new(PeerReports::new(timeouts.max_election_time)),
            initial_length,
            state_directory: state_directory.to_owned(),
            failure: watch::Sender::default(),
        }
    }

    /// Resolves when this member must not run with its data.
    pub(crate) async fn wait_failed(&self) -> Failure {
        let mut failure = self.failure.subscribe();
        // The sender lives in self, so the wait cannot end early.
        let _ = failure.wait_for(Option::is_some).await;
        self.failure.borrow().clone().unwrap_or_default()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    /// Returns whether member `id` is known to have another history.
    pub(crate) fn differs_from(&self, id: MemberId) -> bool {
        self.reports.lock().differs_from(id)
    }

    /// Records in the file `OUTDATED` that this member's files have no write that a repair could
    /// lose. This overwrites any earlier marker. The member still cannot start with these files.
    pub(crate) fn record_without_writes(&self) -> std::io::Result<()> {
        let reason = "it has founded its cluster again, and has accepted no write";
        marker::save(&self.state_directory, Marker::LOST_EVERYTHING, reason)
    }

    /// Returns an error if this member has found that it must stop.
    pub(crate) fn check_running(&self) -> Checked {
        if self.has_failed() {
            return Err("the member stops, because its data is not that of the cluster".into());
        }
        Ok(())
    }

    /// Stops this member, unless it has a reason to stop already. Always returns an error.
    pub(crate) fn fail(&self, reason: String, data: DataState) -> Checked {
        self.check_running()?;
        self.failure.send_replace(Some(Failure { reason, data }));
        self.check_running()
    }

    /// Stops this member like [`Self::fail`], and also keeps it from starting again.
    pub(crate) fn fail_permanently(&self, reason: String, marker: Marker) -> Checked {
        self.check_running()?;
        if let Err(error) = marker::save(&self.state_directory, marker, &reason) {
            tracing::warn!(%error, "failed to record that this member has lost data; do not start it again");
        }
        self.fail(reason, marker.data_state())
    }
}
