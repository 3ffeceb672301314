//! Encodes and decodes the frames in which members exchange their frequent messages. The reader and
//! the writer of a connection use these functions.
//!
//! A frame consists of the length of its body (u32, little endian), its kind (u8), a number (u64,
//! little endian), and the body, which is a message of `peer.proto`. A response has the number of
//! its request. All requests of an append session, with which a leader streams entries to a
//! follower, have the same number, and get their responses in order.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use crate::{MAX_MESSAGE_BYTES, Malformed};

/// The size of the length, the kind and the number, which precede the body.
pub(crate) const HEADER_BYTES: usize = 4 + 1 + 8;
/// A frame with a longer body is invalid.
const MAX_BODY_BYTES: usize = MAX_MESSAGE_BYTES;
/// The maximum number of requests of an append session that have no response yet. The sender and
/// the receiver both rely on it.
pub(super) const MAX_IN_FLIGHT: usize = 64;

/// The kind of a frame, which determines the message in its body. The numbers are part of the
/// protocol and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// `AppendRequest` of an append session.
    Append = 1,
    /// `AppendRequest` without entries.
    Heartbeat = 2,
    /// `ProposeRequest`.
    Propose = 3,
    /// `ReadIndexRequest`.
    ReadIndex = 4,
    /// `LeaseRenewRequest`.
    LeaseRenew = 5,
    /// `LeaseRemainingRequest`.
    LeaseRemaining = 6,
    /// Checks whether the member responds. The receiver ignores the body.
    Ping = 7,
    /// The response message of the request; empty for a ping.
    Response = 8,
    /// A `Refusal`, which replaces the response to a request.
    Error = 9,
}

impl Kind {
    fn from_number(number: u8) -> Option<Self> {
        use Kind::*;
        let kinds = [
            Append,
            Heartbeat,
            Propose,
            ReadIndex,
            LeaseRenew,
            LeaseRemaining,
            Ping,
            Response,
            Error,
        ];
        kinds.into_iter().find(|kind| *kind as u8 == number)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) number: u64,
    pub(crate) body: Bytes,
}

impl Frame {
    /// Returns the size of the encoded frame.
    pub(crate) fn bytes(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }
}

/// Appends a frame to `buffer` and returns its length.
///
/// # Errors
/// Fails if the body is too long. Nothing is appended then.
pub(crate) fn encode(
    buffer: &mut BytesMut,
    kind: Kind,
    number: u64,
    body: &impl Message,
) -> Result<usize, Malformed> {
    let bytes = put_header(buffer, kind, number, body.encoded_len())?;
    body.encode_raw(buffer);
    Ok(bytes)
}

/// Does the same as [`encode`], for a message that is already encoded.
pub(crate) fn encode_raw(
    buffer: &mut BytesMut,
    kind: Kind,
    number: u64,
    body: &[u8],
) -> Result<usize, Malformed> {
    let bytes = put_header(buffer, kind, number, body.len())?;
    buffer.extend_from_slice(body);
    Ok(bytes)
}

fn put_header(
    buffer: &mut BytesMut,
    kind: Kind,
    number: u64,
    length: usize,
) -> Result<usize, Malformed> {
    if length > MAX_BODY_BYTES {
        return Err(Malformed(format!("a message of {length} bytes")));
    }

    buffer.reserve(HEADER_BYTES + length);
    buffer.put_u32_le(length as u32);
    buffer.put_u8(kind as u8);
    buffer.put_u64_le(number);
    Ok(HEADER_BYTES + length)
}

/// Removes the first frame from `buffer`; returns none if it is incomplete.
///
/// # Errors
/// Fails if the buffer does not start with a valid frame.
pub(crate) fn decode(buffer: &mut BytesMut) -> Result<Option<Frame>, Malformed> {
    let Some(header) = buffer.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };

    let mut header = &header[..];
    let length = header.get_u32_le();
    let kind = header.get_u8();
    let number = header.get_u64_le();
    let length = length as usize;
    if length > MAX_BODY_BYTES {
        return Err(Malformed(format!("a frame of {length} bytes")));
    }
    let kind =
        Kind::from_number(kind).ok_or_else(|| Malformed(format!("a frame of kind {kind}")))?;

    if buffer.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    buffer.advance(HEADER_BYTES);
    let body = buffer.split_to(length).freeze();
    Ok(Some(Frame { kind, number, body }))
}

