//! Reads a snapshot from the source on a thread of its own, and passes it in parts to the `writer`,
//! which writes them to the directory.
//!
//! The store has to retain old data as long as a snapshot is being read. So the reading thread
//! gives up if the writer takes no more parts, as when the file system of the backups hangs.

use std::io::{self, BufWriter, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

const CHUNK_BYTES: usize = 256 << 10;
const MAX_QUEUED_CHUNKS: usize = 4;
/// The maximum time that the reading thread waits for the writer to take a chunk.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const SEND_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the writer receives from the reading thread.
pub(crate) enum Part {
    /// The first part, which announces the size of the snapshot.
    Start {
        bytes: u64,
        /// The snapshot has no later revision than this. It is `None` for a snapshot that arrives
        /// through the network, whose revision only the complete file shows.
        max_revision: Option<i64>,
    },
    Chunk(Vec<u8>),
    /// Nothing has arrived for `POLL_INTERVAL`. This lets the writer do its other work meanwhile.
    Pending,
    End,
}

/// The writer's end of the channel. Dropping it cancels the reading thread, and waits for it.
pub(crate) struct SnapshotReader {
    parts: Receiver<Part>,
    cancel: CancellationToken,
    thread: Option<JoinHandle<anyhow::Result<()>>>,
}

impl SnapshotReader {
    /// Starts a thread on which `read` sends the parts.
    pub(crate) fn start(
        read: impl FnOnce(PartSender) -> anyhow::Result<()> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let (sender, parts) = sync_channel(MAX_QUEUED_CHUNKS);
        let cancel = CancellationToken::new();
        let sender = PartSender {
            sender,
            cancel: cancel.clone(),
        };

        let thread = thread::Builder::new().name("backup-snapshot".into());
        let thread = Some(thread.spawn(move || read(sender))?);
        Ok(Self {
            parts,
            cancel,
            thread,
        })
    }

    /// Returns the next part, or the error with which the reading thread has ended.
    pub(crate) fn next(&mut self) -> anyhow::Result<Part> {
        match self.parts.recv_timeout(POLL_INTERVAL) {
            Ok(part) => Ok(part),
            Err(RecvTimeoutError::Timeout) => Ok(Part::Pending),
            Err(RecvTimeoutError::Disconnected) => match self.thread.take().map(JoinHandle::join) {
                Some(Ok(result)) => result.map(|()| Part::End),
                _ => anyhow::bail!("the thread of the snapshot has ended"),
            },
        }
    }
}

impl Drop for SnapshotReader {
    fn drop(&mut self) {
        self.cancel.cancel();
        // The thread's result is ignored: a caller that drops the reader before the end has an
        // error of its own.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// The reading thread's end of the channel.
pub(crate) struct PartSender {
    sender: SyncSender<Part>,
    pub(crate) cancel: CancellationToken,
}

impl PartSender {
    /// Returns a writer that sends the content of the snapshot in chunks. The caller must flush it.
    pub(crate) fn into_writer(self) -> BufWriter<Self> {
        BufWriter::with_capacity(CHUNK_BYTES, self)
    }

    /// Waits until the part is queued. Fails if the reading is cancelled, or after `STALL_TIMEOUT`.
    pub(crate) fn send(&self, mut part: Part) -> io::Result<()> {
        let since = Instant::now();
        while !self.cancel.is_cancelled() && since.elapsed() < STALL_TIMEOUT {
            match self.sender.try_send(part) {
                Ok(()) => return Ok(()),
                Err(TrySendError::Full(unsent) | TrySendError::Disconnected(unsent)) => {
                    part = unsent;
                }
            }
            thread::sleep(SEND_INTERVAL);
        }

        self.cancel.cancel();
        Err(io::Error::other("the directory does not respond"))
    }
}

impl Write for PartSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.send(Part::Chunk(chunk.to_vec()))?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
