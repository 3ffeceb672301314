//! Describes this process to other members, and stops it if another process has the better claim to
//! its member id. That happens when a data directory was copied, and both copies run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use metastore_peer::Connect;
use metastore_proto::peerpb::{HelloRequest, HistoryReport, Original, Process};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tonic::Status;

use crate::error::DataState;
use crate::history::difference;
use crate::log::store::LogStore;
use crate::process::copy_marker;
use crate::process::proof::{Progress, find_lost_index, is_copy};
use crate::process::table::describe_address;
use crate::replica::Replica;
use crate::replica::history_check::Checked;
use crate::wire;

pub(super) const RESTORED_TWINS: &str = "another process has the cluster id and the member id of \
    this only member, so each was restored as a cluster of its own. For one cluster, stop all, \
    save what they have accepted, and restore each from the same snapshot file, with its --name, \
    --initial-cluster and --initial-advertise-peer-urls";

const COPY_ADVICE: &str = "Do not remove that member. To add this machine, delete the copy, and \
    run `etcdctl member add`. To move the member, run `etcdctl member update`, stop it, and copy \
    its data again, into an empty directory";
const DIVERGED_COPY_ADVICE: &str = "Their data differs, so this directory may have the only copy \
    of acknowledged writes: save them with `metastore snapshot save --data-dir` before you change \
    anything";

/// A twin is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct OwnProcess {
    /// The peer URLs in the flags.
    pub(super) peer_urls: Vec<String>,
    /// What the member had before raft ran. The current progress can mislead, because a sole voter
    /// adds entries as soon as it runs.
    progress_at_start: Progress,
    /// Whether this process is cleared: the first search for a twin has ended, and has not stopped
    /// it.
    is_cleared: watch::Sender<bool>,
    /// The address at which another process has stood in for this member, according to a witness.
    stand_in_address: Mutex<Option<String>>,
    twin_logged: Mutex<Option<Instant>>,
}

impl OwnProcess {
    pub(crate) fn new(peer_urls: Vec<String>, log: &LogStore, applied: u64) -> Self {
        Self {
            peer_urls,
            progress_at_start: read_progress(log, applied),
            is_cleared: watch::Sender::default(),
            stand_in_address: Mutex::default(),
            twin_logged: Mutex::default(),
        }
    }

    pub(super) fn set_cleared(&self) {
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

    pub(super) fn stand_in_address(&self) -> Option<String> {
        self.stand_in_address.lock().clone()
    }

    fn is_twin_log_due(&self) -> bool {
        let mut logged = self.twin_logged.lock();
        if logged.is_some_and(|time| time.elapsed() < LOG_INTERVAL) {
            return false;
        }
        *logged = Some(Instant::now());
        true
    }
}

impl Replica {
    /// Describes this process for a Hello message.
    pub(crate) fn describe_process(&self) -> Process {
        let flushed = self.raft.watch_log_progress().get();
        let synced = flushed.and_then(|point| point.last_log_id);
        Process {
            id: self.peers.process_id(),
            peer_urls: self.process.peer_urls.clone(),
            synced: synced.map(wire::log_id),
            is_stopping: self.is_stopping(),
            source: String::new(),
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.history.has_failed() || self.shared.is_stopped()
    }

    /// Checks the stand-in that `witness`, a member with the same history, has accepted as this
    /// member. If the stand-in has had entries which this process lacks, this process runs on an
    /// older copy, and stops for good.
    pub(crate) fn check_stand_in(&self, witness: u64, stand_in: &Process) -> Checked {
        if stand_in.id == self.peers.process_id() {
            return Ok(());
        }

        // The address is kept in any case, because the leader may have later acknowledgements of
        // the stand-in, and the message about those names it.
        *self.process.stand_in_address.lock() = Some(describe_address(stand_in));
        let Some(lost_index) = find_lost_index(self.own_progress(), stand_in) else {
            return Ok(());
        };

        // A member with a leader is judged by that leader's heartbeats. An emptied or restored
        // member is no copy, and has checks of its own.
        if !self.is_without_leader() || self.log.length() <= 1 || self.is_newly_restored() {
            return Ok(());
        }

        let proof = format!(
            "member {witness:x} has seen that process with index {}",
            lost_index.saturating_add(1)
        );
        self.fail_for_lost_entry(lost_index, &proof)
    }

    /// Checks the status with which another member has rejected this process.
    pub(crate) fn check_rejection(&self, status: &Status) {
        if let Ok(original) = Original::decode(status.details()) {
            self.check_original(&original);
        }
    }

    /// Stops this process for good if it is a copy of `original`, the process that runs as its
    /// member.
    pub(super) fn check_original(&self, original: &Original) {
        // Until it is cleared, this process has accepted nothing from a client, so the entries that
        // it has added since its start do not count.
        let progress = if *self.process.is_cleared.borrow() {
            self.own_progress()
        } else {
            self.process.progress_at_start
        };

        // A stopping process writes no marker, because its directory may belong to its successor
        // already.
        if self.is_stopping() || !is_copy(progress, original) {
            return;
        }

        // The advice depends on whether this copy may have writes of its own. Two histories can end
        // with the same term and index, and the last entry may be committed although this process
        // has not applied it.
        let own = self.history.recorder.report();
        let differs = |other: &HistoryReport| {
            let lacks_last = |entry| difference::lacks(other, entry);
            difference::find(&own, other).is_some() || progress.last.is_some_and(lacks_last)
        };
        let advice = if original.history.as_ref().is_some_and(differs) {
            DIVERGED_COPY_ADVICE
        } else {
            COPY_ADVICE
        };

        let reason = format!(
            "this data directory is a copy: another process was found running as member {:x}, \
             whose registered peer URLs are {}. {advice}",
            self.shared.member_id,
            original.peer_urls.join(",")
        );

        if let Err(error) = copy_marker::save(&self.history.state_directory, &reason) {
            tracing::warn!(%error, "failed to record that this is a copy; do not start it again");
        }
        // The result only repeats that the process stops.
        let _ = self.history.fail(reason, DataState::MayBeOnlyCopy);
    }

    /// Logs the caller if it is another process with the ids of this one.
    pub(crate) fn report_calling_twin(&self, request: &HelloRequest) {
        let has_same_ids = request.cluster_id == self.peers.cluster_id()
            && request.member_id == self.shared.member_id;
        if let Some(process) = &request.process
            && has_same_ids
            && process.id != self.peers.process_id()
        {
            self.report_twin(&describe_address(process));
        }
    }

    /// Logs a twin, which is another process with the ids of this one. This process continues.
    pub(super) fn report_twin(&self, address: &str) {
        if !self.process.is_twin_log_due() {
            return;
        }
        if self.other_members().is_empty() && self.shared.origin() != 0 {
            tracing::error!(peer_url = address, "{RESTORED_TWINS}");
        } else {
            tracing::warn!(
                peer_url = address,
                "another process has the id of this member; one machine may be a clone of the other"
            );
        }
    }

    fn own_progress(&self) -> Progress {
        read_progress(&self.log, self.shared.applied())
    }
}

fn read_progress(log: &LogStore, applied: u64) -> Progress {
    Progress {
        last: log.last().map(wire::log_id),
        end: log.length().max(applied),
        term: log.vote().map_or(0, |vote| vote.leader_id.term),
    }
}
