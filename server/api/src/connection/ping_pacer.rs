//! Delays the acknowledgements of the pings with which grpc-go measures a connection.
//!
//! A grpc-go client sends a ping whenever it receives data and has no ping outstanding. So each
//! watch event would cost both sides another wake-up, read and write. As long as the
//! acknowledgement is delayed, the client sends no further ping. The client uses the measurement to
//! enlarge its flow-control window, which only matters if the data can fill that window.
//!
//! [`PingPacer`] wraps the byte stream of each client connection, directly below hyper, and
//! recognizes the acknowledgements among the bytes that hyper writes.
//!
//! Guarantees: an acknowledgement waits for at most [`INTERVAL`], and not at all if [`BULK_BYTES`]
//! were sent since the previous one. All other frames pass unchanged, including those for keepalive
//! pings.

use std::io::{ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// Minimum time between two acknowledgements on a connection with little data.
const INTERVAL: Duration = Duration::from_millis(50);
/// After this many sent bytes, an acknowledgement is not delayed. It is half of the client's
/// initial window; the client enlarges its window if two thirds of it arrive within one
/// measurement.
const BULK_BYTES: usize = 32 << 10;
/// The frame that acknowledges a measuring ping (`bdpPing` in grpc-go's
/// `internal/transport/bdp_estimator.go`).
const ACK: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];

const FRAME_HEAD_BYTES: usize = 9;
/// Types of frames.
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
/// The flag of the last frame of a header block.
const END_HEADERS: u8 = 4;

/// Follows the frames of HTTP/2 in the written bytes, to find the places at which an
/// acknowledgement may be inserted.
#[derive(Default)]
struct FramePosition {
    /// The head of the next frame, of which `head_len` bytes were written so far.
    head: [u8; FRAME_HEAD_BYTES],
    head_len: usize,
    remaining_payload: usize,
    /// Whether a header block is unfinished. No other frame may interrupt such a block.
    is_in_header_block: bool,
    /// Whether the stream is HTTP/1.1, whose first bytes are no known frame.
    is_other_protocol: bool,
}

impl FramePosition {
    fn is_between_frames(&self) -> bool {
        self.head_len == 0
            && self.remaining_payload == 0
            && !self.is_in_header_block
            && !self.is_other_protocol
    }

    /// Moves the position past `bytes`, which can begin and end anywhere in a frame.
    fn advance(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() && !self.is_other_protocol {
            // The three cases are: inside a payload, at a head that is complete in `bytes`, and at
            // a head that is spread over several writes.
            if self.remaining_payload > 0 {
                let count = self.remaining_payload.min(bytes.len());
                self.remaining_payload -= count;
                bytes = &bytes[count..];
            } else if let (0, Some((head, rest))) = (self.head_len, bytes.split_first_chunk()) {
                self.begin_frame(*head);
                bytes = rest;
            } else {
                self.head[self.head_len] = bytes[0];
                self.head_len += 1;
                bytes = &bytes[1..];
                if self.head_len == FRAME_HEAD_BYTES {
                    self.begin_frame(self.head);
                }
            }
        }
    }

    fn begin_frame(&mut self, head: [u8; FRAME_HEAD_BYTES]) {
        let [high, middle, low, kind, flags, ..] = head;
        self.head_len = 0;
        self.remaining_payload = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.is_in_header_block =
            matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
        // `CONTINUATION` is the highest type of frame that HTTP/2 defines.
        self.is_other_protocol = kind > CONTINUATION;
    }
}

/// The byte stream of a connection, with delayed acknowledgements. The task of the connection must
/// flush the stream whenever the task is woken, as h2 does: the flush sends an acknowledgement that
/// is due.
pub(crate) struct PingPacer<S> {
    stream: S,
    position: FramePosition,
    /// The time until which the next acknowledgement waits.
    next_ack: Instant,
    /// The number of bytes that were sent since the previous acknowledgement.
    sent_bytes: usize,
    /// The timer of an acknowledgement that is being delayed.
    delay: Option<Pin<Box<Sleep>>>,
    /// The part of a released acknowledgement that must be written next.
    unwritten: &'static [u8],
}

