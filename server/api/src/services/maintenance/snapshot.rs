//! The handler of `Maintenance.Snapshot`, which sends the data of this member as a snapshot file
//! for etcd's tools.
//!
//! A separate thread reads the data, and waits whenever the client is slower. The thread uses no
//! disk space and only a little memory, but the engine retains all data that is replaced during the
//! snapshot.
//!
//! Guarantees: the thread ends with the request, and the budget for responses limits the number of
//! such threads.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, ResponseSink, decode};
use metastore_node::Node;
use metastore_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use metastore_snapshot::Error;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::MaintenanceService;
use crate::caller::Credentials;
use crate::connection::cancel_when;
use crate::error::RpcError;
use crate::response_budget::Progress;
use crate::services::reply::current_header;

/// Size of a chunk, a multiple of the size of a page in the snapshot file.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks that wait for the client.
const MAX_QUEUED_CHUNKS: usize = 8;

/// The properties of a file that are known before it is written.
struct SnapshotInfo {
    bytes: u64,
    version: String,
}

impl MaintenanceService {
    pub(in crate::services) async fn snapshot(
        &self,
        credentials: &Credentials,
        message: Bytes,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let SnapshotRequest {} = decode(message)?;
        let reservation = credentials.connection.responses.reserve_snapshot().await;
        let progress = Arc::<Progress>::default();
        // The request is cancelled if its client reads too slowly while other snapshots wait, or
        // while the member needs the space of the retained data.
        cancel_when(reservation.wait_stalled(&progress));

        let since = Instant::now();
        // etcd sends a header from 3.8 on. The file may also contain later revisions than the
        // header.
        let header = current_header(&self.node);

        let (announce, announced) = oneshot::channel();
        let (sender, mut receiver) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let node = self.node.clone();
        let writing = metastore_blocking::spawn_blocking(move || {
            // The thread holds the reservation, so that another snapshot can start only when this
            // one no longer retains data.
            let _reservation = reservation;
            let result = write(&node, announce, sender);
            node.record_client_snapshot(since.elapsed());
            result.inspect_err(|error| {
                tracing::warn!(%error, "failed to send a database snapshot");
            })
        });

        // If the data cannot be read, the thread announces no file, or ends before the checksum.
        // Its result then contains the error.
        if let Ok(file) = announced.await {
            tracing::info!(
                total_bytes = file.bytes,
                storage_version = file.version,
                "sending database snapshot to client"
            );
            let mut sent = 0;
            while let Some(blob) = receiver.recv().await {
                let bytes = blob.len();
                sent += bytes as u64;
                let response = SnapshotResponse {
                    header: Some(header),
                    remaining_bytes: file.bytes.saturating_sub(sent),
                    blob,
                    version: file.version.clone(),
                };
                // The chunk counts as read by the client when this guard is dropped, after `send`
                // has returned.
                let _unwritten = progress.start_part(bytes);
                sink.send(EncodedMessage::encode(&response)).await;
            }
        }

        let result = writing.await.map_err(io::Error::other);
        result.map_err(Error::from).flatten().map_err(|error| {
            // As in etcd, errors of the store have no specific code.
            RpcError::unknown(format_args!("etcdserver: {error}"))
        })?;
        tracing::info!(
            took = ?since.elapsed(),
            "successfully sent database snapshot to client"
        );
        Ok(())
    }
}

/// Writes the snapshot file to `pieces`, followed by its checksum as a separate chunk. Before that,
/// it sends the properties of the file to `announce`. The function ends soon after the client has
/// disconnected.
fn write(
    node: &Node,
    announce: oneshot::Sender<SnapshotInfo>,
    pieces: mpsc::Sender<Bytes>,
) -> Result<(), Error> {
    // The closure tells the export whether the request still waits for it.
    let export = node.export_snapshot(&|| !announce.is_closed())?;
    let snapshot_info = SnapshotInfo {
        bytes: export.bytes(),
        version: export.storage_version(),
    };
    // If there is no receiver, sending the first chunk fails too.
    let _ = announce.send(snapshot_info);

    let mut pieces = ChunkWriter {
        sender: pieces,
        piece: Vec::new(),
    };
    let sum = export.write(&mut pieces)?;
    pieces.flush()?;
    pieces.write_all(&sum)?;
    Ok(pieces.flush()?)
}

/// Collects the pages of the file into chunks, and sends these to the task of the request.
struct ChunkWriter {
    sender: mpsc::Sender<Bytes>,
    piece: Vec<u8>,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..length]);
        if self.piece.len() == CHUNK_BYTES {
            self.flush()?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::replace(&mut self.piece, Vec::with_capacity(CHUNK_BYTES));
        if piece.is_empty() {
            return Ok(());
        }
        let result = metastore_blocking::send_blocking(&self.sender, piece.into());
        result.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_chunks_but_the_last_have_the_same_size() {
        let (sender, mut receiver) = mpsc::channel(1);
        let writing = metastore_blocking::spawn_blocking(move || {
            let mut pieces = ChunkWriter {
                sender,
                piece: Vec::new(),
            };
            pieces.write_all(&vec![7; 2 * CHUNK_BYTES + 5])?;
            pieces.flush()
        });
        let mut sizes = Vec::new();
        while let Some(piece) = receiver.recv().await {
            sizes.push(piece.len());
        }
        assert_eq!(sizes, [CHUNK_BYTES, CHUNK_BYTES, 5]);
        writing.await.expect("no panic").expect("written");
    }
}
