//! The messages that a handler receives from its client, and the functions that decode them.
//!
//! A [`RequestStream`] reads either the body of a gRPC request, or messages that the JSON gateway
//! has converted. So the handlers do not depend on the protocol.

use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{BoxStream, Stream, StreamExt};
use metastore_proto::description::Described;
use metastore_proto::nesting;
use prost::Message;

use crate::code::Code;
use crate::compression::Encoding;
use crate::counters::MethodCounters;
use crate::message_reader::{MessageReader, NO_MESSAGE};
use crate::request_budget::MeteredBody;
use crate::status::Status;

/// The messages of a client in order.
///
/// [`RequestStream::next`] is cancel-safe: if it is dropped, no data is lost.
pub struct RequestStream {
    source: Source,
    counters: Option<Arc<MethodCounters>>,
}

enum Source {
    /// The body of a gRPC request.
    Body(MessageReader<MeteredBody>),
    /// Messages that were converted from another format.
    Converted(BoxStream<'static, Result<Bytes, Status>>),
}

impl RequestStream {
    /// Reads messages with at most `limit` bytes from `body`.
    #[inline]
    pub fn new(body: MeteredBody, limit: usize, encoding: Encoding) -> Self {
        let connection = body.connection().clone();
        Self {
            source: Source::Body(MessageReader::new(body, limit, encoding, connection)),
            counters: None,
        }
    }

    /// Counts each received message in `counters`.
    #[inline]
    pub fn with_metrics(self, counters: Arc<MethodCounters>) -> Self {
        Self {
            counters: Some(counters),
            ..self
        }
    }

    /// Creates a stream of messages that were converted from another format. Each is counted in
    /// `counters`.
    pub fn from_messages(
        messages: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
        counters: Arc<MethodCounters>,
    ) -> Self {
        Self {
            source: Source::Converted(messages.fuse().boxed()),
            counters: Some(counters),
        }
    }

    /// Returns the only message of a request. For gRPC, this also waits for the end of the client's
    /// stream.
    pub async fn single_message(&mut self) -> Result<Bytes, Status> {
        let message = match &mut self.source {
            Source::Body(reader) => reader.single_message().await?,
            Source::Converted(messages) => messages.next().await.ok_or(NO_MESSAGE)??,
        };
        if let Some(counters) = &self.counters {
            counters.received(message.len());
        }
        Ok(message)
    }

    /// Returns the next message, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let message = match &mut self.source {
            Source::Body(reader) => poll_fn(|context| reader.poll_next(context)).await?,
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
}

/// Decodes a request, unless it is nested too deeply. Its `bytes` fields share the buffer of the
/// message.
pub fn decode<T: Message + Default + Described>(message: Bytes) -> Result<T, Status> {
    let decode_error = |error: &dyn Display| {
        let text = format!("grpc: error unmarshalling request: {error}");
        Status::with_text(Code::Internal, text)
    };
    nesting::check::<T>(&message).map_err(|error| decode_error(&error))?;
    T::decode(message).map_err(|error| decode_error(&error))
}

/// Does the same as [`decode`] for a message of a stream, for which grpc-go has a different error
/// without details.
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
