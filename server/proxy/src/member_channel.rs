//! The channel through which all services of the proxy send their requests to the members.
//!
//! All requests go to the same member, the current one. A background task checks that member, and
//! switches to another one when it fails.
//!
//! Guarantees: if the member is unreachable, does not respond or has no leader, requests go to
//! another one. A request that may have reached a member is never repeated.

mod access;
mod member;
mod members;
mod monitor;
mod pool;

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use metastore_proto::REQUIRE_AUTH_KEY;
use metastore_transport::stream::Stream;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::leader::LeaderState;
use crate::status::no_response;
pub use access::MemberAccess;
use member::Member;
use members::Members;
use monitor::Monitor;
pub(crate) use pool::Traffic;
use pool::{ReservedStream, SendError};

/// How long a request waits for a member that accepts a connection.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A channel to the members for one kind of requests. Each kind (`Traffic`) has its own
/// connections, so that slow or large responses do not delay others. Clones share the same
/// connections.
#[derive(Clone)]
pub(crate) struct MemberChannel {
    members: Arc<Members>,
    traffic: Traffic,
}

impl MemberChannel {
    /// Creates a channel whose current member is the first endpoint. It does not connect yet.
    ///
    /// # Errors
    /// An endpoint is invalid, or there is none.
    pub(crate) fn new(access: MemberAccess) -> anyhow::Result<Self> {
        Ok(Self {
            members: Arc::new(Members::new(access)?),
            traffic: Traffic::Requests,
        })
    }

    /// Returns a channel to the same members for another kind of requests.
    pub(crate) fn with_traffic(&self, traffic: Traffic) -> Self {
        Self {
            members: self.members.clone(),
            traffic,
        }
    }

    /// Replaces the current member whenever it fails, and reports to `leader` whether the cluster
    /// has a leader. This function never returns.
    pub(crate) async fn monitor(self, leader: LeaderState) {
        Monitor::new(self.members, leader).run().await;
    }

    /// Replaces the endpoints. The current member remains in use, even if it is not among them.
    pub(crate) fn set_endpoints(&self, endpoints: &[String]) {
        self.members.set_endpoints(endpoints);
    }

    /// Returns a channel to a member that does not exist.
    #[cfg(test)]
    pub(crate) fn unreachable() -> Self {
        let access = MemberAccess {
            endpoints: vec!["unix:///dev/null/member".to_owned()],
            ..MemberAccess::default()
        };
        Self::new(access).expect("valid")
    }

    /// Opens another connection to the current member, for requests that are not gRPC.
    pub(crate) async fn dial(&self) -> io::Result<Stream> {
        self.members.current().dial().await
    }

    /// Sends a request to the current member. A request that has certainly not left the proxy is
    /// tried again until [`WAIT_TIMEOUT`].
    async fn send(self, mut request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        if self.members.access.requires_auth {
            // With this header, the member refuses the call as long as authentication is disabled.
            let value = http::HeaderValue::from_static("true");
            request.headers_mut().insert(REQUIRE_AUTH_KEY, value);
        }

        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let (member, stream) = self.reserve_stream(deadline).await?;
            match stream.send(request).await {
                Ok(response) => {
                    if is_unavailable(&response) {
                        // This wakes the monitor, which looks for a better member.
                        member.report_failure();
                    }
                    return Ok(response);
                }
                Err(SendError::NotSent(unsent)) if Instant::now() < deadline => request = *unsent,
                Err(SendError::NotSent(_)) => return Err(Status::unavailable("connection closed")),
                Err(SendError::Failed(status)) => return Err(status),
            }
        }
    }

    /// Waits until the current member has a connection with a free stream. If the member is
    /// replaced meanwhile, the wait continues at the new one.
    async fn reserve_stream(
        &self,
        deadline: Instant,
    ) -> Result<(Arc<Member>, ReservedStream), Status> {
        let mut failure = None;
        let attempts = async {
            loop {
                let member = self.members.current();
                let reserved = tokio::select! {
                    biased;
                    reserved = member.pool(self.traffic).reserve() => reserved,
                    () = member.wait_replaced() => continue,
                };
                match reserved {
                    Ok(stream) => return (member, stream),
                    Err(status) => failure = Some(status),
                }

                member.report_failure();
                let _ = timeout(RETRY_INTERVAL, member.wait_replaced()).await;
            }
        };

        let reserved = timeout_at(deadline, attempts).await;
        reserved.map_err(|_| failure.unwrap_or_else(no_response))
    }
}

impl Service<http::Request<Body>> for MemberChannel {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Status>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        // The connection is chosen for each request.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

/// Returns whether the member has rejected the request with `Unavailable` (14), because it has no
/// leader or is about to stop.
fn is_unavailable(response: &http::Response<Body>) -> bool {
    let status = response.headers().get("grpc-status");
    status.is_some_and(|status| status == "14")
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_fails_with_the_reason_if_no_member_is_reachable() {
        let request = http::Request::new(Body::empty());
        let sent = MemberChannel::unreachable().send(request).await;
        let status = sent.expect_err("no member");
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("Not a directory"), "{status}");
    }
}