/// Returns the kind of the first frame in `buffer`, if the byte for the kind has arrived.
pub(crate) fn first_kind(buffer: &BytesMut) -> Option<Kind> {
    Kind::from_number(*buffer.get(size_of::<u32>())?)
}

/// Returns how many bytes are missing to complete the first frame in `buffer`. If its length has
/// not arrived yet, only the header is counted.
pub(crate) fn bytes_missing(buffer: &BytesMut) -> usize {
    let length = match buffer.first_chunk::<4>() {
        Some(length) => HEADER_BYTES + u32::from_le_bytes(*length) as usize,
        None => HEADER_BYTES,
    };
    length.saturating_sub(buffer.len())
}

#[cfg(test)]
mod tests {
    use metastore_proto::peerpb::{LeaseRenewRequest, ProposeRequest};

    use super::*;

    /// The largest command.
    const MAX_COMMAND_BYTES: usize = 64 << 20;

    fn encode_proposal(buffer: &mut BytesMut, bytes: usize) -> Result<usize, Malformed> {
        let entry = Bytes::from(vec![7; bytes]);
        encode(buffer, Kind::Propose, 1, &ProposeRequest { entry, term: 7 })
    }

    #[test]
    fn decodes_frames_from_any_chunks() {
        let mut bytes = BytesMut::new();
        encode_proposal(&mut bytes, 300).expect("short");
        encode(&mut bytes, Kind::Ping, u64::MAX, &()).expect("short");
        let renewal = LeaseRenewRequest { id: -3 };
        encode(&mut bytes, Kind::LeaseRenew, 2, &renewal).expect("short");
        for split in 0..bytes.len() {
            let mut buffer = BytesMut::from(&bytes[..split]);
            let mut frames = Vec::new();
            while let Some(frame) = decode(&mut buffer).expect("well formed") {
                frames.push(frame);
            }
            assert!(frames.len() < 3, "{split}");
            assert!(bytes_missing(&buffer) > 0);
            buffer.extend_from_slice(&bytes[split..]);
            while let Some(frame) = decode(&mut buffer).expect("well formed") {
                frames.push(frame);
            }
            let actual: Vec<_> = frames.iter().map(|f| (f.kind, f.number)).collect();
            let expected = [
                (Kind::Propose, 1),
                (Kind::Ping, u64::MAX),
                (Kind::LeaseRenew, 2),
            ];
            assert_eq!(actual, expected);
            assert_eq!(frames.iter().map(Frame::bytes).sum::<usize>(), bytes.len());
            let renewal = LeaseRenewRequest::decode(frames[2].body.clone());
            assert_eq!(renewal.expect("a message").id, -3);
        }
    }

    #[test]
    fn the_largest_command_fits_into_a_frame() {
        let mut buffer = BytesMut::new();
        encode_proposal(&mut buffer, MAX_COMMAND_BYTES + (1 << 20)).expect("fits");
        buffer.clear();
        encode_proposal(&mut buffer, MAX_MESSAGE_BYTES).expect_err("too long");
        assert!(buffer.is_empty());
    }

    #[test]
    fn rejects_invalid_headers() {
        let ping = Kind::Ping as u8;
        for (length, kind, is_valid) in [
            (MAX_BODY_BYTES as u32, ping, true),
            (MAX_BODY_BYTES as u32 + 1, ping, false),
            (u32::MAX, ping, false),
            (5, 99, false),
        ] {
            let mut header = BytesMut::new();
            header.put_u32_le(length);
            header.put_u8(kind);
            header.put_u64_le(1);
            assert_eq!(decode(&mut header).is_ok(), is_valid, "{length}, {kind}");
        }
    }
}
