//! A port of the gRPC proxy: gRPC and HTTP, with or without TLS.
//!
//! Guarantees: when the proxy stops, the port is closed at once, and requests in progress have a limited time to finish.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use metastore_transport::authority_filter::AuthorityFilter;
use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::ServerTls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Timeout for the headers of a request over HTTP/1.1.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for finishing requests when the proxy stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Options of the connections of clients.
#[derive(Clone, Copy)]
pub(super) struct ConnectionOptions {
    pub(super) max_concurrent_streams: u32,
    /// Idle time after which a client is pinged; `None` for never.
    pub(super) keepalive_interval: Option<Duration>,
    pub(super) keepalive_timeout: Duration,
    pub(super) logs_requests: bool,
}

pub(super) struct Port {
    pub(super) listener: BoundListener,
    pub(super) tls: Option<ServerTls>,
    pub(super) router: Router,
    pub(super) limit: Arc<ConnectionLimit>,
    pub(super) options: ConnectionOptions,
}

impl Port {
    /// Serves clients until `stop`, and returns when all connections are closed.
    pub(super) async fn serve(self, stop: CancellationToken) {
        let Self {
            listener,
            tls,
            router,
            limit,
            options,
        } = self;
        let connections = TaskTracker::new();
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = limit.accept(|context| listener.poll_accept(context)) => accepted,
            };
            let remote = accepted.get_ref().1;
            let stream = accepted.map(|(stream, _)| stream);
            let (tls, router, stop) = (tls.clone(), router.clone(), stop.clone());
            connections.spawn(connection(stream, remote, tls, router, options, stop));
        }
        drop(listener);
        connections.close();
        connections.wait().await;
    }
}

async fn connection<S>(
    stream: S,
    remote: SocketAddr,
    tls: Option<ServerTls>,
    router: Router,
    options: ConnectionOptions,
    stop: CancellationToken,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Some(tls) = tls else {
        return serve_http(stream, remote, router, options, stop).await;
    };
    let accepted = tokio::select! {
        () = stop.cancelled() => return,
        accepted = tls.accept_peer(stream, remote) => accepted,
    };
    // The TLS code has already logged a rejection.
    if let Ok(stream) = accepted {
        serve_http(stream, remote, router, options, stop).await;
    }
}

async fn serve_http<S>(
    stream: S,
    remote: SocketAddr,
    router: Router,
    options: ConnectionOptions,
    stop: CancellationToken,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let routes = TowerToHyperService::new(router);
    let service = service_fn(move |request: Request<Incoming>| {
        if options.logs_requests {
            tracing::info!(remote_addr = %remote, method = request.uri().path(), "received request");
        }
        routes.call(request)
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_READ_TIMEOUT);
    let settings = ListenerSettings {
        flow_control: FlowControl::CLIENT_REQUESTS,
        max_concurrent_streams: options.max_concurrent_streams,
        keepalive_interval: options.keepalive_interval,
        keepalive_timeout: options.keepalive_timeout,
    };
    settings.apply(&mut builder);
    let stream = TokioIo::new(AuthorityFilter::new(stream));
    let mut connection = pin!(builder.serve_connection(stream, service));
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(DRAIN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = served {
        tracing::debug!(remote_addr = %remote, %error, "client connection ended");
    }
}
