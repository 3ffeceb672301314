//! Parses gRPC calls from the frames of HTTP/2. Padding, priorities and continued headers are not supported, because
//! h2 does not send them here.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue};
use loona_hpack::Decoder;
use tonic::{Code, Status};

use super::connection::Direction;
use super::message::{Message, MessageBody, Method};

const FRAME_HEADER_BYTES: usize = 9;
const MESSAGE_HEADER_BYTES: usize = 5;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET_STREAM: u8 = 3;

#[derive(Default)]
pub(super) struct GrpcParser {
    /// For the headers of each direction.
    decoders: [Decoder<'static>; 2],
    /// The calls in progress, by their streams.
    calls: BTreeMap<u64, Call>,
}

struct Call {
    method: Method,
    /// The beginning of the next message of each direction.
    buffers: [BytesMut; 2],
}

impl GrpcParser {
    /// Removes the complete frames from `buffer`, and returns the messages that end in them.
    pub(super) fn parse(&mut self, direction: Direction, buffer: &mut BytesMut) -> Vec<Message> {
        let mut messages = Vec::new();
        while let Some(mut frame) = take_frame(buffer) {
            let (kind, _flags) = (frame.get_u8(), frame.get_u8());
            let stream = frame.get_u32().into();
            match kind {
                DATA => messages.extend(self.read_data(direction, stream, &frame)),
                HEADERS => messages.extend(self.read_headers(direction, stream, &frame)),
                RESET_STREAM => {
                    let call = self.calls.remove(&stream);
                    messages
                        .extend(call.map(|call| call.method.message(stream, MessageBody::Reset)));
                }
                _ => {}
            }
        }
        messages
    }

    fn read_data(&mut self, direction: Direction, stream: u64, data: &[u8]) -> Vec<Message> {
        let Some(call) = self.calls.get_mut(&stream) else {
            return Vec::new();
        };
        let buffer = &mut call.buffers[direction as usize];
        buffer.extend_from_slice(data);
        let content = match direction {
            Direction::FromClient => MessageBody::Request,
            Direction::FromServer => MessageBody::Response,
        };
        let bodies = std::iter::from_fn(|| take_message(buffer));
        let messages = bodies.map(|body| call.method.message(stream, content(body)));
        messages.collect()
    }

    /// Begins or ends a call. Returns its error, if it has one.
    fn read_headers(&mut self, direction: Direction, stream: u64, block: &[u8]) -> Option<Message> {
        let headers = self.decoders[direction as usize].decode(block).ok()?;
        if let Some((_, path)) = headers.iter().find(|(name, _)| name == b":path") {
            let method = Method::from_path(str::from_utf8(path).ok()?)?;
            let buffers = Default::default();
            self.calls.insert(stream, Call { method, buffers });
            return None;
        }
        let headers = headers.iter().filter_map(|(name, value)| {
            let name = HeaderName::from_bytes(name).ok()?;
            Some((name, HeaderValue::from_bytes(value).ok()?))
        });
        let status = Status::from_header_map(&headers.collect::<HeaderMap>())?;
        let call = self.calls.remove(&stream)?;
        let error = MessageBody::Error(format!("{:?}: {}", status.code(), status.message()));
        (status.code() != Code::Ok).then(|| call.method.message(stream, error))
    }
}

/// Removes the first frame if it is complete, and returns it without its length.
fn take_frame(buffer: &mut BytesMut) -> Option<Bytes> {
    let length = FRAME_HEADER_BYTES + buffer.get(..3)?.get_uint(3) as usize;
    (buffer.len() >= length).then(|| buffer.split_to(length).freeze().slice(3..))
}

/// Removes the first message if it is complete, and returns its body.
fn take_message(buffer: &mut BytesMut) -> Option<Bytes> {
    let length = MESSAGE_HEADER_BYTES + buffer.get(1..MESSAGE_HEADER_BYTES)?.get_u32() as usize;
    let message = (buffer.len() >= length).then(|| buffer.split_to(length))?;
    Some(message.freeze().slice(MESSAGE_HEADER_BYTES..))
}

#[cfg(test)]
mod tests {
    use loona_hpack::Encoder;
    use metastore_proto::etcdserverpb::{PutRequest, PutResponse, ResponseHeader};

    use super::super::connection::{HTTP2_PREFACE, assert_transcript};
    use super::*;

    fn frame(kind: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let header = [0, 0, payload.len() as u8, kind, 0, 0, 0, 0, stream];
        [&header, payload].concat()
    }

    fn headers(encoder: &mut Encoder<'_>, stream: u8, fields: &[(&str, &str)]) -> Vec<u8> {
        let fields = fields.iter();
        let fields = fields.map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        frame(HEADERS, stream, &encoder.encode(fields))
    }

    /// Returns a message in two frames.
    fn data(stream: u8, message: &impl prost::Message) -> Vec<u8> {
        let body = message.encode_to_vec();
        let header = [0, 0, 0, 0, body.len() as u8];
        [frame(DATA, stream, &header), frame(DATA, stream, &body)].concat()
    }

    #[test]
    fn a_call_ends_with_a_response_an_error_or_a_reset() {
        let put = PutRequest {
            key: "a\n".into(),
            ..PutRequest::default()
        };
        let (mut requests, mut encoder) = (HTTP2_PREFACE.to_vec(), Encoder::new());
        for stream in [1, 3, 5] {
            let path = [(":path", "/etcdserverpb.KV/Put")];
            requests.extend(headers(&mut encoder, stream, &path));
            requests.extend(data(stream, &put));
        }
        requests.extend(frame(RESET_STREAM, 5, &[0, 0, 0, 8]));
        let header = Some(ResponseHeader {
            member_id: 2,
            revision: 7,
            ..ResponseHeader::default()
        });
        let prev_kv = None;
        let mut encoder = Encoder::new();
        let error = [("grpc-status", "14"), ("grpc-message", "no%20leader")];
        let responses = [
            headers(&mut encoder, 3, &error),
            headers(&mut encoder, 1, &[(":status", "200")]),
            data(1, &PutResponse { header, prev_kv }),
            headers(&mut encoder, 1, &[("grpc-status", "0")]),
        ];
        let expected = [
            r#"KV/Put #5.1 {key:"a\n"}"#,
            r#"KV/Put #5.3 {key:"a\n"}"#,
            r#"KV/Put #5.5 {key:"a\n"}"#,
            "KV/Put #5.5 is cancelled",
            "KV/Put #5.3 fails: Unavailable: no leader",
            "KV/Put #5.1 returns {header:{revision:7}}",
        ];
        assert_transcript(&requests, &responses.concat(), &expected);
    }
}
