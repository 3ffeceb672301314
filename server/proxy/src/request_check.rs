//! Checks the messages that clients send to the proxy, before tonic decodes them or they are
//! forwarded. [`check_request`] is a middleware in front of all gRPC services of the proxy.
//!
//! Guarantees: a deeply nested message cannot overflow the stack of a thread, and a transaction
//! with far too many operations cannot exhaust the memory. Messages are received within the budget
//! for requests, and only complete ones are passed on. Messages are decompressed first, so that
//! these limits apply to their content.

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::Extensions;
use metastore_grpc::{
    self as grpc, ConnectionBudget, Encoding, MAX_SMALL_BYTES, MessageReader, message_buffer,
};
use metastore_proto::description::{Described, Message, Method};
use metastore_proto::nesting::{check_described, count_described};
use parking_lot::Mutex;
use tonic::{Code, Status};

/// Maximum size of a message: the default of grpc-go, which etcd's proxy does not change.
const MAX_MESSAGE_BYTES: usize = 4 << 20;
/// Maximum number of protobuf messages within a request; an operation of a transaction consists of
/// two. An encoded operation can be as short as two bytes, and needs a hundred times as much memory
/// when it is decoded. The members have a lower limit, `--max-txn-ops`, which the proxy does not
/// know.
const MAX_NESTED_MESSAGES: usize = 100_000;
const GRPC_ENCODING: &str = "grpc-encoding";

/// What the routes behind the check do with a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handling {
    /// tonic copies the message to decode it, and the copies exist until the response. So the
    /// message must stay counted in the budget until then.
    Decode,
    /// The message is freed when it has been sent to a member. It must not stay counted, because
    /// the response can take any time, as for a lock.
    Forward,
}

/// The messages of a client's stream, which travel in the extensions of its request. They bypass
/// tonic, which would keep a buffer of the size of the largest message as long as the stream
/// exists.
#[derive(Clone)]
struct ClientMessages(Arc<Mutex<Option<MessageReader<Body>>>>);

/// Passes a request on, or responds with the error of its message.
pub(crate) async fn check_request(
    State(handling): State<Handling>,
    Extension(connection): Extension<ConnectionBudget>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let called = path.strip_prefix('/').and_then(|path| path.split_once('/'));
    let Some(method) = called.and_then(|(service, name)| Method::find(service, name)) else {
        return next.run(request).await;
    };

    let result = run_checked(method, handling, connection.clone(), request, next).await;
    let response =
        result.unwrap_or_else(|status| status.into_http::<tonic::body::Body>().map(Body::new));

    // A successful request for keys gives the connection priority in the budget for requests. A
    // response with `grpc-status` in its headers is an error, because a success has its status in
    // the trailers.
    if method.service == "etcdserverpb.KV" && !response.headers().contains_key("grpc-status") {
        connection.mark_served();
    }
    response
}

/// Reads and checks the message of a request, and runs the route with it. The messages of a
/// client's stream are checked later, by [`take_requests`].
async fn run_checked(
    method: &Method,
    handling: Handling,
    connection: ConnectionBudget,
    request: Request,
    next: Next,
) -> Result<Response, Status> {
    let (mut head, body) = request.into_parts();
    let encoding = head.headers.get(GRPC_ENCODING).map(Encoding::parse);
    let encoding = encoding.transpose().map_err(convert)?.unwrap_or_default();
    if handling == Handling::Decode {
        // The route gets the decompressed message. A forwarded request keeps the header, so that
        // the member still compresses its response.
        head.headers.remove(GRPC_ENCODING);
    }

    let mut reader = MessageReader::new(body, MAX_MESSAGE_BYTES, encoding, connection);
    if matches!(method.name, "Watch" | "LeaseKeepAlive") {
        let messages = ClientMessages(Arc::new(Mutex::new(Some(reader))));
        head.extensions.insert(messages);
        return Ok(next.run(Request::from_parts(head, Body::empty())).await);
    }

    let message = reader.single_message().await.map_err(convert)?;
    check_message(&message, method.request)?;
    // A large message stays counted in the budget as long as a clone of it exists, here until the
    // response.
    let _counted = (handling == Handling::Decode).then(|| message.clone());
    Ok(next.run(Request::from_parts(head, framed(message))).await)
}

/// Returns the checked and decoded requests of a client's stream. A large message stays counted in
/// the budget as long as one of its `bytes` fields exists.
pub(crate) fn take_requests<T: prost::Message + Described + Default + 'static>(
    extensions: &Extensions,
) -> BoxStream<'static, Result<T, Status>> {
    let messages = extensions.get::<ClientMessages>();
    let Some(mut reader) = messages.and_then(|messages| messages.0.lock().take()) else {
        return stream::empty().boxed();
    };

    let messages = stream::poll_fn(move |context| reader.poll_next(context).map(Result::transpose));
    let decode = |message: Result<Bytes, grpc::Status>| {
        let message = message.map_err(convert)?;
        check_message(&message, T::DESCRIPTION)?;
        T::decode(message).map_err(|error| Status::internal(error.to_string()))
    };
    messages.map(decode).boxed()
}

fn check_message(message: &[u8], description: &'static Message) -> Result<(), Status> {
    check_described(message, description)
        .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))?;
    // Each message has at least two bytes, so those of a short request need not be counted.
    if message.len() / 2 > MAX_NESTED_MESSAGES
        && count_described(message, description) > MAX_NESTED_MESSAGES
    {
        let text = "etcdserver: too many operations in txn request";
        return Err(Status::invalid_argument(text));
    }
    Ok(())
}

/// Returns a body with one message. A large message is not copied, so that it stays counted in the
/// budget.
fn framed(message: Bytes) -> Body {
    if message.len() <= MAX_SMALL_BYTES {
        let mut bytes = message_buffer(message.len(), message.len());
        bytes.extend_from_slice(&message);
        return Body::from(bytes);
    }
    let chunks = [message_buffer(message.len(), 0).into(), message];
    Body::from_stream(stream::iter(chunks.map(Ok::<Bytes, Infallible>)))
}

/// Converts a status of the crate `grpc` to one of tonic.
fn convert(status: grpc::Status) -> Status {
    // This is the code of etcd's `ErrGRPCRequestTooManyRequests`. A member sends `Unknown` only
    // because etcd's server does. etcd's client recognizes the error by its text.
    if status == grpc::Status::OVER_BUDGET {
        return Status::resource_exhausted(status.text());
    }
    Status::new(Code::from_i32(status.code() as i32), status.text())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use metastore_grpc::{RequestBudget, Windows};
    use metastore_proto::PREFIX_BYTES;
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

    /// Returns the number of transactions in a stream, or the first error.
    async fn pass(chunks: Vec<Vec<u8>>) -> Result<usize, String> {
        let windows = Windows {
            stream_bytes: 1 << 20,
            connection_bytes: 32 << 20,
        };
        let connection = RequestBudget::new(96 << 20, windows).connection();
        let body = Body::from_stream(stream::iter(chunks.into_iter().map(Ok::<_, Status>)));
        let reader = MessageReader::new(body, MAX_MESSAGE_BYTES, Encoding::Gzip, connection);
        let mut extensions = Extensions::new();
        extensions.insert(ClientMessages(Arc::new(Mutex::new(Some(reader)))));

        let mut requests = take_requests::<TxnRequest>(&extensions);
        let mut count = 0;
        while let Some(request) = requests.next().await {
            request.map_err(|error| error.to_string())?;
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
}
