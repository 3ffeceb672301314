//! Receives the snapshot that a leader sends when this member lacks entries that are purged. The
//! chunks are written into a *staged* engine, which is a new one beside the engine in use. openraft
//! then installs it in place of the state.
//!
//! Only one transfer is accepted at a time. A new transfer cancels the previous one, whose
//! connection may be dead.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use metastore_engine::Batch;
use metastore_mvcc::Store;
use metastore_proto::peerpb::{SnapshotChunk, SnapshotHeader};
use openraft::storage::Snapshot;
use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::Status;

use crate::leadership::Event;
use crate::peer_check::history::{Evidence, check_leader};
use crate::replica::Replica;
use crate::rpc::request_handler::MEMBER_REMOVED_MESSAGE;
use crate::snapshot::{FORMAT, SnapshotData, split_first_row};
use crate::state_directory::{StagedEngine, StateDirectory};
use crate::types::{self, SnapshotMeta, Vote};
use crate::wire;

const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a partially received snapshot is kept so that the transfer can resume.
const PARTIAL_SNAPSHOT_TTL: Duration = Duration::from_secs(600);

struct PartialSnapshot {
    snapshot_id: u64,
    staged: StagedEngine,
    /// The number of chunks that are stored.
    chunks: u64,
    last_chunk_at: Instant,
}

pub(crate) struct SnapshotReceiver {
    directory: Arc<StateDirectory>,
    store: Store,
    partial: Mutex<Option<PartialSnapshot>>,
    /// Locked during a transfer and its installation.
    busy: tokio::sync::Mutex<()>,
    /// The number of the latest transfer. Older ones are cancelled.
    newest: watch::Sender<u64>,
}

impl SnapshotReceiver {
    pub(crate) fn new(directory: Arc<StateDirectory>, store: Store) -> Self {
        Self {
            directory,
            store,
            partial: Mutex::default(),
            busy: tokio::sync::Mutex::default(),
            newest: watch::Sender::default(),
        }
    }

    /// Returns the number of chunks of this snapshot that have been received.
    pub(crate) fn progress(&self, snapshot_id: u64) -> u64 {
        match &*self.partial.lock() {
            Some(partial) if partial.snapshot_id == snapshot_id => partial.chunks,
            _ => 0,
        }
    }

