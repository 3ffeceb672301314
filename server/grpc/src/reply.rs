//! Creates the HTTP responses of gRPC calls, from the message, the stream or the error that a
//! handler has produced. The client API passes them to hyper.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use http::{Response, StatusCode};

use crate::body::Body;
use crate::code::Code;
use crate::compression::Encoding;
use crate::counters::MethodCounters;
use crate::message::EncodedMessage;
use crate::response_sink::{ResponseSink, StreamBody};
use crate::status::{Status, put_status};

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// Creates a response with one message and the status OK.
pub async fn unary(message: EncodedMessage, encoding: Encoding) -> Response<Body> {
    let message = encoding.encode(message).await;
    encoded_response(Body::message(message), encoding)
}

/// Creates a response with one message of `length` bytes that is produced in `parts`. The parts
/// must start with the prefix of the message, and must already be in `encoding`. If a part fails,
/// the message stays incomplete, and the error becomes the status.
pub fn unary_in_parts(
    parts: BoxStream<'static, Result<Bytes, Status>>,
    length: usize,
    encoding: Encoding,
) -> Response<Body> {
    encoded_response(Body::parts(parts, length), encoding)
}

/// Creates a response with the messages that `write` sends, followed by the status that it returns.
///
/// Like grpc-go, this function waits for the first message. An error before that message is sent in
/// the headers, where clients check for expired tokens.
pub fn streamed<F, W>(
    counters: Arc<MethodCounters>,
    encoding: Encoding,
    write: W,
) -> impl Future<Output = Response<Body>>
where
    W: FnOnce(ResponseSink) -> F,
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let mut stream = StreamBody::new(counters, encoding, write);
    async move {
        match stream.wait_first().await {
            Ok(()) => encoded_response(Body::stream(stream), encoding),
            Err(status) => status_response(&status),
        }
    }
}

/// Creates a response with only a status, which is sent in the headers.
pub fn status_response(status: &Status) -> Response<Body> {
    let mut response = response(Body::empty());
    put_status(response.headers_mut(), status);
    response
}

/// Creates the response to a request of any protocol that the budget for requests has refused. It
/// has HTTP status 429 as well as the gRPC status in its headers. A gRPC client that looks only at
/// the HTTP status reports `Unavailable`.
pub fn refusal_response(status: &Status) -> Response<Body> {
    let mut response = status_response(status);
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response
}

/// Creates the response to a request that is not gRPC: HTTP status 415, as in grpc-go.
pub fn unsupported_media_type(content_type: &str) -> Response<Body> {
    let text = format!("invalid gRPC request content-type {content_type:?}");
    let mut response = status_response(&Status::with_text(Code::InvalidArgument, text));
    *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    response
}

#[inline]
fn encoded_response(body: Body, encoding: Encoding) -> Response<Body> {
    let mut response = response(body);
    if encoding == Encoding::Gzip {
        let headers = response.headers_mut();
        headers.insert(GRPC_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

#[inline]
fn response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_errors_in_the_headers() {
        let response = status_response(&Status::new(Code::Unavailable, "etcdserver: no leader"));
        assert_eq!(response.headers()["grpc-status"], "14");
        assert_eq!(response.headers()["grpc-message"], "etcdserver: no leader");
    }
}
