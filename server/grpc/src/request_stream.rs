//! Reads messages from the body of a request.

use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use futures::stream::{BoxStream, Stream, StreamExt};
use hyper::body::{Body as _, Incoming};
use metastore_proto::PREFIX_BYTES;
use metastore_proto::description::Described;
use metastore_proto::nesting;
use prost::Message;

use crate::code::Code;
use crate::compression::Encoding;
use crate::counters::MethodCounters;
use crate::receive_budget::{ConnectionBudget, PartialRequest};
use crate::status::Status;

const NO_MESSAGE: Status = Status::new(
    Code::Internal,
    "cardinality violation: received no request message from non-client-streaming RPC",
);
const MANY_MESSAGES: Status = Status::new(
    Code::Internal,
    "cardinality violation: received multiple request messages for non-client-streaming RPC",
);

/// The messages of a client in order.
///
/// [`RequestStream::next`] is cancel-safe: if it is dropped, no data is lost.
pub struct RequestStream {
    source: Source,
    counters: Option<Arc<MethodCounters>>,
}

enum Source {
    /// The body of a gRPC request.
    Body(MessageFrames),
    /// Messages that were converted from another format.
    Converted(BoxStream<'static, Result<Bytes, Status>>),
}

/// Reads the messages in the body of a gRPC request, each with at most `limit` bytes.
struct MessageFrames {
    body: Incoming,
    /// Received bytes that were not returned yet. A single chunk keeps its buffer.
    received: ReceivedBytes,
    /// The budget of a message that arrives in several chunks.
    partial_request: Option<PartialRequest>,
    connection_budget: ConnectionBudget,
    limit: usize,
    encoding: Encoding,
}

enum ReceivedBytes {
    Chunk(Bytes),
    Joined(BytesMut),
}

impl RequestStream {
    /// Reads messages with at most `limit` bytes from `body`. Incomplete ones count towards the `connection_budget` of the
    /// connection.
    #[inline]
    pub fn new(
        body: Incoming,
        limit: usize,
        encoding: Encoding,
        connection_budget: ConnectionBudget,
    ) -> Self {
        let frames = MessageFrames {
            body,
            received: ReceivedBytes::Chunk(Bytes::new()),
            partial_request: None,
            connection_budget,
            limit,
            encoding,
        };
        Self {
            source: Source::Body(frames),
            counters: None,
        }
    }

    #[inline]
    pub fn with_metrics(self, counters: Arc<MethodCounters>) -> Self {
        Self {
            counters: Some(counters),
            ..self
        }
    }

    /// Returns messages that were converted from another format, and counts them.
    pub fn from_messages(
        messages: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
        counters: Arc<MethodCounters>,
    ) -> Self {
        Self {
            source: Source::Converted(messages.fuse().boxed()),
            counters: Some(counters),
        }
    }

    /// Returns the single message of a unary request. Also waits for the end of the client's stream.
    pub async fn single_message(&mut self) -> Result<Bytes, Status> {
        let message = self.next().await?;
        let message = message.ok_or(NO_MESSAGE)?;
        if !self.is_done() && self.next().await?.is_some() {
            return Err(MANY_MESSAGES);
        }
        Ok(message)
    }

    /// Returns the next message, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let message = match &mut self.source {
            Source::Body(frames) => poll_fn(|context| frames.poll_next(context)).await?,
            Source::Converted(messages) => messages.next().await.transpose()?,
        };
        if let (Some(message), Some(counters)) = (&message, &self.counters) {
            counters.received(message.len());
        }
        Ok(message)
    }

    /// Returns up to `limit` messages that have already arrived. An error is the last item.
    pub fn take_received(&mut self, limit: usize) -> Vec<Result<Bytes, Status>> {
        let mut received = Vec::new();
        while received.len() < limit
            && received.last().is_none_or(Result::is_ok)
            && let Some(message) = self.next().now_or_never().and_then(Result::transpose)
        {
            received.push(message);
        }
        received
    }

    #[inline]
    fn is_done(&self) -> bool {
        match &self.source {
            Source::Body(frames) => {
                frames.received.bytes().is_empty() && frames.body.is_end_stream()
            }
            Source::Converted(_) => false,
        }
    }
}

