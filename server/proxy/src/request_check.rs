//! Checks the messages of requests before they are decoded.
//!
//! Guarantees: a nested message cannot overflow the stack of a thread, and a transaction with far too many operations cannot
//! exhaust the memory. Too large a message is rejected before it is received, and one that does not arrive in time is dropped.
//! Decompresses messages, so that these limits count for their content.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::try_unfold;
use http::HeaderValue;
use metastore_proto::PREFIX_BYTES;
use metastore_proto::description::{Message, Method};
use metastore_proto::gzip;
use metastore_proto::nesting::{check_described, count_described};
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::request_memory::{MemoryLimit, RequestMemory};

/// The limit of grpc-go, which etcd's proxy does not change.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// Maximum number of messages within a request; an operation of a transaction consists of two. The members have a lower
/// limit, `--max-txn-ops`, which the proxy does not know. An encoded operation can have two bytes, and needs a hundred times
/// as much when it is decoded.
const MAX_NESTED_MESSAGES: usize = 100_000;
/// Maximum time between the start and the end of a message while memory is scarce.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);

struct MessageReader {
    chunks: BodyDataStream,
    received: BytesMut,
    description: &'static Message,
    is_gzip: bool,
    memory: Arc<RequestMemory>,
}

/// Passes a request on, with a body that ends with an error instead of an invalid message.
pub(crate) async fn check_request(
    State(limit): State<Arc<MemoryLimit>>,
    mut request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let called = path.strip_prefix('/').and_then(|path| path.split_once('/'));
    let called = called.and_then(|(service, name)| Method::find(service, name));
    let Some(description) = called.map(|method| method.request) else {
        return next.run(request).await;
    };
    // The next layer receives the content.
    let encoding = request.headers_mut().remove("grpc-encoding");
    let is_gzip = match encoding.as_ref().map(HeaderValue::as_bytes) {
        None | Some(b"" | b"identity") => false,
        Some(b"gzip") => true,
        Some(other) => {
            let name = String::from_utf8_lossy(other);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {name:?}");
            return Status::unimplemented(text)
                .into_http::<tonic::body::Body>()
                .map(Body::new);
        }
    };
    let memory = Arc::new(RequestMemory::new(limit));
    let body_memory = memory.clone();
    let request = request.map(|body| checked(body, description, is_gzip, body_memory));
    let response = next.run(request).await;
    // The body of a request with one message has been dropped before, but the message was in use until now.
    drop(memory);
    response
}

/// Returns the body with its checked messages.
fn checked(
    body: Body,
    description: &'static Message,
    is_gzip: bool,
    memory: Arc<RequestMemory>,
) -> Body {
    let reader = MessageReader {
        chunks: body.into_data_stream(),
        received: BytesMut::new(),
        description,
        is_gzip,
        memory,
    };
    Body::from_stream(try_unfold(reader, |mut reader| async move {
        let message = reader.next().await;
        message.map(|message| message.map(|message| (message, reader)))
    }))
}

impl MessageReader {
    /// Returns the next message; none at the end of the request.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let mut deadline = None;
        loop {
            let message = take_message(&mut self.received, self.description, self.is_gzip)?;
            if let Some(message) = message {
                self.memory.reserve(message.len())?;
                return Ok(Some(message));
            }
            let chunk = if self.received.is_empty() {
                // The client of a stream can pause between two messages.
                self.chunks.next().await
            } else {
                let time = *deadline.get_or_insert_with(|| Instant::now() + RECEIVE_TIMEOUT);
                match timeout_at(time, self.chunks.next()).await {
                    Ok(chunk) => chunk,
                    Err(_) if self.memory.is_scarce() => {
                        return Err(Status::unavailable("etcdserver: request timed out"));
                    }
                    Err(_) => {
                        deadline = None;
                        continue;
                    }
                }
            };
            match chunk {
                Some(Ok(chunk)) => {
                    self.received.extend_from_slice(&chunk);
                    self.memory.reserve(self.received.len())?;
                }
                Some(Err(_)) => return Err(Status::cancelled("context canceled")),
                None if self.received.is_empty() => return Ok(None),
                None => return Err(Status::internal("unexpected EOF")),
            }
        }
    }
}

/// Returns the next complete message with its prefix, not compressed.
fn take_message(
    received: &mut BytesMut,
    description: &'static Message,
    is_gzip: bool,
) -> Result<Option<Bytes>, Status> {
    let Some([flag, length @ ..]) = received.first_chunk::<PREFIX_BYTES>().copied() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_MESSAGE_BYTES {
        let text =
            format!("grpc: received message larger than max ({length} vs. {MAX_MESSAGE_BYTES})");
        return Err(Status::resource_exhausted(text));
    }
    if received.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    let message = received.split_to(PREFIX_BYTES + length).freeze();
    let message = match flag {
        0 => message,
        1 if is_gzip => decompress(&message[PREFIX_BYTES..])?,
        1 => {
            let text = "grpc: compressed flag set with identity or empty encoding";
            return Err(Status::internal(text));
        }
        _ => {
            let text = format!("grpc: received unexpected payload format {flag}");
            return Err(Status::internal(text));
        }
    };
    let content = &message[PREFIX_BYTES..];
    check_described(content, description)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))?;
    // Each message has two bytes at least.
    if content.len() / 2 > MAX_NESTED_MESSAGES
        && count_described(content, description) > MAX_NESTED_MESSAGES
    {
        let text = "etcdserver: too many operations in txn request";
        return Err(Status::invalid_argument(text));
    }
    Ok(Some(message))
}

