//! Maintenance.Snapshot: sends the data of this member as a snapshot file for etcd's tools.
//!
//! A separate thread reads the data and waits for the client. It uses no disk space and only a little memory. The
//! engine retains all data that is replaced during the snapshot, so clients must not read too slowly. Guarantees: the
//! thread ends with the request, and there are never more than [`MAX_CONCURRENT_SNAPSHOTS`].

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, ResponseSink, decode};
use metastore_node::Node;
use metastore_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use metastore_snapshot::Error;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::MaintenanceService;
use crate::caller::Credentials;
use crate::connection::cancel_when;
use crate::error::{self, RpcError};
use crate::services::current_header;

/// Size of a chunk, a multiple of the page size.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum number of chunks that wait for the client.
const MAX_QUEUED_CHUNKS: usize = 8;
/// Maximum number of concurrent snapshots.
pub(crate) const MAX_CONCURRENT_SNAPSHOTS: usize = 8;
/// Number of bytes that a client must read within `snapshot_read_timeout`.
const BYTES_PER_DEADLINE: usize = 1 << 20;

/// The properties of a file that are known before it is written.
struct SnapshotInfo {
    bytes: u64,
    version: String,
}

impl MaintenanceService {
    pub(in crate::services) async fn snapshot(
        &self,
        _: &Credentials,
        message: Bytes,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let SnapshotRequest {} = decode(message)?;
        let permit = self.snapshots.clone().try_acquire_owned();
        let permit = permit.map_err(|_| error::REQUEST_TOO_MANY_REQUESTS)?;
        let since = Instant::now();
        // etcd sends a header from 3.8 on. The file may have later revisions too.
        let header = current_header(&self.node);
        let (announce, announced) = oneshot::channel();
        let (sender, mut receiver) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let node = self.node.clone();
        let writing = metastore_blocking::spawn_blocking(move || {
            // Released together with the data.
            let _permit = permit;
            write(&node, announce, sender).inspect_err(|error| {
                tracing::warn!(%error, "failed to send a database snapshot");
            })
        });
        // If the data cannot be read, nothing is sent here. The result of the thread contains the error.
        if let Ok(file) = announced.await {
            tracing::info!(
                total_bytes = file.bytes,
                storage_version = file.version,
                "sending database snapshot to client"
            );
            let mut pace = ClientPace::begin(self.snapshot_read_timeout);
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
                let send = sink.send(EncodedMessage::encode(&response));
                pace.wait_for(send, bytes).await?;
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

/// Reads the data twice: first to determine the properties of the file, then to write it. The checksum is a separate
/// chunk. Ends soon after the client has disconnected.
fn write(
    node: &Node,
    announce: oneshot::Sender<SnapshotInfo>,
    pieces: mpsc::Sender<Bytes>,
) -> Result<(), Error> {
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

/// Collects pages into chunks and sends them.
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

/// Measures how long the client takes. The time for reading from the disk does not count.
struct ClientPace {
    timeout: Duration,
    /// The remaining time for the current [`BYTES_PER_DEADLINE`].
    remaining: Duration,
    sent_bytes: usize,
    /// The time at which the client must have read the sent data; None while there is nothing to read.
    deadline: watch::Sender<Option<Instant>>,
}

impl ClientPace {
    /// Must be called by the request, which is cancelled if its client is too slow.
    fn begin(timeout: Duration) -> Self {
        let (deadline, deadline_receiver) = watch::channel(None);
        // The request is not polled while its client reads nothing. If the client still reads slowly, it receives an
        // error instead.
        cancel_when(wait_missed_deadline(deadline_receiver, timeout / 6));
        Self {
            timeout,
            remaining: timeout,
            sent_bytes: 0,
            deadline,
        }
    }

    async fn wait_for(
        &mut self,
        send: impl Future<Output = ()>,
        bytes: usize,
    ) -> Result<(), RpcError> {
        let since = Instant::now();
        self.deadline.send_replace(Some(since + self.remaining));
        send.await;
        self.deadline.send_replace(None);
        let remaining = self.remaining.checked_sub(since.elapsed());
        self.remaining = remaining.ok_or(error::SNAPSHOT_TOO_SLOW)?;
        self.sent_bytes += bytes;
        if self.sent_bytes >= BYTES_PER_DEADLINE {
            (self.remaining, self.sent_bytes) = (self.timeout, 0);
        }
        Ok(())
    }
}

/// Resolves `grace` after a missed deadline, or never if the snapshot ends before.
async fn wait_missed_deadline(mut deadline: watch::Receiver<Option<Instant>>, grace: Duration) {
    loop {
        let time = *deadline.borrow_and_update();
        let expired = async {
            match time {
                Some(time) => tokio::time::sleep_until(time + grace).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = deadline.changed() => if changed.is_err() {
                return std::future::pending().await;
            },
            () = expired => break,
        }
    }
    tracing::warn!("cancelled a database snapshot; the client reads it too slowly");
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

    /// Reads a chunk of 100 KiB after each `pause`. Returns the number of successful reads, out of a hundred.
    async fn chunks_before_timeout(pause: Duration) -> usize {
        let mut pace = ClientPace::begin(Duration::from_secs(30));
        for number in 0..100 {
            // The time for reading from the disk does not count.
            tokio::time::sleep(Duration::from_secs(60)).await;
            let send = tokio::time::sleep(pause);
            if let Err(rpc_error) = pace.wait_for(send, 100 << 10).await {
                assert_eq!(rpc_error, error::SNAPSHOT_TOO_SLOW);
                return number;
            }
        }
        100
    }

    #[tokio::test(start_paused = true)]
    async fn clients_have_thirty_seconds_for_each_mebibyte() {
        for (millis, chunks) in [(2_700, 100), (3_100, 9), (31_000, 0)] {
            let pause = Duration::from_millis(millis);
            assert_eq!(chunks_before_timeout(pause).await, chunks, "{pause:?}");
        }
    }
}
