//! A wrapper for a client's connection that replaces an invalid `:authority` of HTTP/2 requests,
//! before the HTTP/2 library parses them.
//!
//! Some gRPC clients send a value that is no authority: several endpoints with commas between them,
//! the path of a socket, or a name with a `#`. etcd ignores the value, but the HTTP/2 library would
//! reset such a request.
//!
//! Guarantees: the new value has the length of the old one, so that the tables with which client
//! and server compress headers keep the same sizes. If the first request of a connection has a
//! valid value, as it nearly always does, the filter passes everything after it unchecked.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod huffman;

use std::io::{IoSlice, Result};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// The first bytes of every HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// How much is read at once.
const READ_BYTES: usize = 4 << 10;
/// The size of a frame's header: its length, type, flags and stream.
const FRAME_HEAD_BYTES: usize = 9;
/// Maximum length of a frame's payload. The HTTP/2 library rejects longer ones.
const MAX_PAYLOAD_BYTES: usize = 16 << 10;
/// The type of the frame that starts a request.
const HEADERS: u8 = 1;
/// The flag of such a frame whose payload starts with one byte for the length of its padding.
const PADDED: u8 = 8;
/// The flag of such a frame that has five bytes of priority before its headers.
const PRIORITY: u8 = 0x20;
/// The number of `:authority` in the static header table.
const AUTHORITY: usize = 1;

pub struct AuthorityFilter<S> {
    stream: S,
    /// The state of the filter, or `None` if nothing has to be replaced any more.
    frames: Option<Box<FrameChecker>>,
}

#[derive(Default)]
struct FrameChecker {
    /// Received data that is not checked yet.
    received: BytesMut,
    /// Checked data, which the server can read.
    checked: BytesMut,
    has_preface: bool,
    /// The remaining bytes of the current frame, if that frame needs no check.
    skipped: usize,
    has_replaced: bool,
    is_finished: bool,
}

impl<S> AuthorityFilter<S> {
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            frames: Some(Box::default()),
        }
    }
}

impl FrameChecker {
    /// Moves as much received data as possible to the checked data. A HEADERS frame, which starts a
    /// request, is held back until it has arrived completely.
    fn check(&mut self) {
        while !self.is_finished && !self.received.is_empty() {
            if self.skipped > 0 {
                let count = self.skipped.min(self.received.len());
                self.skipped -= count;
                self.pass(count);
            } else if !self.has_preface {
                let length = PREFACE.len().min(self.received.len());
                if self.received[..length] != PREFACE[..length] {
                    // The client uses HTTP/1.1.
                    return self.finish();
                }
                if length < PREFACE.len() {
                    return;
                }
                self.has_preface = true;
                self.pass(length);
            } else {
                let Some(header) = self.received.first_chunk::<FRAME_HEAD_BYTES>() else {
                    return;
                };
                let payload = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
                let length = FRAME_HEAD_BYTES + payload;
                if header[3] != HEADERS {
                    self.skipped = length;
                } else if payload > MAX_PAYLOAD_BYTES {
                    return self.finish();
                } else if self.received.len() < length {
                    return;
                } else {
                    self.check_request(length);
                }
            }
        }
    }

    /// Checks the complete HEADERS frame of `length` bytes with which the received data starts.
    fn check_request(&mut self, length: usize) {
        if let Some(frame) = replace_authority(&self.received[..length]) {
            self.checked.extend_from_slice(&frame);
            self.received.advance(length);
            self.has_replaced = true;
            return;
        }

        self.pass(length);
        // After a replaced value the filter stays active, because the client may send the same
        // value again.
        if !self.has_replaced {
            self.finish();
        }
    }

    fn pass(&mut self, count: usize) {
        let passed = self.received.split_to(count);
        self.checked.unsplit(passed);
    }

    fn finish(&mut self) {
        self.is_finished = true;
        self.pass(self.received.len());
    }
}

