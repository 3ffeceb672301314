//! Reads a snapshot on a thread of its own. The store retains old data for it, so that thread gives
//! up if the directory hangs.

use std::io::{self, BufWriter, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

const CHUNK_BYTES: usize = 256 << 10;
const MAX_QUEUED_CHUNKS: usize = 4;
/// Maximum time that the directory may take for a chunk.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const SEND_INTERVAL: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) enum Part {
    /// Comes first.
    Start {
        bytes: u64,
        /// The snapshot has no later revision. None if it arrives through the network, so that
        /// only the complete file tells.
        max_revision: Option<i64>,
    },
    Chunk(Vec<u8>),
    /// Nothing has been read for a while.
    Pending,
    End,
}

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
        // The caller has an error of its own.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

pub(crate) struct PartSender {
    sender: SyncSender<Part>,
    pub(crate) cancel: CancellationToken,
}

impl PartSender {
    /// Returns the writer for the content, which the caller flushes.
    pub(crate) fn into_writer(self) -> BufWriter<Self> {
        BufWriter::with_capacity(CHUNK_BYTES, self)
    }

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
