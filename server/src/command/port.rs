//! Serves a port of a process that is not a member: a port of the gRPC proxy, or the metrics port
//! of `metastore backup`. A port serves gRPC and HTTP, with or without TLS.
//!
//! Guarantees that the port is closed at once when the process stops, and that requests in progress
//! have a limited time to finish.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use metastore_grpc::{ConnectionBudget, MeteredStream, RequestBudget, Windows, refusal_response};
use metastore_transport::accept::{Acceptor, Connection};
use metastore_transport::authority_filter::AuthorityFilter;
use metastore_transport::connection_limit::ConnectionLimit;
use metastore_transport::http2::{FlowControl, ListenerSettings};
use metastore_transport::listen::BoundListener;
use metastore_transport::tls::{EndpointKind, ServerTls};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::freed_memory::Purger;
use crate::memory_limit::MemoryLimit;

/// The time that requests in progress have to finish when the process stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The options for the connections that a port accepts.
#[derive(Clone, Copy)]
pub(super) struct ConnectionOptions {
    pub(super) max_concurrent_streams: u32,
    /// The idle time after which a client is pinged, or `None` for never.
    pub(super) keepalive_interval: Option<Duration>,
    pub(super) keepalive_timeout: Duration,
    pub(super) logs_requests: bool,
}

pub(super) struct Port {
    pub(super) listener: BoundListener,
    pub(super) tls: Option<Arc<ServerTls>>,
    pub(super) router: Router,
    /// Limits the number of connections. All ports of the process share it.
    pub(super) limit: Arc<ConnectionLimit>,
    /// Limits the memory of requests. All ports of the process share it.
    pub(super) budget: Arc<RequestBudget>,
    pub(super) options: ConnectionOptions,
}

/// Returns the budget for the requests of all ports. Also starts a task that adjusts the budget,
/// and the purging of freed memory, whenever the memory limit of the process changes.
pub(super) fn start_budget() -> Arc<RequestBudget> {
    let mut limit = MemoryLimit::detect().unwrap_or_default();
    let windows = Windows {
        stream_bytes: FlowControl::CLIENT_REQUESTS.stream_window as usize,
        connection_bytes: FlowControl::CLIENT_REQUESTS.connection_window as usize,
    };
    let budget = RequestBudget::new(limit.request_bytes(), windows);

    let resized = budget.clone();
    let purger = Purger::start(limit);
    tokio::spawn(async move {
        loop {
            limit = limit.wait_changed().await;
            resized.resize(limit.request_bytes());
            purger.set_limit(limit);
        }
    });
    budget
}

impl Port {
    /// Serves clients until `stop` is cancelled, and returns when all connections are closed.
    pub(super) async fn serve(self, stop: CancellationToken) {
        let acceptor = Acceptor {
            listener: &self.listener,
            tls: self.tls,
            limit: self.limit,
        };

        let connections = TaskTracker::new();
        while let Some(connection) = stop.run_until_cancelled(acceptor.accept()).await {
            let router = self.router.clone();
            let stop = stop.clone();
            let budget = self.budget.connection();
            let serving = serve_connection(connection, router, budget, self.options, stop);
            connections.spawn(serving);
        }

        // The listener is closed first, so that new clients are refused while the others finish.
        drop(self.listener);
        connections.close();
        connections.wait().await;
    }
}

/// Serves one connection until it ends, until `stop` is cancelled, or until the budget for requests
/// evicts it to reclaim its memory.
async fn serve_connection(
    connection: Connection,
    router: Router,
    budget: ConnectionBudget,
    options: ConnectionOptions,
    stop: CancellationToken,
) {
    let remote = connection.remote();
    let handshake = connection.handshake(EndpointKind::Client);
    let Some(Ok(stream)) = stop.run_until_cancelled(handshake).await else {
        return;
    };

    // Each request counts towards the budget, which can refuse it. The handlers find the
    // connection's part of the budget in the extensions of the request.
    let routes = TowerToHyperService::new(router);
    let request_budget = budget.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        if options.logs_requests {
            tracing::info!(remote_addr = %remote, method = request.uri().path(), "received request");
        }
        let response = request_budget.meter_request(request).map(|mut request| {
            request.extensions_mut().insert(request_budget.clone());
            routes.call(request)
        });
        async move {
            match response {
                Ok(response) => response.await,
                Err(status) => Ok(refusal_response(&status).map(Body::new)),
            }
        }
    });

    let settings = ListenerSettings {
        flow_control: FlowControl::CLIENT_REQUESTS,
        max_concurrent_streams: options.max_concurrent_streams,
        keepalive_interval: options.keepalive_interval,
        keepalive_timeout: options.keepalive_timeout,
    };
    let builder = settings.server();
    // `MeteredStream` connects the socket to the budget. `AuthorityFilter` replaces an invalid
    // `:authority`, which some gRPC clients send and the HTTP/2 library would reject.
    let stream = TokioIo::new(MeteredStream::new(
        AuthorityFilter::new(stream),
        budget.clone(),
    ));
    let mut connection = pin!(builder.serve_connection(stream, service));

    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = budget.wait_evicted(Some(remote)) => return,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(DRAIN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = served {
        tracing::debug!(remote_addr = %remote, %error, "client connection ended");
    }
}
