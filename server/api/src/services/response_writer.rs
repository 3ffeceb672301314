//! Encodes the frequent responses of the services by hand, around parts that are already encoded.
//!
//! The lower crates return `KeyValue`s and whole bodies as encoded bytes. This module adds the gRPC
//! prefix, the response header and a few small fields, so that nothing is decoded or encoded twice.
//! Protobuf allows fields in any order: the small ones come first, so that a large body can follow
//! as a separate buffer.

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, message_buffer};
use metastore_proto::etcdserverpb::ResponseHeader;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};

/// Maximum size of a body that is copied into the buffer of the header instead of being sent as a
/// separate chunk.
const MAX_INLINE_BODY_BYTES: usize = 8 * 1024;

/// Writes a response in this order: the header, the single fields, and the body of fields that are
/// already encoded.
///
/// The fields are collected before they are written, so that the buffer has exactly the required
/// size.
pub(super) struct ResponseWriter<'a> {
    header: Option<&'a ResponseHeader>,
    fields: [Option<Field<'a>>; FIELDS],
    count: usize,
}

/// Maximum number of single fields in a response.
const FIELDS: usize = 5;

/// A single field: its number, and its value.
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

/// Appends a varint. This is cheaper than prost's function for the long ids that each header has.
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
    // The fields are numbered from 1 in this order. The wire type of a varint is 0.
    for (tag, value) in (1..).zip(values) {
        if value != 0 {
            bytes.push(tag << 3);
            push_varint(value, bytes);
        }
    }
}

impl<'a> ResponseWriter<'a> {
    /// Starts a response with `header` as field 1.
    pub(super) const fn new(header: &'a ResponseHeader) -> Self {
        Self {
            header: Some(header),
            ..Self::without_header()
        }
    }

    pub(super) const fn without_header() -> Self {
        Self {
            header: None,
            fields: [const { None }; FIELDS],
            count: 0,
        }
    }

    /// Adds an integer field. As in proto3, zero is omitted.
    #[must_use]
    pub(super) fn int(self, tag: u32, value: i64) -> Self {
        if value == 0 {
            return self;
        }
        self.field(Field::Varint(tag, value.cast_unsigned()))
    }

    #[must_use]
    pub(super) fn flag(self, tag: u32, value: bool) -> Self {
        self.int(tag, value.into())
    }

    /// Adds an encoded message. `None` omits the field.
    #[must_use]
    pub(super) fn embedded(self, tag: u32, message: Option<&'a [u8]>) -> Self {
        match message {
            Some(message) => self.field(Field::Bytes(tag, message)),
            None => self,
        }
    }

    /// Adds a string field. An empty string is omitted.
    #[must_use]
    pub(super) fn text(self, tag: u32, text: &'a str) -> Self {
        if text.is_empty() {
            return self;
        }
        self.field(Field::Bytes(tag, text.as_bytes()))
    }

    fn field(mut self, field: Field<'a>) -> Self {
        debug_assert!(
            self.count < FIELDS,
            "a response has at most {FIELDS} single fields"
        );
        self.fields[self.count] = Some(field);
        self.count += 1;
        self
    }

    pub(super) fn finish(self) -> EncodedMessage {
        EncodedMessage::from_framed(self.write(0, 0).into())
    }

    /// Returns the response, with the encoded fields in `body` after the others.
    pub(super) fn finish_with_body(self, body: impl AsRef<[u8]> + Into<Bytes>) -> EncodedMessage {
        let length = body.as_ref().len();
        if length <= MAX_INLINE_BODY_BYTES {
            return self.finish_encoding(length, |bytes| bytes.extend_from_slice(body.as_ref()));
        }
        EncodedMessage::from_chunks(self.write(length, 0).into(), vec![body.into()])
    }

    /// Returns the response, with further fields that `encode` appends. It must append exactly
    /// `length` bytes.
    pub(super) fn finish_encoding(
        self,
        length: usize,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> EncodedMessage {
        let mut bytes = self.write(length, length);
        encode(&mut bytes);
        EncodedMessage::from_framed(bytes.into())
    }

    /// Does the same as [`ResponseWriter::finish_with_body`] for a body in several buffers.
    pub(super) fn finish_with_pieces(self, mut pieces: Vec<Bytes>) -> EncodedMessage {
        if pieces.len() <= 1 {
            return self.finish_with_body(pieces.pop().unwrap_or_default());
        }
        let body = pieces.iter().map(Bytes::len).sum();
        EncodedMessage::from_chunks(self.write(body, 0).into(), pieces)
    }

    /// Returns the start of a response, which ends with `body`. The caller must send `unread` more
    /// bytes of encoded fields after it.
    pub(super) fn finish_incomplete(self, body: Bytes, unread: usize) -> EncodedMessage {
        EncodedMessage::from_chunks(self.write(body.len() + unread, 0).into(), vec![body])
    }

    /// Writes the gRPC prefix, the header and the single fields. The length in the prefix includes
    /// a body of `body` bytes, and the buffer has room for `body_capacity` of them.
    fn write(&self, body: usize, body_capacity: usize) -> Vec<u8> {
        let fields = || self.fields.iter().flatten();
        let header = self
            .header
            .map_or(0, |header| message::encoded_len(1, header));
        let fields_length = header + fields().map(Field::len).sum::<usize>();

        let mut bytes = message_buffer(fields_length + body, fields_length + body_capacity);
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
        let chunks: Vec<_> = encoded.clone().into_chunks().collect();
        let bytes = chunks.concat();
        let length = u32::from_be_bytes(bytes[1..5].try_into().expect("four bytes")) as usize;
        assert_eq!((bytes[0], length), (0, bytes.len() - 5));
        assert_eq!(encoded.len(), length);
        assert_eq!(encoded.clone().into_chunks().len(), bytes.len());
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
