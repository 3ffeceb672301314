//! Counts the bytes of the gRPC calls between members, for requests and responses in both
//! directions. It also notes whether a called member responds.
//!
//! [`MeteredClient`] wraps the client with which this member calls another one, and
//! [`MeteredService`] wraps the service that other members call.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use metastore_metrics::Counter;
use metastore_proto::peerpb::SENDER_KEY;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Code, Status};
use tower::Service;

use super::Peers;
use crate::peer_metrics::PeerMetrics;

const SNAPSHOT_PATH: &str = "/peerpb.Peer/Snapshot";

type ResponseFuture<E> = Pin<Box<dyn Future<Output = Result<Response<Body>, E>> + Send>>;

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

/// A service that counts the traffic with each calling member.
#[derive(Clone)]
pub struct MeteredService<S> {
    pub inner: S,
    /// The links to the other members, which have the metrics of each.
    pub peers: Arc<Peers>,
}

impl<S, B> Service<Request<Body>> for MeteredService<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible>,
    S::Future: Send + 'static,
    B: HttpBody<Data = Bytes, Error = Status> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture<Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if request.uri().path() == SNAPSHOT_PATH {
            let bytes = self.peers.snapshot_bytes.clone();
            request = request.map(|body| Body::new(SnapshotBody { body, bytes }));
        }

        let sender = request
            .headers()
            .get(SENDER_KEY)
            .and_then(|id| id.to_str().ok());
        let sender = sender.and_then(|id| id.parse().ok());
        // Requests of unknown members are not counted.
        let Some(metrics) = sender.and_then(|id| self.peers.metrics(id)) else {
            let response = self.inner.call(request);
            return Box::pin(async move { Ok(response.await?.map(Body::new)) });
        };

        let response = self
            .inner
            .call(request.map(|body| counted(body, &metrics, Direction::Received)));
        Box::pin(async move {
            let response = response.await?;
            Ok(response.map(|body| counted(Body::new(body), &metrics, Direction::Sent)))
        })
    }
}

impl<S: NamedService> NamedService for MeteredService<S> {
    const NAME: &'static str = S::NAME;
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Received,
    Sent,
}

/// A body whose frames are counted.
struct MeteredBody {
    body: Body,
    metrics: Arc<PeerMetrics>,
    direction: Direction,
}

fn counted(body: Body, metrics: &Arc<PeerMetrics>, direction: Direction) -> Body {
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

/// The body of a snapshot, whose bytes are counted as they arrive.
struct SnapshotBody {
    body: Body,
    bytes: Arc<Counter>,
}

impl HttpBody for SnapshotBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            self.bytes.add(bytes as u64);
        }
        Poll::Ready(frame)
    }
}
