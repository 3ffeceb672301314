//! Reads the frames that arrive on a connection between two members. Only the connection's task
//! uses the reader. It also reports the progress of a long frame, which shows that the other member
//! is alive before the frame is complete.

use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, ReadHalf};
use tokio::time::Instant;

use super::frame::{self, Frame, Kind};
use crate::dial::PeerStream;

/// Buffer size for one read. The buffer for a longer frame grows as its bytes arrive, so that a
/// header that announces a huge length does not allocate that much.
const READ_BYTES: usize = 16 << 10;
/// The most memory that is reserved at once for a long frame.
const MAX_READ_BYTES: usize = 1 << 20;
/// The least free space in the buffer with which a read is started.
const MIN_READ_BYTES: usize = 1 << 10;

/// The part of a frame that has arrived.
#[derive(Clone, Copy, Debug)]
pub struct PartialFrame {
    /// The kind of the frame, or `None` until that part of the header has arrived.
    pub kind: Option<Kind>,
    pub bytes: usize,
    /// The time from the first of these bytes to the last.
    pub duration: Duration,
}

/// The reading half of one end of a connection.
pub(crate) struct FrameReader {
    half: ReadHalf<Box<dyn PeerStream>>,
    buffer: BytesMut,
    last_received: Instant,
    /// Whether bytes have arrived since [`Self::take_progress`] was called.
    has_read: bool,
    /// When the first bytes of the incomplete frame arrived.
    partial_since: Option<Instant>,
}

impl FrameReader {
    /// Creates a reader. `read` contains the bytes that have already arrived during the upgrade.
    pub(crate) fn new(half: ReadHalf<Box<dyn PeerStream>>, read: Bytes) -> Self {
        let buffer = BytesMut::from(read);
        let last_received = Instant::now();
        Self {
            half,
            buffer,
            last_received,
            has_read: false,
            partial_since: None,
        }
    }

    pub(crate) fn last_received(&self) -> Instant {
        self.last_received
    }

    /// Returns the incomplete frame, if a part of it has arrived since the previous call.
    pub(crate) fn take_progress(&mut self) -> Option<PartialFrame> {
        if !std::mem::take(&mut self.has_read) || self.buffer.is_empty() {
            return None;
        }
        let since = *self.partial_since.get_or_insert(self.last_received);
        Some(PartialFrame {
            kind: frame::first_kind(&self.buffer),
            bytes: self.buffer.len(),
            duration: self.last_received - since,
        })
    }

    /// Returns the next frame; none if the other side has closed the connection.
    pub(crate) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Frame>>> {
        loop {
            let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
            if let Some(frame) = frame::decode(&mut self.buffer).map_err(invalid)? {
                self.partial_since = None;
                return Poll::Ready(Ok(Some(frame)));
            }

            self.reserve();
            let read = ready!(pin!(self.half.read_buf(&mut self.buffer)).poll(context))?;
            self.last_received = Instant::now();
            self.has_read = true;
            if read == 0 {
                return Poll::Ready(if self.buffer.is_empty() {
                    Ok(None)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                });
            }
        }
    }

    /// Reserves memory for the next read. Decoded frames share the allocation that they were read
    /// into, so the rest of that allocation is used before a new one is made.
    fn reserve(&mut self) {
        let free_bytes = self.buffer.capacity() - self.buffer.len();
        let missing = frame::bytes_missing(&self.buffer).min(MAX_READ_BYTES);
        if free_bytes < missing.max(MIN_READ_BYTES) {
            self.buffer.reserve(missing.max(READ_BYTES));
        }
    }
}