impl<S: AsyncWrite + Unpin> PingPacer<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            position: FramePosition::default(),
            next_ack: Instant::now(),
            sent_bytes: 0,
            delay: None,
            unwritten: &[],
        }
    }

    /// Ends the delay. The acknowledgement is written before any further bytes.
    fn release_ack(&mut self) {
        self.next_ack = Instant::now() + INTERVAL;
        self.sent_bytes = 0;
        self.delay = None;
        self.unwritten = ACK;
    }

    fn poll_write_ack(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, self.unwritten))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => self.unwritten = &self.unwritten[count..],
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PingPacer<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    /// Only an acknowledgement at the start of a write is delayed, which is where h2 puts it. An
    /// acknowledgement that follows other frames passes unchanged.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        ready!(self.poll_write_ack(context))?;

        if self.delay.is_none()
            && self.position.is_between_frames()
            && slices.first().is_some_and(|first| first.starts_with(ACK))
        {
            if self.sent_bytes < BULK_BYTES && Instant::now() < self.next_ack {
                self.delay = Some(Box::pin(sleep_until(self.next_ack)));
            } else {
                self.release_ack();
            }
            // The caller is told that the acknowledgement was written. This stream sends it with a
            // later write or flush.
            return Poll::Ready(Ok(ACK.len()));
        }

        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
        self.sent_bytes = self.sent_bytes.saturating_add(written);
        let mut remaining = written;
        for slice in slices {
            let count = remaining.min(slice.len());
            self.position.advance(&slice[..count]);
            remaining -= count;
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let pacer = self.get_mut();
        if let Some(delay) = &mut pacer.delay
            && pacer.position.is_between_frames()
            && (pacer.sent_bytes >= BULK_BYTES || delay.as_mut().poll(context).is_ready())
        {
            pacer.release_ack();
        }

        ready!(pacer.poll_write_ack(context))?;
        Pin::new(&mut pacer.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PingPacer<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::time::sleep;

    use super::*;

    const DATA: u8 = 0;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Writes and flushes `bytes`, and returns what has passed.
    async fn send(pacer: &mut PingPacer<Vec<u8>>, bytes: &[u8]) -> Vec<u8> {
        pacer.write_all(bytes).await.unwrap();
        pacer.flush().await.unwrap();
        std::mem::take(&mut pacer.stream)
    }

    async fn after_first_ack() -> PingPacer<Vec<u8>> {
        let mut pacer = PingPacer::new(Vec::new());
        assert_eq!(send(&mut pacer, ACK).await, ACK);
        pacer
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_ack_waits_for_the_interval_or_for_much_data() {
        let mut pacer = after_first_ack().await;
        let (small, large) = (frame(DATA, 0, b"event"), frame(DATA, 0, &[7; BULK_BYTES]));
        assert_eq!(send(&mut pacer, &[ACK, &small].concat()).await, small);
        sleep(INTERVAL).await;
        assert_eq!(send(&mut pacer, b"").await, ACK);
        assert_eq!(send(&mut pacer, ACK).await, b"");
        assert_eq!(send(&mut pacer, &large).await, [&large, ACK].concat());
        assert_eq!(send(&mut pacer, &large).await, large);
        assert_eq!(send(&mut pacer, ACK).await, ACK);
    }

    #[tokio::test(start_paused = true)]
    async fn an_ack_interrupts_no_frame_and_no_header_block() {
        let block = [
            frame(HEADERS, 0, b"a"),
            frame(CONTINUATION, END_HEADERS, b"bc"),
        ]
        .concat();
        for split in 1..block.len() {
            let mut pacer = after_first_ack().await;
            assert_eq!(send(&mut pacer, ACK).await, b"");
            sleep(INTERVAL).await;
            let (start, end) = block.split_at(split);
            assert_eq!(send(&mut pacer, start).await, start);
            assert_eq!(send(&mut pacer, end).await, [end, ACK].concat());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn other_pings_and_data_that_looks_like_an_ack_pass() {
        let keepalive = [&ACK[..FRAME_HEAD_BYTES], &[0; 8]].concat();
        let data_head = &frame(DATA, 0, ACK)[..FRAME_HEAD_BYTES];
        let mut pacer = after_first_ack().await;
        for bytes in [&keepalive, data_head, ACK, b"HTTP/1.1 200 OK\r\n\r\n", ACK] {
            assert_eq!(send(&mut pacer, bytes).await, bytes);
        }
    }
}
