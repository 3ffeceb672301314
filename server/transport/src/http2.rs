//! The settings of HTTP/2 for all listeners, and for clients of other clusters. The server uses
//! hyper, whose implementation of HTTP/2 is the crate h2.
//!
//! Guarantees: flow control slows a busy client down before it reaches a limit at which h2 closes
//! the connection, and the memory for unread data of a connection is limited.
//! `docs/decisions/0004-grpc-on-hyper.md` compares each limit with grpc-go's.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{Request, Version};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;
use tonic::transport::Endpoint;

/// Timeout for the headers of a request over HTTP/1.1, as in etcd.
pub const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Maximum size of the headers of a request or a response. Tokens can be long.
const MAX_HEADER_LIST_BYTES: u32 = 256 << 10;

/// The maximum number of calls that a client can open and cancel again before the listener has
/// taken them from h2. Beyond it, h2 closes the connection.
const MAX_PENDING_RESET_STREAMS: usize = 50_000;

/// The maximum number of streams that a listener refuses or resets for errors of the protocol, in
/// the whole life of a connection. Without a limit, the resets for a client that does not read
/// would accumulate.
const MAX_ERROR_RESET_STREAMS: usize = 50_000;

/// The cost in bytes that h2 counts for each unread DATA frame that is smaller than this, towards
/// the limit that `FlowControl::for_small_frames` describes.
const FRAME_COST_BYTES: u32 = 256;

/// The windows and the frame size for the data that one side receives.
#[derive(Clone, Copy, Debug)]
pub struct FlowControl {
    pub stream_window: u32,
    pub connection_window: u32,
    max_frame_bytes: u32,
}

impl FlowControl {
    /// The settings for requests of clients. They assume frames as small as four bytes: Go sends
    /// each renewal of a lease in a frame of 8 to 16 bytes, and the shortest message of gRPC has
    /// five.
    pub const CLIENT_REQUESTS: Self = Self::for_small_frames(256 << 10, 4);

    /// The settings for requests of other members, which are single messages and the large chunks
    /// of snapshots.
    pub const PEER_REQUESTS: Self = Self {
        stream_window: 8 << 20,
        connection_window: 32 << 20,
        // Frames are kept small, because only whole frames show that a snapshot makes progress on a
        // slow link.
        max_frame_bytes: 64 << 10,
    };

    /// The settings for responses of etcd's services. Each response contains a `ResponseHeader`, so
    /// frames of 16 bytes can be assumed.
    const RESPONSES: Self = Self::for_small_frames(4 << 20, 16);

    /// Returns settings with which a stream can fill its whole window with unread frames of
    /// `frame_bytes`. h2 closes the connection if unread frames cost more than half of the
    /// connection's window. hyper has no other setting for this limit, so that window is made
    /// large.
    const fn for_small_frames(stream_window: u32, frame_bytes: u32) -> Self {
        Self {
            stream_window,
            connection_window: 2 * (stream_window / frame_bytes) * FRAME_COST_BYTES,
            max_frame_bytes: 16 << 10,
        }
    }
}

/// The settings in which listeners differ.
#[derive(Clone, Copy, Debug)]
pub struct ListenerSettings {
    /// The windows for the requests.
    pub flow_control: FlowControl,
    pub max_concurrent_streams: u32,
    /// Idle time after which a client is pinged; `None` for never.
    pub keepalive_interval: Option<Duration>,
    pub keepalive_timeout: Duration,
}

impl ListenerSettings {
    /// Returns a server of HTTP/1.1 and HTTP/2 for a connection of the listener.
    pub fn server(&self) -> auto::Builder<TokioExecutor> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder
            .http1()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_READ_TIMEOUT);
        self.apply(&mut builder);
        builder
    }

    /// Configures HTTP/2 for a connection of the listener.
    pub fn apply<E>(&self, builder: &mut auto::Builder<E>) {
        builder
            .http2()
            .timer(TokioTimer::new())
            .auto_date_header(false)
            .initial_stream_window_size(self.flow_control.stream_window)
            .initial_connection_window_size(self.flow_control.connection_window)
            .max_frame_size(self.flow_control.max_frame_bytes)
            .max_concurrent_streams(self.max_concurrent_streams)
            .max_header_list_size(MAX_HEADER_LIST_BYTES)
            .max_pending_accept_reset_streams(MAX_PENDING_RESET_STREAMS)
            .max_local_error_reset_streams(MAX_ERROR_RESET_STREAMS)
            .keep_alive_interval(self.keepalive_interval)
            .keep_alive_timeout(self.keepalive_timeout);
    }
}

/// Returns whether a request on a port that also serves HTTP is a call of gRPC.
pub fn is_grpc<B>(request: &Request<B>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// Configures HTTP/2 for a client of etcd's services, which may read a stream slowly and cancel
/// many calls.
pub fn configure_client(endpoint: Endpoint) -> Endpoint {
    endpoint
        .initial_stream_window_size(FlowControl::RESPONSES.stream_window)
        .initial_connection_window_size(FlowControl::RESPONSES.connection_window)
        .http2_max_header_list_size(MAX_HEADER_LIST_BYTES)
        // h2 counts each late response to a cancelled call as an error, so these errors get no
        // limit.
        .http2_max_local_error_reset_streams(None)
}
