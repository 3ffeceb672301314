//! One endpoint with its connections.
//!
//! Guarantees: calls at a member that was replaced do not hang if it freezes.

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

use super::pool::{Pool, RESPONSE_TIMEOUT, SendError, Traffic, health_check};
use super::{MemberAccess, no_response};
use crate::leader::NO_LEADER;

/// Time between two health checks of a member that serves.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time that the calls at an unreachable member have to finish.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) enum Health {
    Serving,
    NoLeader,
    /// The member rejects requests for another reason, for example as a learner.
    Rejecting(Status),
    Unreachable(Status),
}

/// A member. It is used once: after it was replaced, the same endpoint gets a new one.
pub(super) struct Member {
    url: String,
    /// In the order of [`Traffic`].
    pools: [Arc<Pool>; 5],
    failure: Notify,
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
            // The endpoint can be another proxy, which does not have this service.
            Ok(Some(status)) if !matches!(status.code(), Code::Ok | Code::Unimplemented) => {
                Health::Rejecting(status)
            }
            Ok(_) => Health::Serving,
            Err(status) => Health::Unreachable(status),
        }
    }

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

    /// Ends the calls that can continue at another member.
    pub(super) fn close_repeatable_calls(&self) {
        self.pool(Traffic::Repeatable).close();
    }

    /// Checks a member that was replaced until its last call has ended.
    pub(super) async fn drain(self: Arc<Self>) {
        self.replaced.cancel();
        // A request that has a reference may still open a stream.
        while Arc::strong_count(&self) > 1 || self.pools.iter().any(|pool| pool.has_streams()) {
            match self.check_health().await {
                Health::Serving => {}
                Health::NoLeader | Health::Rejecting(_) => self.close_repeatable_calls(),
                Health::Unreachable(_) => {
                    // A member that stops has closed its port, but still finishes its requests.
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
