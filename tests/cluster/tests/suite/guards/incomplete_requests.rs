//! Announces more large messages on one connection than a budget for requests has room for.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use hyper::body::{Body, Frame};
use tonic::Status;
use tonic::transport::Channel;
use tower::ServiceExt;

const MESSAGE_BYTES: u32 = 1_400_000;
/// More than the largest budget admits, or lets wait, for one connection.
const REQUESTS: usize = 400;
/// A port with a budget refuses a request as soon as it has read its length.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(15);
/// A member and a proxy send this text with different codes.
const REFUSAL: &str = "etcdserver: too many requests";

pub(super) enum Reaction {
    Refused,
    /// The port waits for all messages.
    Waits,
    NoSuchMethod,
}

/// A body that has only the prefix of a message, and does not end.
struct Prefix(Option<Bytes>);

impl Body for Prefix {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.0.take() {
            Some(prefix) => Poll::Ready(Some(Ok(Frame::data(prefix)))),
            None => Poll::Pending,
        }
    }
}

/// Returns how the port reacts to incomplete calls of `method`.
pub(super) async fn send(channel: Channel, method: &str) -> Result<Reaction> {
    let prefix = Bytes::from([&[0][..], &MESSAGE_BYTES.to_be_bytes()].concat());
    let mut responses = FuturesUnordered::new();
    for _ in 0..REQUESTS {
        let request = http::Request::post(method)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(tonic::body::Body::new(Prefix(Some(prefix.clone()))))?;
        responses.push(channel.clone().oneshot(request));
    }

    let Ok(first) = tokio::time::timeout(REFUSAL_TIMEOUT, responses.next()).await else {
        return Ok(Reaction::Waits);
    };
    let response = first.and_then(Result::ok);
    let status = response.and_then(|response| Status::from_header_map(response.headers()));
    Ok(match status.as_ref().map(Status::message) {
        Some(REFUSAL) => Reaction::Refused,
        _ => Reaction::NoSuchMethod,
    })
}
