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

mod call;
mod json;
mod messages;
mod metadata;
mod reply;
mod route;
mod websocket;

use std::sync::Arc;

use http::{Request, Response};
use metastore_grpc::Body;

use crate::connection::{ConnectionInfo, RequestBody};
use crate::interceptor::Interceptor;
use messages::BodyText;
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
    call::respond(
        interceptor,
        &head.method,
        path,
        &head.headers,
        connection,
        text,
    )
    .await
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
