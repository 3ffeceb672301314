//! Describes this process to other members, and stops it if another process has the better claim to
//! its member id. That happens when a data directory was copied, and both copies run.

use metastore_member_id::MemberId;
use metastore_proto::peerpb::{HelloRequest, HistoryReport, Original, Process};
use prost::Message;
use tonic::Status;

use super::history::fail_for_lost_entry;
use crate::error::DataState;
use crate::history::check::Checked;
use crate::history::difference;
use crate::process::copy_marker;
use crate::process::own::read_progress;
use crate::process::proof::{Progress, find_lost_index, is_copy};
use crate::process::table::describe_address;
use crate::replica::Replica;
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

/// Describes this process for a Hello message.
pub(crate) fn describe_process(replica: &Replica) -> Process {
    let flushed = replica.raft.watch_log_progress().get();
    let synced = flushed.and_then(|point| point.last_log_id);
    Process {
        id: replica.peers.process_id(),
        peer_urls: replica.process.peer_urls.clone(),
        synced: synced.map(wire::log_id),
        is_stopping: replica.is_stopping(),
        source: String::new(),
    }
}

/// Checks the stand-in that `witness`, a member with the same history, has accepted as this
/// member. If the stand-in has had entries which this process lacks, this process runs on an
/// older copy, and stops for good.
pub(crate) fn check_stand_in(replica: &Replica, witness: MemberId, stand_in: &Process) -> Checked {
    if stand_in.id == replica.peers.process_id() {
        return Ok(());
    }

    // The address is kept even if no entry is lost so far. A heartbeat of the leader may still show
    // that the stand-in has acknowledged later entries, and the error message then names the
    // address.
    replica
        .process
        .set_stand_in_address(describe_address(stand_in));
    let Some(lost_index) = find_lost_index(own_progress(replica), stand_in) else {
        return Ok(());
    };

    // A member with a leader is judged by that leader's heartbeats. A member that was emptied, and
    // so has at most the first entry, or that was newly restored, is no copy, and has checks of its
    // own.
    if !replica.is_without_leader() || replica.log.length() <= 1 || replica.is_newly_restored() {
        return Ok(());
    }

    let proof = format!(
        "member {witness:x} has seen that process with index {}",
        lost_index.saturating_add(1)
    );
    fail_for_lost_entry(replica, lost_index, &proof)
}

/// Checks the status with which another member has rejected this process. If the status describes
/// an original of which this process is a copy, this process stops for good.
pub(crate) fn check_rejection(replica: &Replica, status: &Status) {
    if let Ok(original) = Original::decode(status.details()) {
        check_original(replica, &original);
    }
}

/// Stops this process for good if it is a copy of `original`, the process that runs as its
/// member.
pub(super) fn check_original(replica: &Replica, original: &Original) {
    // This process is cleared when its first search for a twin has ended. Until then it has
    // accepted nothing from a client, so the entries that it has added since its start do not
    // count.
    let progress = if replica.process.is_cleared() {
        own_progress(replica)
    } else {
        replica.process.progress_at_start
    };

    // A stopping process writes no marker, because the next process of this member may already use
    // the directory. Nor is this process a copy if it has entries that the original lacks and may
    // need (`is_copy`): the member has then moved here.
    if replica.is_stopping() || !is_copy(progress, original) {
        return;
    }

    // The advice depends on whether this copy may have writes of its own. Two histories can end
    // with the same term and index, and the last entry may be committed although this process
    // has not applied it.
    let own = replica.recorder.report();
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
        replica.shared.member_id,
        original.peer_urls.join(",")
    );

    if let Err(error) = copy_marker::save(&replica.history.state_directory, &reason) {
        tracing::warn!(%error, "failed to record that this is a copy; do not start it again");
    }
    // The result only repeats that the process stops.
    let _ = replica.history.fail(reason, DataState::MayBeOnlyCopy);
}

/// Logs the caller if it is another process with the ids of this one.
pub(crate) fn report_calling_twin(replica: &Replica, request: &HelloRequest) {
    let has_same_ids = request.cluster_id == replica.peers.cluster_id()
        && request.member_id == replica.shared.member_id.get();
    if let Some(process) = &request.process
        && has_same_ids
        && process.id != replica.peers.process_id()
    {
        report_twin(replica, &describe_address(process));
    }
}

/// Logs a twin, which is another process with the ids of this one. This process continues.
pub(super) fn report_twin(replica: &Replica, address: &str) {
    if !replica.process.is_twin_log_due() {
        return;
    }
    // The origin 0 means that the cluster was not restored.
    if replica.other_members().is_empty() && replica.shared.origin() != 0 {
        tracing::error!(peer_url = address, "{RESTORED_TWINS}");
    } else {
        tracing::warn!(
            peer_url = address,
            "another process has the id of this member; one machine may be a clone of the other"
        );
    }
}

fn own_progress(replica: &Replica) -> Progress {
    read_progress(&replica.log, replica.shared.applied())
}
