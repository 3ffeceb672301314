//! Wraps the gRPC service that other members call on the peer port, and adds the bytes of each call
//! to the metrics of the calling member. It also counts the bytes of arriving snapshots, which show
//! that a transfer makes progress.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body as HttpBody, Frame};
use metastore_member_id::MemberId;
use metastore_metrics::Counter;
use metastore_proto::peerpb::SENDER_KEY;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::Peers;
use super::metered_transport::{Direction, ResponseFuture, counted};

const SNAPSHOT_PATH: &str = "/peerpb.Peer/Snapshot";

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
        let sender = sender.and_then(|id| id.parse().ok()).map(MemberId::new);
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