    /// Returns whether a snapshot is being received or installed.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.try_lock().is_err()
    }

    /// Returns whether there may be a partial snapshot. Does not block.
    pub(crate) fn may_have_partial(&self) -> bool {
        self.partial
            .try_lock()
            .is_none_or(|partial| partial.is_some())
    }

    /// Deletes a partial snapshot whose transfer was interrupted long ago. To be called regularly;
    /// may block on the disk.
    pub(crate) fn expire(&self) {
        // The next transfer uses the same path, so it has to wait until the engine is closed.
        if let Ok(_guard) = self.busy.try_lock() {
            let is_old = |partial: &mut PartialSnapshot| {
                partial.last_chunk_at.elapsed() > PARTIAL_SNAPSHOT_TTL
            };
            let expired = self.partial.lock().take_if(is_old);
            // The engine is closed after the lock of `partial` is released, because raft's thread
            // must not wait for that lock.
            drop(expired);
        }
    }

    /// Receives a snapshot and installs it. Returns this member's vote. If the caller is cancelled,
    /// an installation that has begun continues. The next transfer waits for that installation,
    /// because it would delete the files that are being installed.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        chunks: impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin + Send + 'static,
    ) -> Result<Vote, Status> {
        let this = self.clone();
        let replica = replica.clone();
        let transfer = tokio::spawn(async move { this.run_transfer(&replica, chunks).await });
        let stopped = |_| Status::unavailable("the member is stopping");
        transfer.await.map_err(stopped)?
    }

    async fn run_transfer(
        self: &Arc<Self>,
        replica: &Replica,
        mut chunks: impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin,
    ) -> Result<Vote, Status> {
        // A new number cancels the previous transfer, which then releases `busy`.
        let mut newest = self.newest.subscribe();
        self.newest.send_modify(|number| *number += 1);
        let number = *newest.borrow_and_update();
        let _guard = self.busy.lock().await;
        if *newest.borrow() != number {
            return Err(superseded_status());
        }

        let since = Instant::now();
        let first = next_chunk(&mut chunks, &mut newest).await?;
        let first = first.ok_or_else(|| Status::invalid_argument("empty snapshot"))?;
        let header = first
            .header
            .clone()
            .ok_or_else(|| Status::invalid_argument("snapshot without header"))?;
        let vote = wire::from_vote(header.vote)?;

        if replica.is_removed(vote.leader_id.voted_for) {
            return Err(Status::failed_precondition(MEMBER_REMOVED_MESSAGE));
        }
        let evidence = Evidence::new(header.history.clone(), None);
        check_leader(replica, vote, evidence).map_err(Status::failed_precondition)?;

        let remote_snapshot_sender_id = format!("{:x}", vote.leader_id.voted_for);
        let incoming_snapshot_index = header.last.map_or(0, |id| id.index.saturating_add(1));
        tracing::info!(
            remote_snapshot_sender_id,
            incoming_snapshot_index,
            "receiving database snapshot"
        );

        let this = self.clone();
        let header_copy = header.clone();
        // While this count is above 0, the checks of replication know that this member waits for
        // its own disk, and not for the network.
        let writes = &replica.shared.replication.snapshot_writes;
        let writing = writes.track();
        blocking(move || this.begin(&header_copy)).await?;
        drop(writing);

        let mut next = Some(first);
        while let Some(chunk) = next {
            let last = chunk.last;
            let this = self.clone();
            let writing = writes.track();
            blocking(move || this.store(&chunk)).await?;
            if last {
                tracing::info!(
                    remote_snapshot_sender_id,
                    incoming_snapshot_index,
                    download_took = ?since.elapsed(),
                    "received and saved database snapshot"
                );
                return self.install(replica, header, since).await;
            }

            drop(writing);
            replica.shared.record(Event::LeaderContact(vote));
            next = next_chunk(&mut chunks, &mut newest).await?;
        }
        Err(Status::aborted("the snapshot ended before its last chunk"))
    }

    /// Checks the header, and stages an empty engine unless the transfer resumes a partial
    /// snapshot. Blocks on the disk.
    fn begin(&self, header: &SnapshotHeader) -> Result<(), Status> {
        if header.format != FORMAT {
            return Err(Status::failed_precondition(format!(
                "snapshot format {} is not {FORMAT}",
                header.format
            )));
        }
        let kind = self.directory.kind().name();
        if header.engine != kind {
            return Err(Status::failed_precondition(format!(
                "snapshot of engine {} is not {kind}",
                header.engine
            )));
        }

        // Raft's thread takes the lock of `partial`, too, so it is not held while an engine is
        // closed or opened.
        let previous = self.partial.lock().take();
        if let Some(same) = previous.filter(|partial| partial.snapshot_id == header.snapshot_id) {
            *self.partial.lock() = Some(same);
            return Ok(());
        }

        // This usually fails for lack of space, inodes, descriptors or threads. After this status,
        // the leader backs off.
        let staged = self.directory.stage();
        let staged = staged.map_err(|error| Status::resource_exhausted(error.to_string()))?;
        // The member's memory may have been resized since its start, which the options of a new
        // engine do not reflect.
        if let Some(sizes) = self.store.changed_sizes() {
            staged.engine.set_memory_budget(sizes.engine_bytes);
        }
        *self.partial.lock() = Some(PartialSnapshot {
            snapshot_id: header.snapshot_id,
            staged,
            chunks: 0,
            last_chunk_at: Instant::now(),
        });
        Ok(())
    }

    /// Writes a chunk into the staged engine, unless it is stored already. Blocks on the disk.
    fn store(&self, chunk: &SnapshotChunk) -> Result<(), Status> {
        let mut partial = self.partial.lock();
        let partial = partial
            .as_mut()
            .ok_or_else(|| Status::aborted("no snapshot transfer is in progress"))?;
        partial.last_chunk_at = Instant::now();

        if chunk.number < partial.chunks {
            return Ok(());
        }
        if chunk.number > partial.chunks {
            return Err(Status::data_loss(format!(
                "chunk {} after {}",
                chunk.number, partial.chunks
            )));
        }
        if crc32c::crc32c(&chunk.rows) != chunk.checksum {
            return Err(Status::data_loss(format!(
                "chunk {} is corrupt",
                chunk.number
            )));
        }

        let batch = rows_to_batch(&chunk.rows)?;
        partial.staged.engine.write(&batch).map_err(write_error)?;
        partial.chunks += 1;
        Ok(())
    }

    /// Makes the staged engine durable, and passes it to openraft.
    async fn install(
        &self,
        replica: &Replica,
        header: SnapshotHeader,
        since: Instant,
    ) -> Result<Vote, Status> {
        let partial = self.partial.lock().take();
        let PartialSnapshot { staged, .. } =
            partial.ok_or_else(|| Status::aborted("no snapshot has arrived"))?;

        let engine = staged.engine.clone();
        let flush_start = Instant::now();
        blocking(move || engine.flush().map_err(write_error)).await?;
        let group_metrics = &replica.shared.group_metrics;
        group_metrics
            .state_sync
            .observe_duration(flush_start.elapsed());
        group_metrics.state_saving.observe_duration(since.elapsed());

        let _installing = group_metrics.installing.track();
        let membership = types::decode_stored_membership(&header.membership)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let meta = SnapshotMeta {
            last_log_id: header.last.map(wire::from_log_id),
            last_membership: membership,
        };
        let snapshot = Snapshot {
            meta,
            snapshot: SnapshotData::Received(staged),
        };

        let vote = wire::from_vote(header.vote)?;
        let response = replica.raft.install_full_snapshot(vote, snapshot).await;
        Ok(response.map_err(unavailable)?.vote)
    }
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

