//! Serves the JSON gateway over a WebSocket, like etcd's `grpc-websocket-proxy`. The gateway passes
//! a request to [`accept`] if it is a WebSocket handshake.
//!
//! A WebSocket carries one call. The client's messages form the JSON body of the request, and each
//! line of the response becomes a message to the client.
//!
//! Browsers cannot set headers for a WebSocket, so the token is in the subprotocols
//! `Bearer, <token>` or in the cookie `token`.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{Either, select};
use futures::{Sink, SinkExt, Stream, StreamExt};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderMap, HeaderValue, SEC_WEBSOCKET_ACCEPT,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use hyper_util::rt::TokioIo;
use metastore_grpc::{Body, MAX_SMALL_BYTES};
use metastore_transport::http_response::http_error;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};

use super::call::respond;
use super::messages::{BodyText, max_text_bytes};
use crate::connection::{ConnectionInfo, ConnectionState, RequestBody};
use crate::interceptor::Interceptor;

/// Maximum time to wait for the client to close the connection after the last response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether a request is a WebSocket handshake.
pub(super) fn is_websocket_request(headers: &HeaderMap) -> bool {
    let has = |name, expected: &str| {
        let values = headers
            .get_all(name)
            .iter()
            .filter_map(|value| value.to_str().ok());
        let mut tokens = values.flat_map(|value| value.split(','));
        tokens.any(|token| token.trim().eq_ignore_ascii_case(expected))
    };
    has(CONNECTION, "upgrade") && has(UPGRADE, "websocket")
}

/// Accepts a WebSocket and handles its messages in a separate task until either side closes it.
pub(super) fn accept(
    interceptor: &Arc<Interceptor>,
    mut request: Request<RequestBody>,
    connection_info: ConnectionInfo<'_>,
) -> Response<Body> {
    let key = match check(&request) {
        Ok(key) => key,
        Err(status) => return http_error(status, status.canonical_reason().unwrap_or_default()),
    };

    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, key);
    let protocols = request.headers().get(SEC_WEBSOCKET_PROTOCOL);
    if protocols.is_some_and(|protocols| protocols.as_bytes().starts_with(b"Bearer")) {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }

    let upgraded = hyper::upgrade::on(&mut request);
    let interceptor = interceptor.clone();
    let connection = connection_info.state;
    connection_info.upgrades.spawn(async move {
        let Ok(upgraded) = upgraded.await else { return };
        // Longer messages cannot be valid requests.
        let longest = Some(max_text_bytes(interceptor.message_limit));
        let config = WebSocketConfig::default()
            .read_buffer_size(MAX_SMALL_BYTES)
            .max_message_size(longest)
            .max_frame_size(longest);
        let stream = TokioIo::new(upgraded);
        let socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;

        let path = request.uri().path().to_owned();
        let headers = forwarded(request.headers());
        tokio::select! {
            biased;
            // The WebSocket is closed if the budget for requests needs the memory of this
            // connection.
            () = connection.wait_evicted() => {}
            () = run_socket(&interceptor, &path, &headers, &connection, socket) => {}
        }
    });
    response
}

/// Checks the handshake and returns the response to the client's key.
/// Only version 13 of the protocol is accepted.
pub(super) fn check<B>(request: &Request<B>) -> Result<HeaderValue, StatusCode> {
    let headers = request.headers();
    if request.method() != Method::GET {
        return Err(StatusCode::METHOD_NOT_ALLOWED);
    }

    let version = headers.get(SEC_WEBSOCKET_VERSION);
    let has_version = version.is_some_and(|version| version == "13");
    let key = headers.get(SEC_WEBSOCKET_KEY);
    let key = key.filter(|key| has_version && !key.is_empty());
    key.and_then(|key| HeaderValue::try_from(derive_accept_key(key.as_bytes())).ok())
        .ok_or(StatusCode::BAD_REQUEST)
}

/// Returns the headers for the call that a WebSocket carries. They contain only the token of the
/// handshake. A token in the cookie takes precedence over one in the subprotocols.
pub(super) fn forwarded(headers: &HeaderMap) -> HeaderMap {
    let text = |value: &HeaderValue| value.to_str().map(str::to_owned).ok();
    let protocols = headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(text);
    let protocol =
        protocols.and_then(|protocols| Some(protocols.split_once("Bearer,")?.1.trim().to_owned()));

    let cookies = headers.get_all(COOKIE).iter().filter_map(text);
    let cookies: Vec<_> = cookies.collect();
    let mut pairs = cookies.iter().flat_map(|cookies| cookies.split(';'));
    let cookie = pairs.find_map(|pair| pair.trim().strip_prefix("token=").map(str::to_owned));

    let token = cookie
        .or(protocol)
        .map(|token| HeaderValue::try_from(format!("Bearer {token}")));
    let mut forwarded = HeaderMap::new();
    if let Some(Ok(token)) = token {
        forwarded.insert(AUTHORIZATION, token);
    }
    forwarded
}

type Failure = tokio_tungstenite::tungstenite::Error;

/// Transfers text in both directions until the client closes the connection or the response ends.
async fn run_socket<S>(
    interceptor: &Arc<Interceptor>,
    path: &str,
    headers: &HeaderMap,
    connection: &Arc<ConnectionState>,
    socket: S,
) where
    S: Stream<Item = Result<Message, Failure>>
        + Sink<Message, Error = Failure>
        + Unpin
        + Send
        + 'static,
{
    let (mut sender, mut receiver) = socket.split();
    let (mut text, pieces) = mpsc::channel::<Bytes>(0);

    let reading = async {
        while let Some(Ok(message)) = receiver.next().await {
            // The received bytes no longer count as unread data in the budget for requests.
            connection.requests.mark_consumed();
            if message.is_close() {
                return;
            }
            if message.is_text() || message.is_binary() {
                // A failure to send means that the call needs no more messages. The loop still
                // continues, to detect when the client closes the connection.
                let _ = text.send(message.into_data()).await;
                let _ = text.send(Bytes::from_static(b"\n")).await;
            }
        }
    };

    let writing = async {
        let text = BodyText {
            pieces: pieces.map(Ok).boxed(),
            length: None,
            connection_budget: connection.requests.clone(),
        };
        let mut body = respond(interceptor, &Method::POST, path, headers, connection, text)
            .await
            .into_body();

        let mut kind = Data::Text;
        loop {
            // A large response arrives in slices, which become the fragments of one message. The
            // response of a unary method ends without a line break.
            let mut text = match poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                // If the body ends in the middle of a message, an empty last fragment completes
                // that message.
                None if kind == Data::Continue => Bytes::new(),
                _ => break,
            };

            let is_line = text.ends_with(b"\n");
            text.truncate(text.len() - usize::from(is_line));
            let is_final = is_line || body.is_end_stream();

            // The budget for responses regards the slice as not yet taken by the client as long as
            // `text` exists. So a clone is sent, and `text` lives until the sending has ended.
            let fragment = Frame::message(text.clone(), OpCode::Data(kind), is_final);
            if sender.send(Message::Frame(fragment)).await.is_err() {
                return;
            }
            kind = if is_final { Data::Text } else { Data::Continue };
        }

        // The client may already be disconnected.
        let _ = sender.close().await;
    };

    let reading = pin!(reading);
    let writing = pin!(writing);
    if let Either::Right(((), reading)) = select(reading, writing).await {
        // Both sides should send a close frame. Otherwise the last messages can get lost.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, reading).await;
    }
}
