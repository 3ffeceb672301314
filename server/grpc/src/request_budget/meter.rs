//! Estimates the bytes that hyper holds for one client connection, for the budget for requests.
//!
//! The byte stream of the connection tells its [`Meter`] what hyper reads from the socket, and the
//! bodies of the requests tell it what hyper passes on. The difference is still in hyper's buffers.
//! When it has changed enough, it is reported to the ledger, which keeps the totals of all
//! connections.
//!
//! hyper reports neither its buffers nor the data that it discards, so the difference can be too
//! high. For HTTP/2 it is therefore limited to the flow-control windows of the bodies that may have
//! unread data. An error in the estimate then disappears when these bodies have ended.

use super::ledger::Buffered;

/// Maximum size of a message that needs no reservation: the payload of one frame of HTTP/2.
pub const MAX_SMALL_BYTES: usize = 16 << 10;

/// The ledger learns only of changes of at least this size. Smaller amounts are not counted, so
/// that most requests never lock the ledger.
const REPORT_BYTES: usize = 32 << 10;

/// Maximum size of a read from a connection with HTTP/1.1. With larger reads, hyper would keep a
/// buffer of up to 408 KiB.
pub(super) const MAX_HTTP1_READ_BYTES: usize = 16 << 10;
/// How much hyper reads ahead of a body of HTTP/1.1, with reads of that size.
const HTTP1_WINDOW_BYTES: usize = 4 * MAX_HTTP1_READ_BYTES;

/// The start of the preface of HTTP/2. No request of HTTP/1.1 starts like this.
const PREFACE_START: &[u8; FRAME_HEAD_BYTES] = b"PRI * HTT";
const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
/// Flags of frames.
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
/// The memory of an unread frame besides its data. Like h2, the meter counts it only for frames
/// whose data is smaller than this.
const FRAME_COST_BYTES: usize = 256;
/// A compressed header block up to this size cannot contain long headers, unless it has many of
/// them.
const MAX_SHORT_BLOCK_BYTES: usize = MAX_SMALL_BYTES / 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Protocol {
    #[default]
    Unknown,
    /// HTTP/1.1, or a WebSocket that was opened with it.
    Http1,
    Http2,
}

#[derive(Default)]
pub(super) struct Meter {
    stream_window: usize,
    protocol: Protocol,
    /// The head of the next frame, of which `head_len` bytes were read so far.
    head: [u8; FRAME_HEAD_BYTES],
    head_len: usize,
    /// The bytes of the current frame that were not read yet.
    remaining_payload: usize,
    /// The size of the header block that is being received.
    header_block_bytes: usize,
    /// Whether any header block on this connection has exceeded [`MAX_SHORT_BLOCK_BYTES`].
    has_long_header_block: bool,
    /// Data that was read from the socket, and not yet from its body.
    unread_bytes: usize,
    /// The number of unread frames that also count with `FRAME_COST_BYTES`.
    unread_small_frames: usize,
    /// The highest value of `unread_bytes` with HTTP/1.1. It matters because the libraries never
    /// shrink their buffers.
    peak_bytes: usize,
    /// The number of bodies that may have unread data.
    unread_bodies: usize,
    /// The number of those bodies whose large message waits until the budget grants its memory.
    waiting_bodies: usize,
    /// The windows of the waiting bodies, which the ledger counts separately.
    waiting_bytes: usize,
    /// The total of the connection's charges: long headers, and small incomplete messages.
    charged_bytes: usize,
    has_new_request: bool,
    /// The numbers that the ledger has last learned.
    reported: Buffered,
}

impl Meter {
    pub(super) fn new(stream_window: usize) -> Self {
        Self {
            stream_window,
            ..Self::default()
        }
    }

