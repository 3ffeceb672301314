//! Serves the methods of etcd's services as JSON over HTTP, like etcd's gRPC gateway. The HTTP
//! endpoints pass each request below `/v3/` or `/v3beta/` to [`handle_request`].
//!
//! ```text
//! HTTP request ─► route ─► messages (JSON to protobuf) ─► Interceptor ─► reply (protobuf to JSON)
//! ```
//!
//! Guarantees: paths, bodies, status codes and headers are the same as in etcd
//! (`server/embed/serve.go`, grpc-gateway 2.29). Requests are executed by the same handlers as over
//! gRPC, in the same process.

mod json;
mod messages;
mod metadata;
mod reply;
mod route;
mod websocket;

use std::sync::Arc;

use futures::TryStreamExt;
use http::{HeaderMap, Method, Request, Response};
use metastore_grpc::{Body, Encoding, RequestStream, StreamBody};
use parking_lot::Mutex;

use crate::connection::{ConnectionInfo, ConnectionState, RequestBody};
use crate::error::RpcError;
use crate::interceptor::Interceptor;
use crate::rpc::Kind;
use messages::{BodyText, RequestMessages};
use route::Route;
pub(crate) use route::{PATH, is_gateway_path};

/// Handles a request to the gateway.
pub(crate) async fn handle_request(
    interceptor: &Arc<Interceptor>,
    request: Request<RequestBody>,
    connection_info: ConnectionInfo<'_>,
) -> Response<Body> {
    if websocket::is_websocket_request(request.headers()) {
        return websocket::accept(interceptor, request, connection_info);
    }

    let (head, body) = request.into_parts();
    let text = BodyText::of(body, connection_info.state.requests.clone());
    let path = head.uri.path();
    let connection = &connection_info.state;
    respond(
        interceptor,
        &head.method,
        path,
        &head.headers,
        connection,
        text,
    )
    .await
}

/// Handles a request with the body `text`, which comes over HTTP or over a WebSocket. In the
/// response of a streaming method, each message ends with a line break.
async fn respond(
    interceptor: &Arc<Interceptor>,
    verb: &Method,
    path: &str,
    headers: &HeaderMap,
    connection: &Arc<ConnectionState>,
    text: BodyText,
) -> Response<Body> {
    let result = match Route::find(verb, path) {
        Ok(route) => call_route(interceptor, route, headers, connection, text).await,
        Err(rpc_error) => Err(rpc_error),
    };
    result.unwrap_or_else(|rpc_error| reply::error_response(&rpc_error))
}

/// Converts all JSON values in a text to requests, for tests. Returns the number of encoded bytes.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn convert_all(
    text: &[u8],
    descriptor: &metastore_proto::description::Message,
) -> Result<usize, String> {
    let mut values = json::JsonSplitter::default();
    values.add(text);
    let mut bytes = 0;
    while let Some(value) = values.next()? {
        bytes += json::to_wire(&value, descriptor)?.len();
    }

    let last = values.last()?;
    let last = last.map(|value| json::to_wire(&value, descriptor));
    Ok(bytes + last.transpose()?.map_or(0, |wire| wire.len()))
}

/// Parses the headers of a request, including those of a WebSocket handshake, for tests. Returns
/// whether they are valid.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn read_headers<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    let is_websocket = websocket::is_websocket_request(headers);
    let forwarded = websocket::forwarded(headers);
    (!is_websocket || websocket::check(request).is_ok())
        && metadata::of(&forwarded).is_ok()
        && metadata::of(headers).is_ok()
}

/// Calls the method of `route` with the messages in `text`.
async fn call_route(
    interceptor: &Arc<Interceptor>,
    route: Route,
    headers: &HeaderMap,
    connection: &Arc<ConnectionState>,
    text: BodyText,
) -> Result<Response<Body>, RpcError> {
    let metadata = metadata::of(headers)?;
    let messages = RequestMessages::new(text, route.request, interceptor.message_limit);
    let counters = interceptor.metrics.method(route.method).clone();
    let request_error = Arc::new(Mutex::new(None));

    // A unary method is answered here. The other kinds get a stream of requests.
    let request_stream = match route.method.kind() {
        Kind::Unary => {
            let message = messages.into_first().await?;
            let mut call = interceptor.intercept(route.method, &metadata, None, connection)?;
            let response = interceptor
                .run_unary(&mut call, async { Ok(message) })
                .await?;
            return reply::unary(route.response, response, connection).await;
        }
        Kind::ServerStream => {
            let message = messages.into_first().await?;
            let single_message = futures::stream::once(async { Ok(message) });
            RequestStream::from_messages(single_message, counters.clone())
        }
        Kind::BidiStream => {
            let request_error = request_error.clone();
            let record_error =
                move |rpc_error: &RpcError| *request_error.lock() = Some(rpc_error.clone());
            RequestStream::from_messages(
                messages.into_stream().inspect_err(record_error).err_into(),
                counters.clone(),
            )
        }
    };

    let admitted = interceptor.intercept(route.method, &metadata, None, connection);
    let interceptor = interceptor.clone();
    let responses = StreamBody::new(counters, Encoding::Identity, move |sink| async move {
        let result = interceptor
            .run_stream(admitted?, request_stream, sink)
            .await;
        // The handler only knows that a message of the client was invalid. The client gets the
        // error of the conversion instead.
        let request_error = request_error.lock().take();
        Ok(request_error.map_or(result, Err)?)
    });
    Ok(reply::streamed(route.response, responses).await)
}
