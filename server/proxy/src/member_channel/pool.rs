//! The proxy's HTTP/2 connections to one member, for one kind of requests.
//!
//! For each request, the caller first reserves a stream in a [`Pool`], and then sends the request
//! on that stream. The pool opens a further connection when the existing ones have no free stream.
//!
//! Guarantees: a request does not wait for the end of another one, as long as the number of
//! requests is at most [`MAX_CONNECTIONS`] times the member's `--max-concurrent-streams`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, TE};
use http::uri::{PathAndQuery, Scheme};
use http::{HeaderValue, Method, Uri};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::rt::Executor;
use hyper_util::rt::{TokioIo, TokioTimer};
use metastore_transport::dial::{Dialer, Timeouts};
use metastore_transport::stream::Stream;
use parking_lot::Mutex;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;

use super::access::MemberAccess;
use crate::caller::REQUIRE_LEADER;
use crate::status::{no_response, status_of};

/// Timeout for connecting to a member, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that has not responded to a health check after this time counts as frozen.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long sent data may stay unacknowledged before the connection counts as lost.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// The default idle time before a ping. Without pings, a watch would never notice that its
/// connection is broken. Go uses TCP keepalives for this.
const DEFAULT_KEEPALIVE_TIME: Duration = Duration::from_secs(30);
const MAX_CONNECTIONS: usize = 128;
/// The flow-control window of a connection. It is large, because h2 ends a connection if its unread
/// small frames, counted as 256 bytes each, exceed half of this window.
const CONNECTION_WINDOW: u32 = 64 << 20;
const STREAM_WINDOW: u32 = 2 << 20;
/// The window of each stream of [`Traffic::Observers`]. With this window and [`MAX_OBSERVERS`]
/// streams on a connection, their unread responses stay below that limit of h2.
const OBSERVER_WINDOW: u32 = 32 << 10;
const MAX_OBSERVERS: usize = 100;
/// The authority in the URI of each request. Any valid name will do, because the dialer chooses the
/// address.
const AUTHORITY: &str = "members.metastore";

/// The kinds of requests. Requests of different kinds never share a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Requests that the proxy cannot repeat.
    Requests,
    /// Requests and streams that the proxy repeats at another member. They end as soon as their
    /// member fails.
    Repeatable,
    /// Streams of small responses, which are read at the pace of their clients: those of
    /// `Election.Observe`.
    Observers,
    /// Large responses, which are read at the pace of their clients. Each has its own connection.
    Snapshots,
    /// Health checks, which must not wait behind large responses.
    HealthChecks,
}

pub(super) struct Pool {
    url: String,
    traffic: Traffic,
    dialer: Dialer,
    builder: Builder<ConnectionTasks>,
    tasks: ConnectionTasks,
    connections: Mutex<Vec<Arc<Connection>>>,
    /// The lock that is held while a connection is opened, so that only one is opened at a time.
    connecting: Arc<AsyncMutex<()>>,
}

/// A connection of the pool. Each reference to it besides that of the pool is a [`ReservedStream`],
/// so the reference count gives the number of streams.
struct Connection {
    sender: SendRequest<Body>,
    max_streams: usize,
}

/// A stream of a connection. It is free again when the response is dropped.
pub(super) struct ReservedStream(Arc<Connection>);

/// Why a request has no response.
pub(super) enum SendError {
    /// The connection was closed before the request was sent, so the request can be sent again.
    NotSent(Box<http::Request<Body>>),
    /// The member may have received the request.
    Failed(Status),
}

/// Runs the tasks of the connections until the token is cancelled.
#[derive(Clone, Default)]
struct ConnectionTasks(CancellationToken);

impl Pool {
    pub(super) fn new(url: &str, access: &MemberAccess, traffic: Traffic) -> Arc<Self> {
        let timeouts = Timeouts {
            connect: CONNECT_TIMEOUT,
            write: WRITE_TIMEOUT,
        };

        let stream_window = match traffic {
            Traffic::Observers => OBSERVER_WINDOW,
            _ => STREAM_WINDOW,
        };

        let tasks = ConnectionTasks::default();
        let mut builder = Builder::new(tasks.clone());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(access.keepalive_time.unwrap_or(DEFAULT_KEEPALIVE_TIME))
            .keep_alive_timeout(access.keepalive_timeout)
            .keep_alive_while_idle(access.pings_while_idle)
            .initial_stream_window_size(stream_window)
            .initial_connection_window_size(CONNECTION_WINDOW)
            // h2 resets a stream after a protocol error, and by default closes the connection after
            // many such resets. That limit is removed, because h2 also counts a late response to a
            // call that its client has cancelled.
            .max_local_error_reset_streams(None);

        Arc::new(Self {
            url: url.to_owned(),
            traffic,
            dialer: Dialer::new(access.tls.clone(), None, timeouts),
            builder,
            tasks,
            connections: Mutex::default(),
            connecting: Arc::default(),
        })
    }

