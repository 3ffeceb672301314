//! The proxy's view of one member: its endpoint, its connections and its health.
//!
//! The channel to the members sends all requests to one [`Member`]. The monitor checks the health
//! of that member, and replaces it when it fails, that is, sends new requests to another one; the
//! cluster's membership does not change. The replaced member is then drained: its remaining calls
//! may finish.
//!
//! Guarantees: if a member freezes after it was replaced, the calls that remain there do not hang.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use metastore_transport::stream::Stream;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::{Code, Status};

use super::access::MemberAccess;
use super::pool::{Pool, RESPONSE_TIMEOUT, SendError, Traffic, health_check};
use crate::leader::NO_LEADER;
use crate::status::no_response;

/// Time between two health checks of a member that serves.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time that the calls at an unreachable member have to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a health check.
pub(super) enum Health {
    Serving,
    NoLeader,
    /// The member rejects requests for another reason, for example as a learner.
    Rejecting(Status),
    Unreachable(Status),
}

/// A member with its connections. This value is used only once: if the proxy returns to an endpoint
/// that it has replaced, it creates a new `Member`.
pub(super) struct Member {
    url: String,
    /// One pool for each kind of [`Traffic`], in the order of the variants.
    pools: [Arc<Pool>; 5],
    /// Tells the monitor that a request has failed.
    failure: Notify,
    /// The token that is cancelled when another member takes over.
    replaced: CancellationToken,
}

impl Member {
    pub(super) fn new(url: &str, access: &MemberAccess) -> Arc<Self> {
        let traffic = [
            Traffic::Requests,
            Traffic::Repeatable,
            Traffic::Observers,
            Traffic::Snapshots,
            Traffic::HealthChecks,
        ];
        Arc::new(Self {
            url: url.to_owned(),
            pools: traffic.map(|traffic| Pool::new(url, access, traffic)),
            failure: Notify::new(),
            replaced: CancellationToken::new(),
        })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) fn pool(&self, traffic: Traffic) -> &Arc<Pool> {
        &self.pools[traffic as usize]
    }

    pub(super) async fn dial(&self) -> io::Result<Stream> {
        self.pool(Traffic::Requests).dial().await
    }

    /// Reports that the member was unavailable for a request.
    pub(super) fn report_failure(&self) {
        self.failure.notify_one();
    }

    pub(super) async fn wait_failure(&self) {
        self.failure.notified().await;
    }

    pub(super) async fn wait_replaced(&self) {
        self.replaced.cancelled().await;
    }

    pub(super) async fn check_health(&self) -> Health {
        let responded = timeout(RESPONSE_TIMEOUT, self.request_health()).await;
        match responded.unwrap_or_else(|_| Err(no_response())) {
            Ok(Some(status)) if status.message() == NO_LEADER => Health::NoLeader,
            // The endpoint can be another proxy, which answers the health service with
            // `Unimplemented`.
            Ok(Some(status)) if !matches!(status.code(), Code::Ok | Code::Unimplemented) => {
                Health::Rejecting(status)
            }
            Ok(_) => Health::Serving,
            Err(status) => Health::Unreachable(status),
        }
    }

    /// Sends a health check, and returns the status in the response, or `None` if the response has
    /// no status. An error means that there was no response.
    async fn request_health(&self) -> Result<Option<Status>, Status> {
        loop {
            let stream = self.pool(Traffic::HealthChecks).reserve().await?;
            match stream.send(health_check()).await {
                Ok(response) => return read_status(response).await,
                Err(SendError::NotSent(_)) => {}
                Err(SendError::Failed(status)) => return Err(status),
            }
        }
    }

    pub(super) fn close_spare_connections(&self) {
        self.pools.iter().for_each(|pool| pool.shrink());
    }

    /// Ends the calls that the proxy repeats at another member by itself, such as watches and
    /// renewals of leases.
    pub(super) fn close_repeatable_calls(&self) {
        self.pool(Traffic::Repeatable).close();
    }

    /// Marks the member as replaced, and keeps checking it until its last call has ended. If it
    /// rejects the check, the repeatable calls are ended. If it is unreachable, the other calls are
    /// ended as well, after `DRAIN_TIMEOUT`.
    pub(super) async fn drain(self: Arc<Self>) {
        self.replaced.cancel();

        // A request that still has a reference to the member may yet open a stream.
        while Arc::strong_count(&self) > 1 || self.pools.iter().any(|pool| pool.has_streams()) {
            match self.check_health().await {
                Health::Serving => {}
                Health::NoLeader | Health::Rejecting(_) => self.close_repeatable_calls(),
                Health::Unreachable(_) => {
                    // A member that is shutting down has closed its port, but still finishes its
                    // requests. So these get some time.
                    self.close_repeatable_calls();
                    sleep(DRAIN_TIMEOUT).await;
                    return self.pools.iter().for_each(|pool| pool.close());
                }
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Reads a response to its end, and returns its status. With TLS, etcd sends even an immediate
/// error in the trailers.
async fn read_status(response: http::Response<Body>) -> Result<Option<Status>, Status> {
    let (head, body) = response.into_parts();
    let body = body.collect().await?;
    let fields = body.trailers().unwrap_or(&head.headers);
    Ok(Status::from_header_map(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_status_is_read_from_the_headers_or_the_trailers() {
        let in_headers = Status::unavailable(NO_LEADER).into_http::<Body>();
        let trailers = std::future::ready(Some(Ok(in_headers.headers().clone())));
        let in_trailers = http::Response::new(Body::new(Body::empty().with_trailers(trailers)));
        for response in [in_headers, in_trailers] {
            let status = read_status(response).await.expect("a complete response");
            assert_eq!(status.expect("a status").message(), NO_LEADER);
        }
    }
}
