//! Encoded responses.
//!
//! The lower crates return `KeyValue`s and whole bodies as encoded bytes. This module adds the gRPC prefix, the
//! response header and a few small fields, so that nothing is decoded or encoded twice. Protobuf allows fields in any
//! order: the small ones come first, so that a large body can follow as a separate buffer.

use bytes::{Buf as _, Bytes};
use metastore_proto::etcdserverpb::ResponseHeader;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};

use crate::grpc::PREFIX_BYTES;

/// Maximum size of a body that is copied into the buffer of the header instead of being sent as a separate chunk.
const MAX_INLINE_BODY_BYTES: usize = 8 * 1024;

/// A gRPC message with its prefix, in one or more chunks.
#[derive(Debug, Clone, Default)]
pub struct EncodedMessage {
    head: Bytes,
    tail: Vec<Bytes>,
}

/// The chunks of a message that are not sent yet.
#[derive(Debug, Default)]
pub struct MessageChunks {
    head: Bytes,
    tail: std::vec::IntoIter<Bytes>,
}

impl EncodedMessage {
    /// Encodes a message.
    pub fn encode(message: &impl Message) -> Self {
        let length = message.encoded_len();
        let mut bytes = start(length, length);
        message.encode_raw(&mut bytes);
        Self::from_framed(bytes.into())
    }

    /// Creates it from bytes that already have a prefix.
    pub(crate) fn from_framed(head: Bytes) -> Self {
        Self {
            head,
            tail: Vec::new(),
        }
    }

    /// Creates a message whose field 1 is another message.
    pub(crate) fn wrap_in_field_1(mut inner: Self) -> Self {
        let length = inner.len();
        let prefix_length = key_len(1) + encoded_len_varint(length as u64);
        let rest = inner.head.split_off(PREFIX_BYTES);
        let mut bytes = start(prefix_length + length, prefix_length + rest.len());
        encode_key(1, WireType::LengthDelimited, &mut bytes);
        encode_varint(length as u64, &mut bytes);
        bytes.extend_from_slice(&rest);
        Self {
            head: bytes.into(),
            tail: inner.tail,
        }
    }

    /// Returns the length of the message without its prefix.
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.iter().map(Bytes::len).sum::<usize>() - PREFIX_BYTES
    }

    /// Returns whether the message has no fields.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether the message is in one chunk, which has at most `limit` bytes.
    pub(crate) fn is_small(&self, limit: usize) -> bool {
        self.tail.is_empty() && self.head.len() <= limit
    }

    /// Returns the message as one buffer without its prefix.
    pub fn message(&self) -> Bytes {
        if self.tail.is_empty() {
            return self.head.slice(PREFIX_BYTES..);
        }
        let mut bytes = Vec::with_capacity(self.len());
        bytes.extend_from_slice(&self.head[PREFIX_BYTES..]);
        for chunk in &self.tail {
            bytes.extend_from_slice(chunk);
        }
        bytes.into()
    }

    /// Returns the chunks of the message without its prefix.
    pub(crate) fn into_content(mut self) -> MessageChunks {
        self.head.advance(PREFIX_BYTES);
        self.into_chunks()
    }

    /// Returns the chunks for sending.
    pub fn into_chunks(self) -> MessageChunks {
        MessageChunks {
            head: self.head,
            tail: self.tail.into_iter(),
        }
    }
}

impl MessageChunks {
    /// Returns the number of remaining bytes.
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.as_slice().iter().map(Bytes::len).sum::<usize>()
    }

    /// Returns whether all chunks were sent.
    pub fn is_empty(&self) -> bool {
        self.head.is_empty() && self.tail.len() == 0
    }
}

impl Iterator for MessageChunks {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.head.is_empty() {
            return self.tail.next();
        }
        Some(std::mem::take(&mut self.head))
    }
}

/// Creates a buffer for `capacity` message bytes, which starts with the prefix of a message of `length` bytes.
fn start(length: usize, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + capacity);
    bytes.push(0);
    // The limits of the store keep messages far below 4 GiB.
    bytes.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    bytes
}

/// Writes a response: first the header, then single fields, then encoded ones.
///
/// The fields are collected before they are written, so that the buffer has exactly the required size.
pub struct ResponseWriter<'a> {
    header: Option<&'a ResponseHeader>,
    fields: [Option<Field<'a>>; FIELDS],
    count: usize,
}

const FIELDS: usize = 5;

enum Field<'a> {
    Varint(u32, u64),
    /// An embedded message, a string or bytes.
    Bytes(u32, &'a [u8]),
}

impl Field<'_> {
    fn len(&self) -> usize {
        match *self {
            Self::Varint(tag, value) => key_len(tag) + encoded_len_varint(value),
            Self::Bytes(tag, value) => {
                key_len(tag) + encoded_len_varint(value.len() as u64) + value.len()
            }
        }
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        match *self {
            Self::Varint(tag, value) => {
                encode_key(tag, WireType::Varint, bytes);
                push_varint(value, bytes);
            }
            Self::Bytes(tag, value) => {
                encode_key(tag, WireType::LengthDelimited, bytes);
                encode_varint(value.len() as u64, bytes);
                bytes.extend_from_slice(value);
            }
        }
    }
}

