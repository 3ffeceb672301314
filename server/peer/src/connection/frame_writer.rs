//! Writes frames to a connection between two members.
//!
//! Any task can add a frame, and may write it at once if the socket accepts it. Only the
//! connection's own task waits for the socket, and writes whatever is left in the buffer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BytesMut};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncWrite, WriteHalf};
use tokio::time::Instant;

use super::frame::{self, Kind};
use crate::Malformed;
use crate::dial::PeerStream;

/// With more unwritten bytes than this, [`FrameWriter::poll_capacity`] tells its caller to wait.
const MAX_BACKLOG_BYTES: usize = 4 << 20;
/// A larger buffer is released when it is empty.
const MAX_IDLE_BUFFER_BYTES: usize = 64 << 10;

type PeerWriteHalf = WriteHalf<Box<dyn PeerStream>>;

/// The writing half of one end of a connection.
///
/// Invariant: if there are unwritten bytes, the connection's task has been woken since they were
/// added, or it waits for the socket.
pub(crate) struct FrameWriter {
    state: Mutex<WriterState>,
    /// Wakes the connection's task.
    task: AtomicWaker,
    /// Wakes the sender that waits in [`Self::poll_capacity`].
    capacity: AtomicWaker,
}

struct WriterState {
    /// The socket, or `None` once the connection is closed.
    half: Option<PeerWriteHalf>,
    buffer: BytesMut,
    /// Whether everything written has been flushed to the socket.
    flushed: bool,
    /// Whether the socket's buffer was full. When it accepts bytes again, that proves that the
    /// other host has received some.
    blocked: bool,
    /// When the socket last accepted bytes after it was full.
    last_progress: Instant,
}

impl FrameWriter {
    pub(crate) fn new(half: PeerWriteHalf) -> Self {
        Self {
            state: Mutex::new(WriterState {
                half: Some(half),
                buffer: BytesMut::new(),
                flushed: true,
                blocked: false,
                last_progress: Instant::now(),
            }),
            task: AtomicWaker::new(),
            capacity: AtomicWaker::new(),
        }
    }

    /// Adds a frame and returns its length. The connection's task writes it together with other
    /// frames.
    ///
    /// # Errors
    /// Fails if the connection is closed, or the frame is too long. The frame is not added then.
    pub(crate) fn put(&self, kind: Kind, number: u64, body: &impl Message) -> io::Result<usize> {
        let mut state = self.state.lock();
        let idle = state.is_idle();
        let bytes = state.add(|buffer| frame::encode(buffer, kind, number, body))?;
        drop(state);
        if idle {
            self.task.wake();
        }
        Ok(bytes)
    }

    /// Adds a frame whose message is already encoded. Only the connection's task may call this.
    /// That task is not woken, because it calls [`FrameWriter::poll_flush`] before it waits.
    pub(crate) fn put_encoded(&self, kind: Kind, number: u64, body: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        state.add(|buffer| frame::encode_raw(buffer, kind, number, body))
    }

    /// Adds a frame and returns its length. Writes it immediately if no other frame is waiting.
    ///
    /// # Errors
    /// Fails like [`FrameWriter::put`]. A failed write is not returned here: the connection's task
    /// is woken, and finds the error.
    pub(crate) fn send(&self, kind: Kind, number: u64, body: &impl Message) -> io::Result<usize> {
        let mut state = self.state.lock();
        let idle = state.is_idle();
        let bytes = state.add(|buffer| frame::encode(buffer, kind, number, body))?;

        // The socket stores only one waker. If the writer is not idle, the connection's task may
        // have registered its waker there, and a write from here would replace it. So only that
        // task may write then.
        let is_written = idle && {
            let mut no_waker = Context::from_waker(Waker::noop());
            matches!(state.poll_write(&mut no_waker), Poll::Ready(Ok(())))
        };
        drop(state);

        if idle && !is_written {
            self.task.wake();
        }
        Ok(bytes)
    }

    /// Writes all frames, and is ready when they have been written. Only the connection's task may
    /// call this.
    pub(crate) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.task.register(context.waker());
        let mut state = self.state.lock();
        if state.is_idle() {
            return Poll::Ready(Ok(()));
        }

        let drained = state.poll_write(context);
        let has_capacity = !state.is_over_limit();
        drop(state);
        if has_capacity {
            self.capacity.wake();
        }
        drained
    }

    /// Returns when a full socket last accepted bytes, which proves that the other side is reading.
    pub(crate) fn last_progress(&self) -> Instant {
        self.state.lock().last_progress
    }

    /// Returns whether the backlog is small enough for more frames. If not, `context` is woken when
    /// it is.
    pub(crate) fn poll_capacity(&self, context: &Context<'_>) -> bool {
        if !self.state.lock().is_over_limit() {
            return true;
        }
        self.capacity.register(context.waker());
        !self.state.lock().is_over_limit()
    }

    /// Releases the socket. Later frames are neither added nor written.
    pub(crate) fn close(&self) {
        self.state.lock().half = None;
        self.capacity.wake();
    }
}

impl WriterState {
    fn is_idle(&self) -> bool {
        self.buffer.is_empty() && self.flushed
    }

    fn is_over_limit(&self) -> bool {
        self.buffer.len() > MAX_BACKLOG_BYTES && self.half.is_some()
    }

    fn add(
        &mut self,
        encode: impl FnOnce(&mut BytesMut) -> Result<usize, Malformed>,
    ) -> io::Result<usize> {
        if self.half.is_none() {
            return Err(io::ErrorKind::NotConnected.into());
        }
        encode(&mut self.buffer).map_err(io::Error::other)
    }

    /// Writes the buffer to the socket, and flushes the socket.
    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(half) = &mut self.half else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };

        while !self.buffer.is_empty() {
            self.flushed = false;
            let write = Pin::new(&mut *half).poll_write(context, &self.buffer);
            let Poll::Ready(written) = write else {
                self.blocked = true;
                return Poll::Pending;
            };
            let written = written?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if self.blocked {
                self.last_progress = Instant::now();
            }
            self.buffer.advance(written);
        }

        if !self.flushed {
            ready!(Pin::new(&mut *half).poll_flush(context))?;
            self.flushed = true;
        }

        self.blocked = false;
        if self.buffer.capacity() > MAX_IDLE_BUFFER_BYTES {
            self.buffer = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}
