//! Sends the state of the leader to a follower that lacks entries which are purged already.
//!
//! A snapshot contains all rows of the engine as they were between two batches. The rows are read
//! in key order from a snapshot of the engine, which is *pinned*, that is, kept open meanwhile.
//! They are split into numbered chunks with checksums. The receiver writes the chunks into a new
//! engine beside its current one as they arrive. An interrupted transfer resumes after the last
//! received chunk. Both members keep serving requests.

mod cache;
mod chunks;
mod rejections;

use std::sync::Arc;

use metastore_member_id::MemberId;
use metastore_peer::Client;
use metastore_proto::peerpb::{HistoryReport, SnapshotHeader, SnapshotProgressRequest};
use openraft::LogIdOptionExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::state_directory::StagedEngine;
use crate::types::{self, TypeConfig, Vote};
use crate::wire;

pub(crate) use cache::{PinnedSnapshot, SnapshotCache};
pub(crate) use chunks::split_first_row;
pub(crate) use rejections::Rejections;

use chunks::read_chunks;

/// Number of chunks that are read ahead of the network.
const CHUNKS_AHEAD: usize = 4;
pub(crate) const FORMAT: u32 = 1;

/// The snapshot data that openraft passes on.
pub(crate) enum SnapshotData {
    /// The snapshot has no data. It only says that this member's state is durable up to its
    /// position, so the log can be purged.
    Position,
    /// A state to be sent.
    Pinned(Arc<PinnedSnapshot>),
    /// A state that was received, and is to be installed.
    Received(StagedEngine),
}

pub(crate) type SnapshotOf = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Sends a pinned state. Resolves with the receiver's vote after it has installed the state.
pub(crate) async fn send(
    mut client: Client,
    target: MemberId,
    vote: Vote,
    history: HistoryReport,
    snapshot: SnapshotOf,
    cache: &SnapshotCache,
    rejections: &mut Rejections,
) -> Result<Vote, Status> {
    let SnapshotData::Pinned(pinned) = snapshot.snapshot else {
        return Err(Status::internal(
            "a snapshot without a state cannot be sent",
        ));
    };

    let request = SnapshotProgressRequest {
        snapshot_id: pinned.id,
    };
    let snapshot_index = pinned.meta.last_log_id.next_index();
    let remote_peer_id = format!("{target:x}");
    let log_failure = |error: &Status| {
        tracing::warn!(snapshot_index, remote_peer_id, %error, "failed to send database snapshot");
    };

    // The receiver is first asked how many chunks it has. While the receiver is down or its disk is
    // full, openraft repeats this ten times a second, which lets the receiver catch up as soon as
    // it can. Only the first rejection for a full disk is logged, because there are so many.
    let progress = client.snapshot_progress(request).await;
    let progress = progress.inspect_err(|error| {
        if error.code() == Code::ResourceExhausted && rejections.record_full_disk() {
            log_failure(error);
        }
    });
    let skip = progress?.into_inner().chunks;
    rejections.record_free_space();

    // From the receiver's first response until it has installed the state, the log after the
    // snapshot is retained. If that response comes so late that the state has expired, openraft
    // tries again with a newer state.
    let transfer = cache
        .begin_transfer(&pinned)
        .ok_or_else(|| Status::aborted("the snapshot has expired before its transfer"))?;

    let (sender, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let header = SnapshotHeader {
        format: FORMAT,
        vote: Some(wire::vote(&vote)),
        snapshot_id: pinned.id,
        last: pinned.meta.last_log_id.map(wire::log_id),
        membership: types::encode_stored_membership(&pinned.meta.last_membership).into(),
        engine: pinned.engine.to_owned(),
        history: Some(history.into()),
    };
    tracing::info!(
        snapshot_index,
        remote_peer_id,
        snapshot = format_args!("{:x}", pinned.id),
        skip,
        "sending database snapshot"
    );

    metastore_blocking::spawn_blocking(move || read_chunks(&pinned, header, skip, &sender));
    let response = client.snapshot(ReceiverStream::new(receiver)).await;
    let response = response.inspect_err(|error| {
        log_failure(error);
        rejections.record_failure(error.code());
    })?;
    transfer.succeed();
    Ok(wire::from_vote(response.into_inner().vote)?)
}