    /// Counts bytes that were read from the socket.
    pub(super) fn read(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.protocol == Protocol::Http1 {
                self.unread_bytes += bytes.len();
                self.peak_bytes = self.peak_bytes.max(self.unread_bytes);
                return;
            }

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
                    self.head_len = 0;
                    self.begin_frame(self.head);
                }
            }
        }
    }

    /// Counts a frame by its head. The first nine bytes of a connection show its protocol instead.
    fn begin_frame(&mut self, head: [u8; FRAME_HEAD_BYTES]) {
        if self.protocol == Protocol::Unknown {
            if head == *PREFACE_START {
                self.protocol = Protocol::Http2;
                self.remaining_payload = PREFACE_BYTES - FRAME_HEAD_BYTES;
            } else {
                self.protocol = Protocol::Http1;
            }
            return;
        }

        let [high, middle, low, kind, flags, ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.remaining_payload = length;

        match kind {
            DATA => {
                self.unread_bytes += length;
                // A padded frame counts as small, because its head does not show how much of it is
                // data.
                if is_small_frame(length) || flags & PADDED != 0 {
                    self.unread_small_frames += 1;
                }
            }
            HEADERS | CONTINUATION => {
                self.header_block_bytes += length;
                self.has_long_header_block |= self.header_block_bytes > MAX_SHORT_BLOCK_BYTES;
                if flags & END_HEADERS != 0 {
                    self.header_block_bytes = 0;
                }
            }
            _ => {}
        }
    }

    /// Counts a new request, whose body may have unread data. Returns whether the headers of the
    /// request can be long.
    pub(super) fn begin_request(&mut self) -> bool {
        self.has_new_request = true;
        self.unread_bodies += 1;
        self.consume_all();
        self.has_long_header_block
    }

    /// Returns whether a request has begun since the last call.
    pub(super) fn take_new_request(&mut self) -> bool {
        std::mem::take(&mut self.has_new_request)
    }

    /// Counts a frame that was read from a body.
    pub(super) fn consume(&mut self, bytes: usize) {
        self.consume_all();
        self.unread_bytes = self.unread_bytes.saturating_sub(bytes);
        if is_small_frame(bytes) {
            self.unread_small_frames = self.unread_small_frames.saturating_sub(1);
        }
    }

    /// Records that a connection with HTTP/1.1 has passed a request or data on. hyper then passes
    /// on all that it has read, so nothing is unread afterwards. Has no effect with HTTP/2.
    pub(super) fn consume_all(&mut self) {
        if self.protocol == Protocol::Http1 {
            self.unread_bytes = 0;
        }
    }

    /// Removes data that hyper has discarded from the estimate. The caller must make sure that
    /// [`Self::begin_request`] was called for all requests that were read from the socket.
    pub(super) fn forget_discarded(&mut self) {
        if self.protocol == Protocol::Http2 {
            let windows = self.unread_bodies * self.stream_window;
            self.unread_bytes = self.unread_bytes.min(windows);
            self.unread_small_frames = self.unread_small_frames.min(self.unread_bytes);
        }
    }

    pub(super) fn add_unread_body(&mut self) {
        self.unread_bodies += 1;
    }

    pub(super) fn remove_unread_body(&mut self) {
        self.unread_bodies -= 1;
    }

    /// Returns how much of a message of `bytes` can arrive while its body is not read.
    pub(super) fn window(&self, bytes: usize) -> usize {
        match self.protocol {
            Protocol::Http1 => bytes.min(HTTP1_WINDOW_BYTES),
            Protocol::Http2 | Protocol::Unknown => bytes.min(self.stream_window),
        }
    }

    /// Records that a body is not read because its message waits for memory. The ledger counts its
    /// `window` separately, so that much is left out of this estimate.
    pub(super) fn begin_waiting(&mut self, window: usize) {
        self.waiting_bodies += 1;
        self.waiting_bytes += window;
    }

    pub(super) fn end_waiting(&mut self, window: usize) {
        self.waiting_bodies -= 1;
        self.waiting_bytes -= window;
    }

    /// Changes the size of a charge. Returns whether the charges of the connection have reached the
    /// size from which the ledger knows them, and may refuse them.
    pub(super) fn replace_charge(&mut self, old_bytes: usize, new_bytes: usize) -> bool {
        self.charged_bytes = self.charged_bytes - old_bytes + new_bytes;
        self.charged_bytes >= REPORT_BYTES
    }

    pub(super) fn is_http1(&self) -> bool {
        self.protocol == Protocol::Http1
    }

    /// Returns whether the ledger counts buffered bytes for the connection.
    pub(super) fn is_reported(&self) -> bool {
        self.reported.total > 0
    }

    /// Returns the buffered bytes if they have changed so much that the ledger must learn them.
    #[inline]
    pub(super) fn take_report(&mut self) -> Option<Buffered> {
        let total = self.library_bytes() + self.charged_bytes;
        let report = if total < REPORT_BYTES {
            if !self.is_reported() {
                return None;
            }
            Buffered::default()
        } else {
            let charged = self.charged_bytes;
            if total.abs_diff(self.reported.total) < REPORT_BYTES
                && charged.abs_diff(self.reported.charged) < REPORT_BYTES
            {
                return None;
            }
            Buffered { total, charged }
        };

        self.reported = report;
        Some(report)
    }

    /// Returns the estimate of the bytes in the buffers of hyper and the libraries around it.
    #[inline]
    fn library_bytes(&self) -> usize {
        if self.protocol == Protocol::Http1 {
            // The normal read-ahead of hyper is not counted.
            return self.peak_bytes.saturating_sub(HTTP1_WINDOW_BYTES);
        }
        if self.unread_bodies == 0 {
            return self.header_block_bytes;
        }

        // The estimate has an unfinished header block, the unread data of the bodies that do not
        // wait, limited to their windows, and the overhead of small frames.
        let windows = self.unread_bodies.saturating_sub(self.waiting_bodies) * self.stream_window;
        let unread = self.unread_bytes.saturating_sub(self.waiting_bytes);
        self.header_block_bytes + unread.min(windows) + self.unread_small_frames * FRAME_COST_BYTES
    }
}