/// Returns the frame with a valid `:authority`; `None` if the frame needs no change.
fn replace_authority(frame: &[u8]) -> Option<Vec<u8>> {
    let (header, payload) = frame.split_at(FRAME_HEAD_BYTES);
    let padding = if header[4] & PADDED != 0 { 1 } else { 0 };
    let priority = if header[4] & PRIORITY != 0 { 5 } else { 0 };
    let start = padding + priority;

    let literal = find_authority(payload.get(start..)?)?;
    let literal = start + literal.start..start + literal.end;
    let value = read_string(&payload[literal.clone()])?.0;
    if Authority::try_from(&value[..]).is_ok() {
        return None;
    }

    let valid = value.iter().map(|byte| {
        if byte.is_ascii_alphanumeric() {
            *byte
        } else {
            b'-'
        }
    });

    let mut new = Vec::with_capacity(frame.len() + value.len());
    new.extend_from_slice(header);
    new.extend_from_slice(&payload[..literal.start]);
    write_length(value.len(), &mut new);
    new.extend(valid);
    new.extend_from_slice(&payload[literal.end..]);
    // The new value is not compressed, so the frame's length may have changed.
    let length = u32::try_from(new.len() - FRAME_HEAD_BYTES).ok()?;
    new[..3].copy_from_slice(&length.to_be_bytes()[1..]);
    Some(new)
}

