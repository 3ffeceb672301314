//! Splits the chunks of a request's body into gRPC messages. Each message follows a prefix of five
//! bytes, with a flag and its length. The `MessageReader` adds each chunk to [`ReceivedBytes`], and
//! takes the complete messages from there.
//!
//! Guarantees: a message that arrives in a single chunk is not copied, and no memory of a message
//! remains here after the message was taken.

use bytes::{Buf, Bytes};
use metastore_proto::PREFIX_BYTES;

use crate::code::Code;
use crate::compression::Encoding;
use crate::status::Status;

/// The prefix of a message.
#[derive(Clone, Copy)]
pub(crate) struct Prefix {
    /// The flag is 1 for a compressed message, and 0 for a plain one.
    pub(crate) flag: u8,
    pub(crate) length: usize,
}

/// Received bytes that were not taken yet.
pub(crate) enum ReceivedBytes {
    /// The rest of a single chunk, which was not copied.
    Chunk(Bytes),
    /// A copy of several chunks.
    Joined(Vec<u8>),
}

impl ReceivedBytes {
    pub(crate) const EMPTY: Self = Self::Chunk(Bytes::new());

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Self::Chunk(bytes) => bytes,
            Self::Joined(bytes) => bytes,
        }
    }

    pub(crate) fn capacity(&self) -> usize {
        match self {
            Self::Chunk(bytes) => bytes.len(),
            Self::Joined(bytes) => bytes.capacity(),
        }
    }

    /// Adds a chunk. If the prefix of the next message was already complete, this allocates the
    /// memory for the whole message. So the caller must have checked that length with `prefix`.
    #[inline]
    pub(crate) fn add(&mut self, data: Bytes) {
        if self.bytes().is_empty() {
            *self = Self::Chunk(data);
        } else {
            self.join(&data);
        }
    }

    fn join(&mut self, data: &[u8]) {
        let length = self.unchecked_prefix().map_or(0, |prefix| prefix.length);
        let capacity = (PREFIX_BYTES + length).max(self.bytes().len() + data.len());
        match self {
            Self::Chunk(chunk) => {
                let mut joined = Vec::with_capacity(capacity);
                joined.extend_from_slice(chunk);
                joined.extend_from_slice(data);
                *self = Self::Joined(joined);
            }
            Self::Joined(joined) => {
                joined.reserve_exact(capacity - joined.len());
                joined.extend_from_slice(data);
            }
        }
    }

    /// Returns the prefix of the next message, or `None` if it is incomplete.
    ///
    /// # Errors
    /// The message has more than `limit` bytes. The caller must not add another chunk then.
    #[inline]
    pub(crate) fn prefix(&self, limit: usize) -> Result<Option<Prefix>, Status> {
        match self.unchecked_prefix() {
            Some(prefix) if prefix.length > limit => Err(too_large(prefix.length, limit)),
            prefix => Ok(prefix),
        }
    }

    #[inline]
    fn unchecked_prefix(&self) -> Option<Prefix> {
        let [flag, length @ ..] = *self.bytes().first_chunk::<PREFIX_BYTES>()?;
        let length = u32::from_be_bytes(length) as usize;
        Some(Prefix { flag, length })
    }

    /// Returns the next message without its prefix, if it is complete.
    #[inline]
    pub(crate) fn message(&self, prefix: Prefix) -> Option<&[u8]> {
        self.bytes().get(PREFIX_BYTES..PREFIX_BYTES + prefix.length)
    }

    /// Removes the next message, which must be complete, and returns it without its prefix.
    #[inline]
    pub(crate) fn take(&mut self, prefix: Prefix) -> Bytes {
        let end = PREFIX_BYTES + prefix.length;
        let mut message = match self {
            Self::Chunk(chunk) => chunk.split_to(end),
            Self::Joined(joined) => {
                // The rest is copied, because even an empty slice would keep the whole buffer in
                // memory.
                let rest = Bytes::copy_from_slice(&joined[end..]);
                let message = Bytes::from(std::mem::take(joined)).slice(..end);
                *self = Self::Chunk(rest);
                message
            }
        };
        message.advance(PREFIX_BYTES);
        message
    }
}

/// Visits the messages in a body that arrives in chunks, for tests and fuzzing.
pub fn for_each_message(
    chunks: &[&[u8]],
    limit: usize,
    encoding: Encoding,
    visit: &mut dyn FnMut(Bytes) -> Result<(), Status>,
) -> Result<(), Status> {
    let mut received = ReceivedBytes::EMPTY;
    for chunk in chunks {
        received.add(Bytes::copy_from_slice(chunk));
        while let Some(prefix) = received.prefix(limit)?
            && received.message(prefix).is_some()
        {
            visit(encoding.decode(prefix.flag, received.take(prefix), limit)?)?;
        }
    }
    Ok(())
}

/// Creates grpc-go's error for a message of `length` bytes that exceeds `limit`.
pub fn too_large(length: usize, limit: usize) -> Status {
    let text = format!("grpc: received message larger than max ({length} vs. {limit})");
    Status::with_text(Code::ResourceExhausted, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(message: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend_from_slice(&u32::try_from(message.len()).expect("short").to_be_bytes());
        bytes.extend_from_slice(message);
        bytes
    }

    fn all(chunks: &[&[u8]], limit: usize) -> Result<Vec<Bytes>, Status> {
        let mut messages = Vec::new();
        for_each_message(chunks, limit, Encoding::Identity, &mut |message| {
            messages.push(message);
            Ok(())
        })?;
        Ok(messages)
    }

    #[test]
    fn reads_messages_from_chunks_of_any_size() {
        let mut bytes = frame(b"one");
        bytes.extend(frame(b""));
        bytes.extend(frame(&[7; 300]));
        let expected = vec![
            Bytes::from_static(b"one"),
            Bytes::new(),
            Bytes::from(vec![7; 300]),
        ];
        for size in 1..bytes.len() {
            let chunks: Vec<_> = bytes.chunks(size).collect();
            assert_eq!(all(&chunks, 300), Ok(expected.clone()), "chunks of {size}");
        }
    }

    #[test]
    fn does_not_copy_a_single_message() {
        let bytes = Bytes::from(frame(b"whole"));
        let mut received = ReceivedBytes::EMPTY;
        received.add(bytes.clone());
        let message = received.take(received.prefix(10).unwrap().unwrap());
        assert_eq!(message.as_ptr(), bytes[PREFIX_BYTES..].as_ptr());
    }

    #[test]
    fn keeps_nothing_of_a_joined_message() {
        for next in [&b""[..], b"\0\0"] {
            let mut received = ReceivedBytes::EMPTY;
            for chunk in [&frame(&[7; 300])[..], next].concat().chunks(100) {
                received.add(Bytes::copy_from_slice(chunk));
            }
            let message = received.take(received.prefix(300).unwrap().unwrap());
            assert!(message.is_unique());
            assert_eq!(received.bytes(), next);
        }
    }

    #[test]
    fn rejects_too_large_messages_by_their_prefix() {
        let error = all(&[&frame(b"four!")[..6]], 4).expect_err("too large");
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert_eq!(
            error.text(),
            "grpc: received message larger than max (5 vs. 4)"
        );
    }
}