    /// Reserves a stream. Opens another connection if each existing one has as many streams as it
    /// may.
    ///
    /// # Errors
    /// The member is unreachable, or does not respond.
    pub(super) async fn reserve(self: &Arc<Self>) -> Result<ReservedStream, Status> {
        if let Some(stream) = self.reserve_existing() {
            return Ok(stream);
        }

        // Another request may have opened a connection while this one has waited for the lock.
        let connecting = self.connecting.clone().lock_owned().await;
        if let Some(stream) = self.reserve_existing() {
            return Ok(stream);
        }

        // A separate task connects, so that the next request can use the connection if this one is
        // cancelled.
        let pool = self.clone();
        let connected = tokio::spawn(async move {
            let _connecting = connecting;
            let connection = timeout(RESPONSE_TIMEOUT, pool.connect()).await;
            let connection = Arc::new(connection.map_err(|_| no_response())??);
            pool.connections.lock().push(connection.clone());
            Ok(ReservedStream(connection))
        });
        connected.await.map_err(|error| status_of(&error))?
    }

    fn reserve_existing(&self) -> Option<ReservedStream> {
        let mut connections = self.connections.lock();
        connections.retain(|connection| !connection.sender.is_closed());

        let has_space =
            |connection: &&Arc<Connection>| streams(connection) < connection.max_streams;
        let mut chosen = connections.iter().find(has_space);
        if chosen.is_none() && connections.len() >= MAX_CONNECTIONS {
            // The request waits in this connection until one of its streams ends.
            chosen = connections
                .iter()
                .min_by_key(|connection| streams(connection));
        }
        chosen.cloned().map(ReservedStream)
    }

    async fn connect(&self) -> Result<Connection, Status> {
        let stream = self.dial().await.map_err(|error| status_of(&error))?;
        let handshake = self.builder.handshake(TokioIo::new(stream)).await;
        let (mut sender, mut connection) = handshake.map_err(|error| status_of(&error))?;

        // A health check shows that the member runs, because the kernel also accepts connections
        // for a frozen process. The member's settings precede its first response, so its limit of
        // streams is known afterwards.
        let response = tokio::select! {
            response = sender.send_request(health_check()) => response,
            _ = &mut connection => return Err(Status::unavailable("connection closed")),
        };
        response.map_err(|error| status_of(&error))?;

        let max_streams = match self.traffic {
            Traffic::Observers => MAX_OBSERVERS,
            Traffic::Snapshots => 1,
            _ => usize::MAX,
        };
        let max_streams = max_streams.min(connection.current_max_send_streams());
        self.tasks.execute(connection);
        Ok(Connection {
            sender,
            max_streams,
        })
    }

    /// Opens a connection that does not belong to the pool.
    pub(super) async fn dial(&self) -> io::Result<Stream> {
        self.dialer.connect(&self.url).await
    }

    /// Closes the connections without streams, except for the first one.
    pub(super) fn shrink(&self) {
        let mut is_first = true;
        let mut connections = self.connections.lock();
        connections.retain(|connection| std::mem::take(&mut is_first) || streams(connection) > 0);
    }

    pub(super) fn has_streams(&self) -> bool {
        let connections = self.connections.lock();
        connections.iter().any(|connection| streams(connection) > 0)
    }

    /// Closes all connections, and also each one that is opened later. Their calls fail.
    pub(super) fn close(&self) {
        self.tasks.0.cancel();
    }
}

fn streams(connection: &Arc<Connection>) -> usize {
    Arc::strong_count(connection) - 1
}

impl ReservedStream {
    /// Sends a request, and returns the response as soon as its headers have arrived.
    pub(super) async fn send(
        self,
        mut request: http::Request<Body>,
    ) -> Result<http::Response<Body>, SendError> {
        let path = request.uri().path_and_query().cloned();
        *request.uri_mut() = member_uri(path.unwrap_or_else(|| PathAndQuery::from_static("/")));

        let sent = self.0.sender.clone().try_send_request(request).await;
        let response = sent.map_err(|mut error| match error.take_message() {
            Some(request) => SendError::NotSent(Box::new(request)),
            None => SendError::Failed(status_of(error.error())),
        })?;

        // The body of the response keeps the stream reserved.
        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let _reserved = &self;
                frame
            }))
        }))
    }
}

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for ConnectionTasks {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

fn member_uri(path: PathAndQuery) -> Uri {
    let uri = Uri::builder().scheme(Scheme::HTTP).authority(AUTHORITY);
    uri.path_and_query(path).build().expect("valid parts")
}

/// Returns a request that needs no permission, and that a member without a leader rejects. Pings
/// cannot replace this request: etcd disconnects a client that sends more than one in five seconds.
pub(super) fn health_check() -> http::Request<Body> {
    let empty_message = Bytes::from_static(&[0; 5]);
    let mut request = http::Request::new(Body::new(Full::new(empty_message)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = member_uri(PathAndQuery::from_static("/grpc.health.v1.Health/Check"));
    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(TE, HeaderValue::from_static("trailers"));
    headers.insert(REQUIRE_LEADER, HeaderValue::from_static("true"));
    request
}