/// Returns the position of the encoded value of `:authority` in compressed headers (RFC 7541);
/// `None` if they only refer to a value in the header table.
fn find_authority(headers: &[u8]) -> Option<Range<usize>> {
    let mut position = 0;
    while let Some(first) = headers.get(position) {
        // The first bits select the representation: a reference to the table, a literal that is
        // added to the table, a change of the table's size, or another literal.
        let (prefix_bits, has_value) = match first {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let (name, length) = read_integer(&headers[position..], prefix_bits)?;
        position += length;
        if !has_value {
            continue;
        }

        // The number 0 means that the name follows as a string.
        let mut is_authority = name == AUTHORITY;
        if name == 0 {
            let (name, length) = read_string(&headers[position..])?;
            is_authority = name == b":authority";
            position += length;
        }

        let (_, length) = read_string(&headers[position..])?;
        if is_authority {
            return Some(position..position + length);
        }
        position += length;
    }
    None
}

/// Returns an integer that starts in the last bits of the first byte, and its encoded length.
fn read_integer(bytes: &[u8], prefix_bits: u32) -> Option<(usize, usize)> {
    let limit = (1 << prefix_bits) - 1;
    let mut value = usize::from(*bytes.first()?) & limit;
    if value < limit {
        return Some((value, 1));
    }
    // Four bytes are enough for the maximum length of a frame.
    for (index, byte) in bytes.iter().enumerate().skip(1).take(4) {
        value += usize::from(byte & 0x7f) << (7 * (index - 1));
        if byte & 0x80 == 0 {
            return Some((value, index + 1));
        }
    }
    None
}

/// Returns a string, and its encoded length.
fn read_string(bytes: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (length, start) = read_integer(bytes, 7)?;
    let end = start + length;
    let text = bytes.get(start..end)?;
    let is_compressed = bytes[0] & 0x80 != 0;
    let text = if is_compressed {
        huffman::decode(text)?
    } else {
        text.to_vec()
    };
    Some((text, end))
}

/// Writes the length of an uncompressed string.
fn write_length(length: usize, bytes: &mut Vec<u8>) {
    const LIMIT: usize = 0x7f;
    if length < LIMIT {
        return bytes.push(length as u8);
    }
    bytes.push(LIMIT as u8);
    let mut rest = length - LIMIT;
    while rest > 0x7f {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityFilter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let Self { stream, frames } = self.get_mut();
        while let Some(state) = frames {
            if !state.checked.is_empty() {
                let count = state.checked.len().min(buffer.remaining());
                buffer.put_slice(&state.checked[..count]);
                state.checked.advance(count);
                return Poll::Ready(Ok(()));
            }
            if state.is_finished {
                *frames = None;
                continue;
            }
            state.received.reserve(READ_BYTES);
            match ready!(poll_read_buf(
                Pin::new(stream),
                context,
                &mut state.received
            ))? {
                0 => state.finish(),
                _ => state.check(),
            }
        }

        Pin::new(stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityFilter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
        let header = [length[1], length[2], length[3], kind, flags, 0, 0, 0, 1];
        [&header[..], payload].concat()
    }

    /// Returns the first frame of a request: `:method: POST`, the encoded authority, and
    /// `te: trailers`.
    fn request(authority: &[u8]) -> Vec<u8> {
        let te = [&[0x40, 2][..], b"te", &[8], b"trailers"].concat();
        frame(HEADERS, 4, &[&[0x83][..], authority, &te].concat())
    }

    fn authority(value: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0x41];
        write_length(value.len(), &mut bytes);
        [&bytes, value].concat()
    }

    /// Returns what the server reads if it receives `bytes` in chunks of `size`.
    async fn read(bytes: &[u8], size: usize) -> Vec<u8> {
        let bytes = bytes.to_vec();
        let mut stream = AuthorityFilter::new(ChunkedStream { bytes, size });
        let mut read = Vec::new();
        stream.read_to_end(&mut read).await.expect("the end");
        read
    }

    /// A stream that returns a few bytes at a time.
    struct ChunkedStream {
        bytes: Vec<u8>,
        size: usize,
    }

    impl AsyncRead for ChunkedStream {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<Result<()>> {
            let count = self.size.min(self.bytes.len()).min(buffer.remaining());
            buffer.put_slice(&self.bytes[..count]);
            self.bytes.drain(..count);
            Poll::Ready(Ok(()))
        }
    }

    fn connection(requests: &[Vec<u8>]) -> Vec<u8> {
        let (settings, data) = (frame(4, 0, &[0; 12]), frame(0, 1, &[7; 100]));
        let requests = requests
            .iter()
            .flat_map(|request| [request.clone(), data.clone()]);
        [PREFACE.to_vec(), settings]
            .into_iter()
            .chain(requests)
            .collect::<Vec<_>>()
            .concat()
    }

    #[tokio::test]
    async fn replaces_invalid_authorities() {
        let long = format!("[{}]", "a:1,".repeat(60));
        for value in ["a:1,b:2", "#initially=[a:1]", "/tmp/etcd.sock:0", &long] {
            let valid: String = value
                .chars()
                .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
                .collect();
            let input = connection(&[request(&authority(value.as_bytes())), request(b"\xbe")]);
            let expected = connection(&[request(&authority(valid.as_bytes())), request(b"\xbe")]);
            for size in [1, 7, 1000] {
                assert_eq!(read(&input, size).await, expected, "{value}");
            }
        }
    }

    #[tokio::test]
    async fn replaces_compressed_values_and_literal_names() {
        // The compressed value is "a:1:2".
        let compressed = [0x41, 0x84, 0x1d, 0xc0, 0xdc, 0x17];
        let with_name = |value| [&[0, 10][..], b":authority", &[5], value].concat();
        let input = connection(&[request(&compressed), request(&with_name(b"a:1:2"))]);
        let valid = with_name(b"a-1-2");
        let expected = connection(&[request(&authority(b"a-1-2")), request(&valid)]);
        assert_eq!(read(&input, 1000).await, expected);
    }

    #[tokio::test]
    async fn does_not_change_other_bytes() {
        let valid = request(&authority(b"localhost:2379"));
        // After a valid request the filter is off.
        let second = request(&authority(b"a:1:2"));
        let without_authority = request(&[]);
        let truncated = [PREFACE, &valid[..20]].concat();
        for input in [
            connection(&[valid.clone(), second]),
            connection(&[without_authority]),
            truncated,
            b"GET /version HTTP/1.1\r\nHost: a,b\r\n\r\n".to_vec(),
            b"PRI".to_vec(),
            Vec::new(),
        ] {
            for size in [1, 1000] {
                assert_eq!(read(&input, size).await, input);
            }
        }
    }
}
