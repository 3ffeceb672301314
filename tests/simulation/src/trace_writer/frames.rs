//! Parses the frames that members exchange after an HTTP/1.1 upgrade (`server/peer/src/connection/frame.rs`).

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use metastore_proto::peerpb::Refusal;
use prost::Message as _;

use super::connection::Direction;
use super::message::{Message, MessageBody, Method};

const HEADER_BYTES: usize = 13;
const APPEND: u8 = 1;
const RESPONSE: u8 = 8;
const ERROR: u8 = 9;

#[derive(Default)]
pub(super) struct FrameParser {
    /// Whether the request for the upgrade has ended, and its response.
    is_upgraded: [bool; 2],
    /// The kinds of the requests that can still get a response, by their numbers. Both sides send requests.
    pending: [BTreeMap<u64, u8>; 2],
}

impl FrameParser {
    /// Removes the complete frames from `buffer`, and returns their messages. Pings are left out.
    pub(super) fn parse(&mut self, direction: Direction, buffer: &mut BytesMut) -> Vec<Message> {
        let is_upgraded = &mut self.is_upgraded[direction as usize];
        if !*is_upgraded {
            let Some(end) = buffer.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
                return Vec::new();
            };
            buffer.advance(end + 4);
            *is_upgraded = true;
        }
        let frames = std::iter::from_fn(|| take_frame(buffer));
        frames
            .filter_map(|frame| self.decode(direction, frame))
            .collect()
    }

    fn decode(&mut self, direction: Direction, mut frame: Bytes) -> Option<Message> {
        let (kind, number) = (frame.get_u8(), frame.get_u64_le());
        let content = match kind {
            RESPONSE => MessageBody::Response(frame),
            ERROR => MessageBody::Error(Refusal::decode(frame).ok()?.text),
            _ => {
                self.pending[direction as usize].insert(number, kind);
                return Some(method(kind)?.message(number, MessageBody::Request(frame)));
            }
        };
        let pending = &mut self.pending[1 - direction as usize];
        let kind = *pending.get(&number)?;
        // All requests of an append session have the same number.
        if kind != APPEND {
            pending.remove(&number);
        }
        Some(method(kind)?.message(number, content))
    }
}

/// Removes the first frame if it is complete, and returns it without its length.
fn take_frame(buffer: &mut BytesMut) -> Option<Bytes> {
    let length = HEADER_BYTES + u32::from_le_bytes(*buffer.first_chunk()?) as usize;
    (buffer.len() >= length).then(|| buffer.split_to(length).freeze().slice(4..))
}

fn method(kind: u8) -> Option<Method> {
    let (name, messages) = match kind {
        APPEND => ("Append", "Append"),
        2 => ("Heartbeat", "Append"),
        3 => ("Propose", "Propose"),
        4 => ("ReadIndex", "ReadIndex"),
        5 => ("LeaseRenew", "LeaseRenew"),
        6 => ("LeaseRemaining", "LeaseRemaining"),
        _ => return None,
    };
    Method::between_members(name, messages)
}

#[cfg(test)]
mod tests {
    use metastore_proto::peerpb::{LeaseRenewRequest, LeaseRenewResponse};

    use super::super::connection::assert_transcript;
    use super::*;

    fn frame(kind: u8, number: u64, message: &impl prost::Message) -> Vec<u8> {
        let body = message.encode_to_vec();
        let length = (body.len() as u32).to_le_bytes();
        [&length[..], &[kind], &number.to_le_bytes(), &body].concat()
    }

    #[test]
    fn responses_are_decoded_with_the_kind_of_their_request() {
        let from_client = [
            b"GET /raft/connection HTTP/1.1\r\nhost: a\r\n\r\n".to_vec(),
            frame(5, 1, &LeaseRenewRequest { id: 7 }),
            frame(7, 2, &()),
            frame(2, 3, &()),
        ];
        let renewed = LeaseRenewResponse {
            ttl: 4,
            ..LeaseRenewResponse::default()
        };
        let refusal = Refusal {
            text: "no room".to_owned(),
            ..Refusal::default()
        };
        let from_server = [
            b"HTTP/1.1 101 Switching Protocols\r\n\r\n".to_vec(),
            frame(4, 1, &()),
            frame(ERROR, 3, &refusal),
            frame(RESPONSE, 2, &()),
            frame(RESPONSE, 1, &renewed),
        ];
        let expected = [
            "LeaseRenew #5.1 {id:7}",
            "Heartbeat #5.3 {}",
            "ReadIndex #5.1 {}",
            "Heartbeat #5.3 fails: no room",
            "LeaseRenew #5.1 returns {ttl:4}",
        ];
        assert_transcript(&from_client.concat(), &from_server.concat(), &expected);
    }
}
