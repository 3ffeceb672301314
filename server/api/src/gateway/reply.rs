//! Creates the HTTP responses of the JSON gateway from the results of the handlers, like
//! grpc-gateway (`runtime/{handler,errors}.go`).

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use metastore_grpc::{Body, Code, EncodedMessage, StreamBody};
use metastore_proto::description::Message;

use super::json::{Escape, JsonEncoder};
use crate::connection::{ConnectionState, cancel_when};
use crate::error::RpcError;
use crate::response_budget::MAX_UNCOUNTED_BYTES;
use crate::unary_response::{UnaryResponse, send_reserved};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// The header with the gRPC metadata that every response with a message has.
const METADATA: (HeaderName, HeaderValue) = (
    HeaderName::from_static("grpc-metadata-content-type"),
    HeaderValue::from_static("application/grpc"),
);
/// A larger message is converted to JSON on another thread, because that takes some milliseconds.
const OFFLOAD_BYTES: usize = 1 << 20;
const NOT_READABLE: RpcError =
    RpcError::new(Code::Internal, "the response cannot be written as JSON");

/// Creates the response of a unary method. The keys of a large range may still be read while the
/// response is sent, so they are converted part by part.
pub(super) async fn unary(
    descriptor: &'static Message,
    response: UnaryResponse,
    connection: &Arc<ConnectionState>,
) -> Result<Response<Body>, RpcError> {
    // `start` is the whole message, or its beginning if `unread` has further keys. `reservation` is
    // the response's memory in the budget for responses.
    let (start, unread, reservation) = response.into_parts(connection);
    let message = start.message();
    drop(start);
    let mut json = if message.len() > OFFLOAD_BYTES {
        // `read` runs the closure on a thread for large reads, when it is this connection's turn.
        connection
            .responses
            .read(move || to_json(descriptor, &message))
            .await?
    } else {
        to_json(descriptor, &message)?
    };

    let parts = match unread {
        None if json.len() <= MAX_UNCOUNTED_BYTES => return Ok(ok_response(Body::document(json))),
        None => {
            reservation.set_size(json.len());
            stream::iter([Ok(json.into())]).boxed()
        }
        Some(unread) => {
            // The key-values are the only array of a list. The further ones are inserted before its
            // closing bracket.
            let array_end = json.iter().rposition(|byte| *byte == b']');
            let end = json.split_off(array_end.ok_or(NOT_READABLE)?);
            let connection = connection.clone();
            let rest = unread.parts.and_then(move |part| {
                connection
                    .responses
                    .read(move || further_elements(descriptor, &part))
            });
            let [start, end] = [json, end].map(|text| stream::iter([Ok(text.into())]));
            start.chain(rest).chain(end).boxed()
        }
    };

    let slices = send_reserved(parts, reservation).then(|slice| async {
        if let Ok(slice) = slice {
            return slice;
        }
        // A part could not be read or converted, but the HTTP status is already sent. The request
        // is cancelled, so that the client does not mistake the body for a complete one.
        cancel_when(async {});
        std::future::pending().await
    });
    Ok(ok_response(Body::pieces(slices)))
}

fn to_json(descriptor: &Message, message: &[u8]) -> Result<Vec<u8>, RpcError> {
    let mut json = JsonEncoder::new(Escape::Plain, 2 * message.len());
    json.message(descriptor, message).ok_or(NOT_READABLE)?;
    Ok(json.finish())
}

/// Converts a further part of a list to elements of its JSON array.
fn further_elements(descriptor: &Message, part: &[u8]) -> Result<Bytes, RpcError> {
    let mut json = JsonEncoder::new(Escape::Plain, 2 * part.len());
    json.further_elements(descriptor, part)
        .ok_or(NOT_READABLE)?;
    Ok(json.finish().into())
}

/// Creates the response for a request that has failed.
pub(super) fn error_response(rpc_error: &RpcError) -> Response<Body> {
    let mut json = JsonEncoder::new(Escape::Plain, 128);
    json.status(rpc_error.code(), rpc_error.text());

    let mut response = Response::new(Body::document(json.finish()));
    *response.status_mut() = http_status(rpc_error.code());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, JSON);
    if rpc_error.code() == Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(rpc_error.text())
    {
        headers.insert(WWW_AUTHENTICATE, text);
    }
    response
}

/// Creates the response of a streaming method, with one message per line. Waits for the first
/// message, because the HTTP status depends on whether an error comes instead.
pub(super) async fn streamed(
    descriptor: &'static Message,
    mut responses: StreamBody,
) -> Response<Body> {
    // `poll_message` returns the result of the method as its error when the stream has ended.
    let first = match poll_fn(|context| responses.poll_message(context)).await {
        Ok(response) => result(descriptor, &response),
        Err(Ok(())) => return Response::new(Body::pieces(stream::empty())),
        Err(Err(status)) => {
            let rpc_error = RpcError::from(status);
            let line = error(&rpc_error);
            let mut response = Response::new(Body::pieces(stream::once(async { line })));
            *response.status_mut() = http_status(rpc_error.code());
            response.headers_mut().insert(CONTENT_TYPE, JSON);
            return response;
        }
    };

    let following = stream::unfold(Some(responses), move |responses| async move {
        let mut responses = responses?;
        match poll_fn(|context| responses.poll_message(context)).await {
            Ok(response) => Some((result(descriptor, &response), Some(responses))),
            Err(Ok(())) => None,
            Err(Err(status)) => Some((error(&status.into()), None)),
        }
    });
    ok_response(Body::pieces(stream::once(async { first }).chain(following)))
}

fn ok_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .extend([(CONTENT_TYPE, JSON), METADATA]);
    response
}

/// Returns the line of a stream for a message.
fn result(descriptor: &Message, response: &EncodedMessage) -> Bytes {
    let message = response.message();
    let mut json = JsonEncoder::new(Escape::Html, 2 * message.len());
    json.raw("{\"result\":");
    if json.message(descriptor, &message).is_none() {
        return error(&NOT_READABLE);
    }
    json.raw("}\n");
    json.finish().into()
}

/// Returns the line of a stream for an error.
fn error(rpc_error: &RpcError) -> Bytes {
    let mut json = JsonEncoder::new(Escape::Html, 128);
    json.raw("{\"error\":");
    json.status(rpc_error.code(), rpc_error.text());
    json.raw("}\n");
    json.finish().into()
}

/// Returns the HTTP status for a gRPC code, like grpc-gateway's `HTTPStatusFromCode`.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Canceled => StatusCode::from_u16(499).unwrap_or(StatusCode::REQUEST_TIMEOUT),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