/// Returns the content of a compressed message, with a prefix.
fn decompress(message: &[u8]) -> Result<Bytes, Status> {
    let mut content = vec![0; PREFIX_BYTES];
    gzip::decompress(message, MAX_MESSAGE_BYTES, &mut content).map_err(|error| match error {
        gzip::Error::TooLarge(_) => Status::resource_exhausted(error.to_string()),
        _ => Status::internal(error.to_string()),
    })?;
    let length = u32::try_from(content.len() - PREFIX_BYTES).expect("limited above");
    content[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(content.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use metastore_proto::description::Described;
    use metastore_proto::etcdserverpb::TxnRequest;
    use metastore_proto::requests::{IntoOp, txn};
    use prost::Message as _;

    use super::*;

    fn framed(message: &[u8]) -> Vec<u8> {
        let length = u32::try_from(message.len()).expect("short");
        [&[0][..], &length.to_be_bytes(), message].concat()
    }

    fn nested(levels: usize) -> Vec<u8> {
        let nest = |inner: TxnRequest, _| txn([], [inner.op()], []);
        let request = (0..levels).fold(TxnRequest::default(), nest);
        framed(&request.encode_to_vec())
    }

    /// Returns a message with gzip data instead of its content.
    fn compressed(message: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        let result = encoder.write_all(&message[PREFIX_BYTES..]);
        result.expect("written to memory");
        let mut message = framed(&encoder.finish().expect("written to memory"));
        message[0] = 1;
        message
    }

    fn checked_txn(body: Body) -> Body {
        let memory = Arc::new(RequestMemory::new(Arc::default()));
        checked(body, TxnRequest::DESCRIPTION, true, memory)
    }

    async fn pass(chunks: Vec<Vec<u8>>) -> Result<usize, String> {
        let chunks = futures::stream::iter(chunks.into_iter().map(Ok::<_, Status>));
        let mut body = checked_txn(Body::from_stream(chunks)).into_data_stream();
        let mut count = 0;
        while let Some(message) = body.next().await {
            message.map_err(|error| error.to_string())?;
            count += 1;
        }
        Ok(count)
    }

    #[tokio::test]
    async fn forwards_messages_in_chunks_of_any_size() {
        let bytes = [nested(2), compressed(&nested(3)), nested(0), nested(40)].concat();
        for size in [1, 7, bytes.len()] {
            let chunks = bytes.chunks(size).map(<[u8]>::to_vec).collect();
            assert_eq!(pass(chunks).await, Ok(4));
        }
    }

    #[tokio::test]
    async fn invalid_messages_are_rejected() {
        for (bytes, reason) in [
            (nested(200), "nested deeper"),
            (
                framed(&[0x12, 0].repeat(MAX_NESTED_MESSAGES + 1)),
                "too many operations in txn request",
            ),
            (
                vec![0, 1, 0, 0, 0],
                "larger than max (16777216 vs. 4194304)",
            ),
            (vec![0, 0, 0, 0, 9, 1], "unexpected EOF"),
            (compressed(&nested(200)), "nested deeper"),
            (
                compressed(&framed(&vec![0; MAX_MESSAGE_BYTES + 1])),
                "after decompression larger than max 4194304",
            ),
            (vec![1, 0, 0, 0, 1, 1], "gzip: invalid header"),
            (vec![2, 0, 0, 0, 0], "unexpected payload format 2"),
        ] {
            let error = pass(vec![bytes]).await.expect_err("invalid");
            assert!(error.contains(reason), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_message_times_out_only_while_memory_is_scarce() {
        let start = futures::stream::iter([Ok::<_, Status>(vec![0_u8, 0])]);
        let stalled = Body::from_stream(start.chain(futures::stream::pending()));
        let limit = Arc::<MemoryLimit>::default();
        let [own, other] = [limit.clone(), limit].map(RequestMemory::new);
        let mut body =
            checked(stalled, TxnRequest::DESCRIPTION, true, own.into()).into_data_stream();
        let alone = tokio::time::timeout(10 * RECEIVE_TIMEOUT, body.next());
        alone.await.expect_err("no other request needs memory");
        other.reserve(32 << 20).expect("free capacity");
        let error = body.next().await.expect("an error").expect_err("a timeout");
        assert!(error.to_string().contains("request timed out"), "{error}");
    }
}