/// Is cheaper than prost's function for the long ids that each header has.
fn push_varint(mut value: u64, bytes: &mut Vec<u8>) {
    while value >= 0x80 {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
}

/// Writes `header` as field 1.
fn write_header(header: &ResponseHeader, bytes: &mut Vec<u8>) {
    let ResponseHeader {
        cluster_id,
        member_id,
        revision,
        raft_term,
        leader_id,
    } = *header;
    encode_key(1, WireType::LengthDelimited, bytes);
    push_varint(header.encoded_len() as u64, bytes);
    let values = [
        cluster_id,
        member_id,
        revision.cast_unsigned(),
        raft_term,
        leader_id,
    ];
    for (tag, value) in (1..).zip(values) {
        if value != 0 {
            bytes.push(tag << 3);
            push_varint(value, bytes);
        }
    }
}

impl<'a> ResponseWriter<'a> {
    /// Starts a response with `header` as field 1.
    pub const fn new(header: &'a ResponseHeader) -> Self {
        Self {
            header: Some(header),
            ..Self::without_header()
        }
    }

    /// Starts a response without a header.
    pub const fn without_header() -> Self {
        Self {
            header: None,
            fields: [const { None }; FIELDS],
            count: 0,
        }
    }

    /// Adds an integer or boolean field. Like in proto3, zero is omitted.
    #[must_use]
    pub fn varint(self, tag: u32, value: u64) -> Self {
        if value == 0 {
            return self;
        }
        self.field(Field::Varint(tag, value))
    }

    /// Adds a signed integer field.
    #[must_use]
    pub fn int(self, tag: u32, value: i64) -> Self {
        self.varint(tag, value.cast_unsigned())
    }

    /// Adds a boolean field.
    #[must_use]
    pub fn flag(self, tag: u32, value: bool) -> Self {
        self.varint(tag, u64::from(value))
    }

    /// Adds an encoded message. `None` omits the field.
    #[must_use]
    pub fn embedded(self, tag: u32, message: Option<&'a [u8]>) -> Self {
        match message {
            Some(message) => self.field(Field::Bytes(tag, message)),
            None => self,
        }
    }

    /// Adds a string field. An empty string is omitted.
    #[must_use]
    pub fn text(self, tag: u32, text: &'a str) -> Self {
        if text.is_empty() {
            return self;
        }
        self.field(Field::Bytes(tag, text.as_bytes()))
    }

    fn field(mut self, field: Field<'a>) -> Self {
        debug_assert!(
            self.count < FIELDS,
            "an answer has at most {FIELDS} single fields"
        );
        self.fields[self.count] = Some(field);
        self.count += 1;
        self
    }

    /// Returns the response without further fields.
    pub fn finish(self) -> EncodedMessage {
        self.finish_with_body(Bytes::new())
    }

    /// Returns the response, with the encoded fields in `body` after the others.
    pub fn finish_with_body(self, body: impl Into<Bytes>) -> EncodedMessage {
        let body = body.into();
        let small = body.len() <= MAX_INLINE_BODY_BYTES;
        let mut bytes = self.write(body.len(), if small { body.len() } else { 0 });
        if small {
            bytes.extend_from_slice(&body);
            return EncodedMessage::from_framed(bytes.into());
        }
        EncodedMessage {
            head: bytes.into(),
            tail: vec![body],
        }
    }

    /// Returns the response, with further fields that `encode` writes: exactly `length` bytes.
    pub fn finish_encoding(
        self,
        length: usize,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> EncodedMessage {
        let mut bytes = self.write(length, length);
        encode(&mut bytes);
        EncodedMessage::from_framed(bytes.into())
    }

    /// Does the same as [`ResponseWriter::finish_with_body`] for a body in several buffers.
    pub fn finish_with_pieces(self, mut pieces: Vec<Bytes>) -> EncodedMessage {
        if pieces.len() <= 1 {
            return self.finish_with_body(pieces.pop().unwrap_or_default());
        }
        let body = pieces.iter().map(Bytes::len).sum();
        EncodedMessage {
            head: self.write(body, 0).into(),
            tail: pieces,
        }
    }

    fn write(&self, body: usize, body_capacity: usize) -> Vec<u8> {
        let fields = || self.fields.iter().flatten();
        let header = self
            .header
            .map_or(0, |header| message::encoded_len(1, header));
        let fields_length = header + fields().map(Field::len).sum::<usize>();
        let mut bytes = start(fields_length + body, fields_length + body_capacity);
        if let Some(header) = self.header {
            write_header(header, &mut bytes);
        }
        for field in fields() {
            field.write(&mut bytes);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_proto::etcdserverpb::{
        PutResponse, RangeResponse, RangeStreamResponse, WatchResponse,
    };
    use metastore_proto::mvccpb::KeyValue;

    fn header() -> ResponseHeader {
        ResponseHeader {
            cluster_id: 14_841_639_068_965_178_418,
            member_id: 10_276_657_743_932_975_437,
            revision: 42,
            raft_term: 3,
            leader_id: 10_276_657_743_932_975_437,
        }
    }

    fn key_value(value: usize) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(b"key"),
            value: vec![7; value].into(),
            create_revision: 2,
            mod_revision: 300,
            version: 2,
            lease: -5,
        }
    }

    fn kvs(list: &[KeyValue]) -> Vec<u8> {
        let response = RangeResponse {
            kvs: list.to_vec(),
            ..Default::default()
        };
        response.encode_to_vec()
    }

    fn check_prefix(encoded: &EncodedMessage) {
        let chunks: Vec<_> = MessageChunks {
            head: encoded.head.clone(),
            tail: encoded.tail.clone().into_iter(),
        }
        .collect();
        let bytes = chunks.concat();
        let length = u32::from_be_bytes(bytes[1..5].try_into().expect("four bytes")) as usize;
        assert_eq!((bytes[0], length), (0, bytes.len() - PREFIX_BYTES));
        assert_eq!(encoded.len(), length);
        assert_eq!(
            encoded.head.len() + encoded.tail.iter().map(Bytes::len).sum::<usize>(),
            bytes.len()
        );
    }

    #[test]
    fn put_responses_equal_those_of_prost() {
        for prev in [None, Some(key_value(10))] {
            let expected = PutResponse {
                header: Some(header()),
                prev_kv: prev.clone(),
            };
            let prev = prev.map(|prev| prev.encode_to_vec());
            let encoded = ResponseWriter::new(&header())
                .embedded(2, prev.as_deref())
                .finish();
            check_prefix(&encoded);
            assert_eq!(encoded.message(), expected.encode_to_vec());
        }
    }

    #[test]
    fn range_responses_contain_the_found_keys() {
        for value in [10, MAX_INLINE_BODY_BYTES, 3 * MAX_INLINE_BODY_BYTES] {
            let list = vec![key_value(value), key_value(1)];
            let encoded = ResponseWriter::new(&header())
                .flag(3, true)
                .int(4, 7)
                .finish_with_body(kvs(&list));
            check_prefix(&encoded);
            let decoded = RangeResponse::decode(encoded.message()).expect("valid");
            let expected = RangeResponse {
                header: Some(header()),
                kvs: list,
                more: true,
                count: 7,
            };
            assert_eq!(decoded, expected);
        }
    }

    #[test]
    fn a_large_body_is_not_copied() {
        let body = Bytes::from(kvs(&[key_value(2 * MAX_INLINE_BODY_BYTES)]));
        let mut chunks = ResponseWriter::new(&header())
            .finish_with_body(body.clone())
            .into_chunks();
        assert!(chunks.next().is_some_and(|head| head.len() < 64));
        assert_eq!(chunks.next().expect("body").as_ptr(), body.as_ptr());
        assert!(chunks.is_empty());
    }

    #[test]
    fn pieces_form_one_message() {
        let pieces: Vec<Bytes> = (1..4)
            .map(|value| kvs(&[key_value(value)]).into())
            .collect();
        let encoded = ResponseWriter::new(&header()).finish_with_pieces(pieces);
        check_prefix(&encoded);
        let decoded = RangeResponse::decode(encoded.message()).expect("valid");
        assert_eq!(decoded.kvs, [key_value(1), key_value(2), key_value(3)]);
    }

    #[test]
    fn streamed_parts_contain_a_range_response() {
        for value in [10, 2 * MAX_INLINE_BODY_BYTES] {
            let list = vec![key_value(value)];
            let last = ResponseWriter::new(&header())
                .int(4, 1)
                .finish_with_body(kvs(&list));
            let first = ResponseWriter::without_header().finish_with_body(kvs(&list));
            for (inner, header) in [(last, Some(header())), (first, None)] {
                let encoded = EncodedMessage::wrap_in_field_1(inner);
                check_prefix(&encoded);
                let decoded = RangeStreamResponse::decode(encoded.message()).expect("valid");
                let inner = decoded.range_response.expect("present");
                assert_eq!((inner.header, inner.kvs), (header, list.clone()));
            }
        }
    }

    #[test]
    fn watch_responses_contain_every_field() {
        let expected = WatchResponse {
            header: Some(header()),
            watch_id: -1,
            created: true,
            canceled: true,
            compact_revision: 9,
            cancel_reason: "because".to_owned(),
            ..Default::default()
        };
        let encoded = ResponseWriter::new(&header())
            .int(2, -1)
            .flag(3, true)
            .flag(4, true)
            .int(5, 9)
            .text(6, "because")
            .finish();
        assert_eq!(encoded.message(), expected.encode_to_vec());
    }
}