impl MessageFrames {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(message) = self.received.take_message(self.limit, self.encoding)? {
                self.partial_request = None;
                return Poll::Ready(Ok(Some(message)));
            }
            let frame = match std::pin::Pin::new(&mut self.body).poll_frame(context) {
                Poll::Pending => {
                    self.reserve_budget()?;
                    return match &mut self.partial_request {
                        Some(partial_request) => partial_request.poll_timeout(context).map(Err),
                        None => Poll::Pending,
                    };
                }
                Poll::Ready(Some(Ok(frame))) => frame,
                Poll::Ready(Some(Err(_))) => return Poll::Ready(Err(Status::CANCELED)),
                Poll::Ready(None) if self.received.bytes().is_empty() => {
                    return Poll::Ready(Ok(None));
                }
                Poll::Ready(None) => {
                    return Poll::Ready(Err(Status::new(Code::Internal, "unexpected EOF")));
                }
            };
            // Trailers from a client have no meaning in gRPC.
            if let Ok(data) = frame.into_data() {
                self.reserve_budget()?;
                self.received.add(data, self.limit);
            }
        }
    }

    fn reserve_budget(&mut self) -> Result<(), Status> {
        if self.partial_request.is_none() && !self.received.bytes().is_empty() {
            let message_length = length_of_message(self.received.bytes()).unwrap_or(self.limit);
            self.partial_request = Some(PartialRequest::start(
                &self.connection_budget,
                message_length,
            )?);
        }
        Ok(())
    }
}

impl ReceivedBytes {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Chunk(bytes) => bytes,
            Self::Joined(bytes) => bytes,
        }
    }

    fn add(&mut self, data: Bytes, limit: usize) {
        match self {
            Self::Chunk(chunk) if chunk.is_empty() => *chunk = data,
            Self::Chunk(chunk) => {
                // If the length is already known, reserve memory for the whole message.
                let message_length =
                    length_of_message(chunk).unwrap_or(0).min(limit) + PREFIX_BYTES;
                let mut joined =
                    BytesMut::with_capacity(message_length.max(chunk.len() + data.len()));
                joined.extend_from_slice(chunk);
                joined.extend_from_slice(&data);
                *self = Self::Joined(joined);
            }
            Self::Joined(joined) if joined.is_empty() => *self = Self::Chunk(data),
            Self::Joined(joined) => joined.extend_from_slice(&data),
        }
    }

    fn take_message(&mut self, limit: usize, encoding: Encoding) -> Result<Option<Bytes>, Status> {
        let Some(length) = length_of_message(self.bytes()) else {
            return Ok(None);
        };
        if length > limit {
            return Err(too_large(length, limit));
        }
        if self.bytes().len() < PREFIX_BYTES + length {
            return Ok(None);
        }
        let flag = self.bytes()[0];
        let message = match self {
            Self::Chunk(chunk) => {
                chunk.advance(PREFIX_BYTES);
                chunk.split_to(length)
            }
            Self::Joined(joined) => {
                joined.advance(PREFIX_BYTES);
                joined.split_to(length).freeze()
            }
        };
        encoding.decode(flag, message, limit).map(Some)
    }
}

/// Visits the messages in a body that arrives in chunks, for tests and fuzzing.
pub fn for_each_message(
    chunks: &[&[u8]],
    (limit, encoding): (usize, Encoding),
    visit: &mut dyn FnMut(Bytes) -> Result<(), Status>,
) -> Result<(), Status> {
    let mut received = ReceivedBytes::Chunk(Bytes::new());
    for chunk in chunks {
        received.add(Bytes::copy_from_slice(chunk), limit);
        while let Some(message) = received.take_message(limit, encoding)? {
            visit(message)?;
        }
    }
    Ok(())
}

/// Returns the length in a message prefix, or `None` if the prefix is incomplete.
fn length_of_message(bytes: &[u8]) -> Option<usize> {
    let prefix = bytes.first_chunk::<PREFIX_BYTES>()?;
    Some(u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize)
}

/// Creates the error for a message of `length` bytes.
pub fn too_large(length: usize, limit: usize) -> Status {
    let text = format!("grpc: received message larger than max ({length} vs. {limit})");
    Status::with_text(Code::ResourceExhausted, text)
}

/// Decodes a request. Its `bytes` fields share the buffer of the message.
pub fn decode<T: Message + Default + Described>(message: Bytes) -> Result<T, Status> {
    let decode_error = |error: &dyn Display| {
        let text = format!("grpc: error unmarshalling request: {error}");
        Status::with_text(Code::Internal, text)
    };
    nesting::check::<T>(&message).map_err(|error| decode_error(&error))?;
    T::decode(message).map_err(|error| decode_error(&error))
}

/// Does the same as [`decode`] for a message of a stream, for which grpc-go has a different error without details.
pub fn decode_streamed<T: Message + Default + Described>(message: Bytes) -> Result<T, Status> {
    let decoded = match nesting::check::<T>(&message) {
        Ok(()) => T::decode(message).ok(),
        Err(_) => None,
    };
    decoded.ok_or_else(|| {
        let text = "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data";
        Status::with_text(Code::Internal, text.to_owned())
    })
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
        for_each_message(chunks, (limit, Encoding::Identity), &mut |message| {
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
        let mut received = ReceivedBytes::Chunk(Bytes::new());
        received.add(bytes.clone(), 10);
        let message = received
            .take_message(10, Encoding::Identity)
            .expect("fits")
            .expect("whole");
        assert_eq!(message.as_ptr(), bytes[PREFIX_BYTES..].as_ptr());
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
