//! The channel through which all services of the proxy send their requests to the members.
//!
//! All requests go to the same member, the current one. A background task checks that member, and
//! switches to another one when it fails.
//!
//! Guarantees: if the member is unreachable, does not respond or has no leader, requests go to
//! another one. A request that may have reached a member is never repeated.

mod member;
mod monitor;
mod pool;

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use metastore_proto::REQUIRE_AUTH_KEY;
use metastore_transport::stream::Stream;
use metastore_transport::tls::PeerClientTls;
use metastore_transport::url::{self, Url};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;

use crate::leader::LeaderState;
use member::Member;
use monitor::Monitor;
pub(crate) use pool::Traffic;
use pool::{ReservedStream, SendError};

/// How long a request waits for a member that accepts a connection.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How the proxy reaches the members.
#[derive(Clone, Default)]
pub struct MemberAccess {
    /// The client endpoints of the members, as URLs or as `host:port`.
    pub endpoints: Vec<String>,
    /// TLS for the connections to the members, if it is configured.
    pub tls: Option<PeerClientTls>,
    /// Idle time after which a ping is sent; `None` for the default.
    pub keepalive_time: Option<Duration>,
    pub keepalive_timeout: Duration,
    /// Whether pings are sent while no request is in progress.
    pub pings_while_idle: bool,
    /// Whether members must refuse all calls while authentication is disabled. etcd and earlier
    /// versions of this server ignore that demand.
    pub requires_auth: bool,
}

/// A channel to the members for one kind of requests. Clones share the same connections.
#[derive(Clone)]
pub(crate) struct MemberChannel {
    members: Arc<Members>,
    traffic: Traffic,
}

struct Members {
    access: MemberAccess,
    urls: Mutex<Vec<String>>,
    /// The member that receives new requests.
    current: Mutex<Arc<Member>>,
}

impl MemberChannel {
    /// Creates a channel whose current member is the first endpoint. It does not connect yet.
    ///
    /// # Errors
    /// An endpoint is invalid, or there is none.
    pub(crate) fn new(access: MemberAccess) -> anyhow::Result<Self> {
        let urls = member_urls(&access.endpoints, access.tls.is_some())?;
        anyhow::ensure!(!urls.is_empty(), "no available endpoints");

        let members = Members {
            current: Mutex::new(Member::new(&urls[0], &access)),
            urls: Mutex::new(urls),
            access,
        };
        Ok(Self {
            members: Arc::new(members),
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

    /// Replaces the endpoints. The current member remains in use.
    pub(crate) fn set_endpoints(&self, endpoints: &[String]) {
        match member_urls(endpoints, self.members.access.tls.is_some()) {
            Ok(urls) if !urls.is_empty() => *self.members.urls.lock() = urls,
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "ignored the client URLs of the members"),
        }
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
            let value = http::HeaderValue::from_static("true");
            request.headers_mut().insert(REQUIRE_AUTH_KEY, value);
        }

        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let (member, stream) = self.reserve_stream(deadline).await?;
            match stream.send(request).await {
                Ok(response) => {
                    if is_unavailable(&response) {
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

impl Members {
    fn current(&self) -> Arc<Member> {
        self.current.lock().clone()
    }

    /// Returns a new `Member` for each endpoint other than that of `member`. They are not connected
    /// yet.
    fn others(&self, member: &Member) -> Vec<Arc<Member>> {
        let urls = self.urls.lock();
        let others = urls.iter().filter(|url| *url != member.url());
        others.map(|url| Member::new(url, &self.access)).collect()
    }

    /// Sends new requests to `member`. Calls in progress stay at the previous member as long as it
    /// serves.
    fn switch_to(&self, member: Arc<Member>) {
        tracing::info!(endpoint = member.url(), "switched to another member");
        let previous = std::mem::replace(&mut *self.current.lock(), member);
        tokio::spawn(previous.drain());
    }
}

/// Returns whether the member has rejected the request with `Unavailable` (14), because it has no
/// leader or is about to stop.
fn is_unavailable(response: &http::Response<Body>) -> bool {
    let status = response.headers().get("grpc-status");
    status.is_some_and(|status| status == "14")
}

/// Returns whether another member would respond with the same code, so that a retry is useless.
pub(crate) fn is_permanent(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::Unimplemented
            | Code::FailedPrecondition
            | Code::OutOfRange
    )
}

fn no_response() -> Status {
    Status::unavailable("the member does not respond")
}

/// Returns the status for a request that has failed without a response. Its text has all causes of
/// the error.
fn status_of(error: &(dyn Error + 'static)) -> Status {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| (*error).source()) {
        text = format!("{text}: {cause}");
    }
    Status::new(Code::Unavailable, text)
}

/// Adds the scheme to endpoints without one, as etcd's client does: `https` if TLS is configured.
fn member_urls(endpoints: &[String], has_tls: bool) -> Result<Vec<String>, url::Error> {
    let url = |endpoint: &String| {
        let endpoint = endpoint.trim().trim_end_matches('/');
        let has_scheme = endpoint.contains("://") || endpoint.starts_with("unix");
        let url = match (has_scheme, has_tls) {
            (true, _) => endpoint.to_owned(),
            (false, true) => format!("https://{endpoint}"),
            (false, false) => format!("http://{endpoint}"),
        };
        Url::parse(&url).map(|url| url.as_str().to_owned())
    };
    endpoints.iter().map(url).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_without_a_scheme_use_tls_if_it_is_configured() {
        let urls = |has_tls| {
            let endpoints = [
                "m1:2379",
                "http://m2:2379/",
                "https://m3:2379",
                "unix:///run/m4",
            ];
            let urls = member_urls(&endpoints.map(str::to_owned), has_tls).expect("valid");
            urls.into_iter().next().expect("several")
        };
        assert_eq!(urls(false), "http://m1:2379");
        assert_eq!(urls(true), "https://m1:2379");
        let invalid = member_urls(&["m1".to_owned()], false).expect_err("no port");
        assert!(invalid.to_string().contains("host:port"), "{invalid}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_fails_with_the_reason_if_no_member_is_reachable() {
        let request = http::Request::new(Body::empty());
        let sent = MemberChannel::unreachable().send(request).await;
        let status = sent.expect_err("no member");
        assert_eq!(status.code(), Code::Unavailable);
        assert!(status.message().contains("Not a directory"), "{status}");
    }
}