fn is_small_frame(bytes: usize) -> bool {
    (1..FRAME_COST_BYTES).contains(&bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: usize = 256 << 10;
    const FRAME: usize = 16 << 10;

    fn frames(kind: u8, flags: u8, length: usize, count: usize) -> Vec<u8> {
        let [_, high, middle, low] = u32::try_from(length).unwrap().to_be_bytes();
        let head = [high, middle, low, kind, flags, 0, 0, 0, 1];
        [&head[..], &vec![7; length]].concat().repeat(count)
    }

    fn http2() -> Meter {
        let mut meter = Meter::new(WINDOW);
        meter.read(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        meter
    }

    #[test]
    fn unread_data_counts_until_it_is_read_however_it_arrives() {
        for size in [1, 10, 100_000] {
            let mut meter = http2();
            meter.begin_request();
            let bytes = [frames(DATA, 0, FRAME, 4), frames(DATA, 0, 1, 100)].concat();
            bytes.chunks(size).for_each(|chunk| meter.read(chunk));
            assert_eq!(meter.library_bytes(), 4 * FRAME + 100 * 257);
            (0..4).for_each(|_| meter.consume(FRAME));
            (0..100).for_each(|_| meter.consume(1));
            assert_eq!(meter.library_bytes(), 0);
        }
    }

    #[test]
    fn discarded_data_counts_no_more_than_the_windows_of_unread_bodies() {
        let mut meter = http2();
        meter.begin_request();
        meter.read(&frames(DATA, 0, FRAME, 100));
        assert_eq!(meter.library_bytes(), WINDOW);
        meter.begin_waiting(WINDOW);
        assert_eq!(meter.library_bytes(), 0);
        meter.end_waiting(WINDOW);
        meter.remove_unread_body();
        meter.forget_discarded();
        meter.begin_request();
        assert_eq!(meter.library_bytes(), 0);
    }

    #[test]
    fn incomplete_headers_count() {
        let mut meter = http2();
        assert!(!meter.begin_request());
        meter.read(
            &[
                frames(HEADERS, 0, FRAME, 1),
                frames(CONTINUATION, 0, FRAME, 9),
            ]
            .concat(),
        );
        assert_eq!(meter.take_report().unwrap().total, 10 * FRAME);
        meter.read(&frames(CONTINUATION, END_HEADERS, 1, 1));
        assert_eq!(meter.take_report(), Some(Buffered::default()));
        assert!(meter.begin_request());
    }

    #[test]
    fn http1_counts_the_most_that_it_has_held() {
        let mut meter = Meter::new(WINDOW);
        for _ in 0..100 {
            meter.read(&[b'x'; FRAME]);
            meter.consume(FRAME);
        }
        assert_eq!(meter.take_report(), None);
        meter.read(&vec![b'x'; WINDOW]);
        meter.begin_request();
        assert_eq!(meter.library_bytes(), WINDOW - HTTP1_WINDOW_BYTES);
    }
}