fn unavailable(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

/// Returns the next chunk. Fails if it takes too long, or if another transfer has started.
async fn next_chunk(
    chunks: &mut (impl Stream<Item = Result<SnapshotChunk, Status>> + Unpin),
    newest: &mut watch::Receiver<u64>,
) -> Result<Option<SnapshotChunk>, Status> {
    tokio::select! {
        chunk = chunks.next() => chunk.transpose(),
        _ = newest.changed() => Err(superseded_status()),
        () = tokio::time::sleep(CHUNK_TIMEOUT) => Err(Status::aborted("timed out waiting for the next chunk")),
    }
}

/// Converts an error of the staged engine. After either status the leader sends the snapshot again,
/// but it pauses first if the disk is full.
fn write_error(error: metastore_engine::Error) -> Status {
    if error.is_out_of_space() {
        Status::resource_exhausted(error.to_string())
    } else {
        Status::unavailable(error.to_string())
    }
}

fn superseded_status() -> Status {
    Status::aborted("superseded by another transfer")
}

/// Runs `work` on a thread that may block.
async fn blocking(
    work: impl FnOnce() -> Result<(), Status> + Send + 'static,
) -> Result<(), Status> {
    metastore_blocking::spawn_blocking(work)
        .await
        .map_err(internal)?
}

pub(crate) fn rows_to_batch(mut rows: &[u8]) -> Result<Batch, Status> {
    let mut batch = Batch::with_capacity(rows.len() + rows.len() / 8);
    while !rows.is_empty() {
        let (row, rest) =
            split_first_row(rows).ok_or_else(|| Status::data_loss("a row is truncated"))?;
        batch.put(row.space, row.key, row.value);
        rows = rest;
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_truncated_rows() {
        let mut rows = vec![1];
        rows.extend_from_slice(&3_u32.to_le_bytes());
        rows.extend_from_slice(&5_u32.to_le_bytes());
        rows.extend_from_slice(b"keyvalue");
        assert_eq!(rows_to_batch(&rows).expect("a whole row").len(), 1);
        for length in 1..rows.len() {
            assert!(rows_to_batch(&rows[..length]).is_err(), "cut at {length}");
        }
    }

    #[tokio::test]
    async fn a_new_transfer_cancels_the_previous_one() {
        let newest = watch::Sender::new(1_u64);
        let mut receiver = newest.subscribe();
        let mut chunks = futures::stream::pending();
        let waiting = next_chunk(&mut chunks, &mut receiver);
        newest.send_modify(|number| *number += 1);
        assert_eq!(
            waiting.await.expect_err("ended").code(),
            tonic::Code::Aborted
        );
    }
}
