//! JSON over HTTP for all methods of etcd's services, like etcd's gRPC gateway.
//!
//! ```text
//! HTTP request ─► route ─► messages (JSON to protobuf) ─► ClientApi ─► reply (protobuf to JSON)
//! ```
//!
//! Guarantees: the same paths, bodies, status codes and headers as in etcd (`server/embed/serve.go`, grpc-gateway
//! 2.29). Requests are executed by the same handlers as over gRPC, in the same process. Does not depend on: the methods
//! and their checks.

mod json;
mod messages;
mod metadata;
mod reply;
mod route;
mod websocket;

use std::net::SocketAddr;
use std::sync::Arc;

use http::{HeaderMap, Method, Request, Response};
use parking_lot::Mutex;

pub(crate) use route::{PATH, is_gateway_path};

use crate::client_api::ClientApi;
use crate::error::RpcError;
use crate::grpc::{Body, Encoding, Kind, RequestStream, StreamBody};
use crate::http::ConnectionInfo;
use crate::serve::RequestBody;
use futures::TryStreamExt;
use messages::{BodyText, RequestMessages};
use route::Route;

/// The warning for a client whose certificate is ignored.
pub(crate) const CERTIFICATE_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored and not used as expected";

/// Returns whether a client may expect to be authenticated by its certificate: the gateway accepts only tokens.
pub(crate) fn sends_ignored_certificate(api: &ClientApi, client: Option<&Arc<str>>) -> bool {
    api.options.users_by_certificate
        && client.is_some_and(|name| !name.is_empty())
        && api.node.view().is_auth_enabled()
}

/// Handles a request to the gateway.
pub(crate) async fn handle_request(
    api: &Arc<ClientApi>,
    request: Request<RequestBody>,
    connection_info: ConnectionInfo<'_>,
) -> Response<Body> {
    if websocket::is_websocket_request(request.headers()) {
        return websocket::accept(api, request, connection_info);
    }
    let (head, body) = request.into_parts();
    let text = BodyText::of(body, connection_info.connection_budget);
    let (path, remote) = (head.uri.path(), connection_info.remote);
    respond(api, &head.method, path, &head.headers, remote, text).await
}

/// Handles a request with the body `text`. Each chunk of the response body is one line.
async fn respond(
    api: &Arc<ClientApi>,
    verb: &Method,
    path: &str,
    headers: &HeaderMap,
    remote: Option<SocketAddr>,
    text: BodyText,
) -> Response<Body> {
    let result = match Route::find(verb, path) {
        Ok(route) => call_route(api, route, headers, remote, text).await,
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

/// Reads the headers of a request, which can open a WebSocket, for tests. Returns whether they are valid.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn read_headers<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    let is_websocket = websocket::is_websocket_request(headers);
    let forwarded = websocket::forwarded(headers);
    (!is_websocket || websocket::check(request).is_ok())
        && metadata::of(&forwarded).is_ok()
        && metadata::of(headers).is_ok()
}

/// Calls the method with the messages in `text`.
async fn call_route(
    api: &Arc<ClientApi>,
    route: Route,
    headers: &HeaderMap,
    remote: Option<SocketAddr>,
    text: BodyText,
) -> Result<Response<Body>, RpcError> {
    let metadata = metadata::of(headers)?;
    let messages = RequestMessages::new(text, route.request, api.message_limit);
    let counters = api.metrics.method(route.method).clone();
    let request_error = Arc::new(Mutex::new(None));
    let request_stream = match route.method.kind() {
        Kind::Unary => {
            let message = messages.into_first().await?;
            let call = api.intercept(route.method, &metadata, None, remote)?;
            let response = api.run_unary(call, async { Ok(message) }).await?;
            return Ok(reply::unary(route.response, response).await);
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
                messages.into_stream().inspect_err(record_error),
                counters.clone(),
            )
        }
    };
    let admitted = api.intercept(route.method, &metadata, None, remote);
    let api = api.clone();
    let responses = StreamBody::new(counters, Encoding::Identity, move |sink| async move {
        let result = api.run_stream(admitted?, request_stream, sink).await;
        // The method only knows that the client's message was invalid.
        let request_error = request_error.lock().take();
        request_error.map_or(result, Err)
    });
    Ok(reply::streamed(route.response, responses).await)
}
