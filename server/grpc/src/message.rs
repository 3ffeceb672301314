//! The encoded messages that handlers return as their responses.
//!
//! On the wire, each gRPC message follows a prefix of five bytes: a flag for compression, and the
//! length. An [`EncodedMessage`] already has this prefix. It can consist of several chunks, so that
//! large data is sent without a copy.

use bytes::{Buf as _, Bytes};
use metastore_proto::PREFIX_BYTES;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

/// A gRPC message with its prefix, in one or more chunks.
#[derive(Debug, Clone, Default)]
pub struct EncodedMessage {
    /// The first chunk, which starts with the prefix.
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
    pub fn encode(message: &impl Message) -> Self {
        let length = message.encoded_len();
        let mut bytes = message_buffer(length, length);
        message.encode_raw(&mut bytes);
        Self::from_framed(bytes.into())
    }

    /// Creates a message from bytes that already start with a prefix.
    #[inline]
    pub fn from_framed(head: Bytes) -> Self {
        Self {
            head,
            tail: Vec::new(),
        }
    }

    /// Creates a message from bytes that start with a prefix, and from the chunks that follow them.
    #[inline]
    pub fn from_chunks(head: Bytes, tail: Vec<Bytes>) -> Self {
        Self { head, tail }
    }

    /// Creates a message whose field 1 is the message `inner`. Only the first chunk is copied.
    pub fn wrap_in_field_1(mut inner: Self) -> Self {
        let length = inner.len();
        let field_head_length = key_len(1) + encoded_len_varint(length as u64);
        let rest = inner.head.split_off(PREFIX_BYTES);

        let mut bytes = message_buffer(field_head_length + length, field_head_length + rest.len());
        encode_key(1, WireType::LengthDelimited, &mut bytes);
        encode_varint(length as u64, &mut bytes);
        bytes.extend_from_slice(&rest);
        Self {
            head: bytes.into(),
            tail: inner.tail,
        }
    }

    /// Returns the length of the message without its prefix.
    #[inline]
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.iter().map(Bytes::len).sum::<usize>() - PREFIX_BYTES
    }

    #[inline]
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
    pub fn into_content(mut self) -> MessageChunks {
        self.head.advance(PREFIX_BYTES);
        self.into_chunks()
    }

    #[inline]
    pub fn into_chunks(self) -> MessageChunks {
        MessageChunks {
            head: self.head,
            tail: self.tail.into_iter(),
        }
    }
}

impl MessageChunks {
    #[inline]
    pub fn len(&self) -> usize {
        self.head.len() + self.tail.as_slice().iter().map(Bytes::len).sum::<usize>()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.head.is_empty() && self.tail.len() == 0
    }
}

impl Iterator for MessageChunks {
    type Item = Bytes;

    #[inline]
    fn next(&mut self) -> Option<Bytes> {
        if self.head.is_empty() {
            return self.tail.next();
        }
        Some(std::mem::take(&mut self.head))
    }
}

/// Creates a buffer that starts with the prefix of an uncompressed message of `length` bytes, and
/// has room for `capacity` more bytes.
#[inline]
pub fn message_buffer(length: usize, capacity: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + capacity);
    bytes.push(0);
    // The limits of the store keep messages far below 4 GiB.
    bytes.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    bytes
}
