//! Executes one call of the JSON gateway, whether it has come over HTTP or over a WebSocket.
//!
//! The path selects the method. The JSON body is converted to messages, the interceptor runs the
//! method's handler as it does for gRPC, and the result is converted back to JSON.

use std::sync::Arc;

use futures::TryStreamExt;
use http::{HeaderMap, Method, Response};
use metastore_grpc::{Body, Encoding, RequestStream, StreamBody};
use parking_lot::Mutex;

use super::messages::{BodyText, RequestMessages};
use super::route::Route;
use super::{metadata, reply};
use crate::connection::ConnectionState;
use crate::error::RpcError;
use crate::interceptor::Interceptor;
use crate::rpc::Kind;

/// Handles a request with the body `text`, which comes over HTTP or over a WebSocket. In the
/// response of a streaming method, each message ends with a line break.
pub(super) async fn respond(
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
    // This holds the error of a message of a client's stream that could not be read or converted.
    let request_error = Arc::new(Mutex::new(None));

    // A unary method is answered here. The other kinds get a stream of requests.
    let request_stream = match route.method.kind() {
        Kind::Unary => {
            let message = messages.into_first().await?;
            // No certificate name is passed to `intercept`, because the gateway identifies users
            // only by tokens.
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

    // If the interceptor rejects the call, that error becomes the result of the stream, so it has
    // the JSON format of a stream's error.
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
