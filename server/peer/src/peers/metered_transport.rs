//! Counts the bytes of the gRPC calls between members, for requests and responses in both
//! directions. It also notes whether a called member responds.
//!
//! [`MeteredClient`] wraps the client with which this member calls another one.
//! `metered_service.rs` counts the calls of other members in the same way.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;

use crate::peer_metrics::PeerMetrics;

pub(super) type ResponseFuture<E> = Pin<Box<dyn Future<Output = Result<Response<Body>, E>> + Send>>;

/// A client that counts the traffic with one member.
#[derive(Clone)]
pub struct MeteredClient<S> {
    pub inner: S,
    pub metrics: Arc<PeerMetrics>,
}

impl<S> Service<Request<Body>> for MeteredClient<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = ResponseFuture<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let metrics = self.metrics.clone();
        let response = self
            .inner
            .call(request.map(|body| counted(body, &metrics, Direction::Sent)));

        Box::pin(async move {
            match response.await {
                Ok(response) => {
                    // A process that does not take part in raft responds with this status on its
                    // peer port.
                    if response.status() == http::StatusCode::SERVICE_UNAVAILABLE {
                        metrics.mark_unreachable();
                    } else {
                        metrics.mark_active();
                    }
                    Ok(response.map(|body| counted(body, &metrics, Direction::Received)))
                }
                Err(error) => {
                    metrics.mark_unreachable();
                    Err(error)
                }
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Received,
    Sent,
}

/// A body whose frames are counted.
struct MeteredBody {
    body: Body,
    metrics: Arc<PeerMetrics>,
    direction: Direction,
}

/// Wraps a body so that its bytes are added to the metrics of a member.
pub(super) fn counted(body: Body, metrics: &Arc<PeerMetrics>, direction: Direction) -> Body {
    Body::new(MeteredBody {
        body,
        metrics: metrics.clone(),
        direction,
    })
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));

        match (&frame, self.direction) {
            (Some(Ok(frame)), direction) => {
                let bytes = frame.data_ref().map_or(0, Bytes::len);
                match direction {
                    Direction::Received => self.metrics.received(bytes),
                    Direction::Sent => self.metrics.sent(bytes),
                }
            }
            // A cancelled stream does not mean that the member is unreachable.
            (Some(Err(status)), Direction::Received) if status.code() != Code::Cancelled => {
                self.metrics.receive_failed();
            }
            _ => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
