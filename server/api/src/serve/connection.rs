//! Serves a single client connection, in a task that the listener has spawned for it.
//!
//! The task waits for the first byte, runs the TLS handshake if there is one, and gives the stream
//! to hyper. It passes each gRPC request to the interceptor, and each other request to the HTTP
//! endpoints.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, ok};
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use hyper::body::{Body as _, Incoming};
use hyper::service::Service;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use metastore_grpc::{self as grpc, Body, MeteredBody, MeteredStream};
use metastore_transport::authority_filter::AuthorityFilter;
use metastore_transport::connection_limit::Limited;
use metastore_transport::http2::{FlowControl, ListenerSettings, is_grpc};
use metastore_transport::tls::HANDSHAKE_TIMEOUT;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::io::{InspectReader, InspectWriter};
use tokio_util::sync::CancellationToken;

use super::settings::{ConnectionOptions, ListenerRole, TlsSource};
use crate::client_api::ClientApi;
use crate::connection::{
    ConnectionEvent, ConnectionInfo, ConnectionState, HEADER_READ_TIMEOUT, HeaderTimer,
    KeepaliveTimer, PingPacer, ReadAhead, RequestBody, RequestExecutor, Socket,
    UpgradedConnections, buffer_writes,
};
use crate::http::EndpointSet;

/// Maximum number of headers of an HTTP/1.1 request. Go limits only their size.
const MAX_HEADERS: usize = 1_000;
/// Timeout for the first byte of a client that may use plaintext, as in grpc-go.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(120);

type ClientSocket = ReadAhead<Limited<Socket>>;

/// The state that all connections of a port share.
pub(super) struct ConnectionContext {
    pub(super) options: ConnectionOptions,
    pub(super) api: Arc<ClientApi>,
    pub(super) tls: Option<Arc<dyn TlsSource>>,
    pub(super) traffic: ListenerRole,
    /// The token that tells the connections to finish their requests in progress.
    pub(super) stop: CancellationToken,
    /// The token that tells the connections to close immediately. It is cancelled when the time for
    /// finishing their requests is over.
    pub(super) kill: CancellationToken,
    pub(super) upgrades: UpgradedConnections,
}

struct ClientIdentity {
    /// Whether the client uses TLS.
    secure: bool,
    /// The common name of the client's verified certificate.
    name: Option<Arc<str>>,
}

impl ConnectionContext {
    /// Serves the connection until it is closed.
    ///
    /// Each step has a separate boxed future. So an open connection does not keep the memory of its
    /// handshake, and a connection without TLS does not need the memory for TLS.
    pub(super) async fn serve(self: Arc<Self>, socket: Limited<Socket>) {
        let _open = self.api.exporter.metrics.connections.track();
        let remote = socket.get_ref().remote();
        // Only spans use the local address.
        let is_traced = self.api.interceptor.tracing.is_enabled();
        let local = is_traced.then(|| socket.get_ref().local()).flatten();

        let accepted_at = Instant::now();
        let first = tokio::select! {
            () = self.stop.cancelled() => return,
            first = timeout(self.first_byte_timeout(), self.is_secure(socket.get_ref())) => first,
        };
        let Ok(Ok(secure)) = first else {
            return;
        };

        let socket = ReadAhead::new(socket);
        let Some(tls) = self.tls.as_ref().filter(|_| secure) else {
            let client = ClientIdentity { secure, name: None };
            return Box::pin(self.serve_http(socket, &remote, local, client)).await;
        };

        // On a port that requires TLS, the wait for the first byte counts as part of the handshake.
        let start = if tls.accepts_plaintext() {
            Instant::now()
        } else {
            accepted_at
        };
        let deadline = start + HANDSHAKE_TIMEOUT;
        let accepted = Box::pin(self.accept_tls(tls.as_ref(), socket, &remote, deadline)).await;
        if let Some((stream, client)) = accepted {
            Box::pin(self.serve_http(stream, &remote, local, client)).await;
        }
    }

    /// Returns how long a new connection may be silent. On a port that requires TLS, the first byte
    /// is a part of the handshake.
    fn first_byte_timeout(&self) -> Duration {
        match &self.tls {
            Some(tls) if !tls.accepts_plaintext() => HANDSHAKE_TIMEOUT,
            _ => FIRST_BYTE_TIMEOUT,
        }
    }

    /// Runs the TLS handshake, and logs the reason if it fails. The returned stream is boxed,
    /// because each future that it passes through would otherwise keep a kilobyte for it.
    async fn accept_tls(
        &self,
        tls: &dyn TlsSource,
        socket: ClientSocket,
        remote: &str,
        deadline: Instant,
    ) -> Option<(Box<TlsStream<ClientSocket>>, ClientIdentity)> {
        let accept = TlsAcceptor::from(tls.config()).accept(socket);
        let accepted = tokio::select! {
            () = self.kill.cancelled() => return None,
            accepted = timeout_at(deadline, accept) => accepted,
        };

        let error = match accepted {
            Ok(Ok(stream)) => {
                let certificates = stream.get_ref().1.peer_certificates();
                let name = certificates
                    .and_then(<[_]>::first)
                    .and_then(|certificate| tls.common_name(certificate))
                    .map(Arc::from);
                return Some((Box::new(stream), ClientIdentity { secure: true, name }));
            }
            // A client that just disconnects during the handshake is not logged.
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::UnexpectedEof => return None,
            Ok(Err(error)) => tls.handshake_text(&error),
            Err(_) => "TLS handshake timed out".to_owned(),
        };

        tracing::warn!(
            remote_addr = remote,
            error,
            "rejected connection on client endpoint"
        );
        None
    }

    /// Serves a connection without TLS that does not come from a socket.
    pub(super) async fn serve_stream<S>(self: Arc<Self>, stream: S)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let client = ClientIdentity {
            secure: false,
            name: None,
        };
        self.serve_http(stream, "", None, client).await;
    }

    /// Waits for the first byte and returns whether the client uses TLS.
    async fn is_secure(&self, socket: &Socket) -> std::io::Result<bool> {
        socket.readable().await?;
        match &self.tls {
            Some(tls) if tls.accepts_plaintext() => socket.begins_tls().await,
            tls => Ok(tls.is_some()),
        }
    }

    /// Serves HTTP/1.1 or HTTP/2 on `stream`, whichever the client speaks, until the connection
    /// ends.
    async fn serve_http<S>(
        self: &Arc<Self>,
        stream: S,
        remote: &str,
        local: Option<SocketAddr>,
        client: ClientIdentity,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let requests = RequestExecutor::default();
        let state = Arc::new(ConnectionState::new(
            client.name.clone(),
            remote.parse().ok(),
            self.api.clients.clone(),
            self.api.exporter.requests.connection(),
            self.api.exporter.responses.clone(),
        ));
        self.add_events(&requests, state.clone());
        let service = ConnectionService(Arc::new(RequestHandler {
            local,
            port: self.clone(),
            client,
            state: state.clone(),
            executor: requests.clone(),
        }));

        let header_timer = HeaderTimer::default();
        let keepalive_timer = KeepaliveTimer::new();
        let mut builder = builder(&self.options, requests.clone(), header_timer.clone());
        builder.http2().timer(keepalive_timer.clone());

        // The wrappers are listed from the socket towards hyper. They replace an invalid
        // `:authority`, count the data for the budget for requests, restart the timeouts, count the
        // client's bytes, buffer the writes, and delay the acknowledgements of pings.
        let stream = MeteredStream::new(AuthorityFilter::new(stream), state.requests.clone());
        let reader = state.clone();
        let stream = InspectReader::new(stream, move |bytes: &[u8]| {
            header_timer.received();
            keepalive_timer.received();
            reader.count(|client| client.received_bytes.add(bytes.len() as u64));
        });
        let writer = state.clone();
        let stream = InspectWriter::new(stream, move |bytes: &[u8]| {
            writer.count(|client| client.sent_bytes.add(bytes.len() as u64));
        });
        let (stream, sender) = buffer_writes(stream);
        let stream = PingPacer::new(stream);

        let connection =
            pin!(builder.serve_connection_with_upgrades(TokioIo::new(stream), service));
        let result = requests
            .run(
                connection,
                |connection| connection.graceful_shutdown(),
                |context| sender.poll_send(context),
            )
            .await;
        if let Some(Err(error)) = result {
            tracing::debug!(remote_addr = remote, error, "client connection ended");
        }
    }

    /// Adds the events that end a connection to its executor. The connection stops gracefully when
    /// the port stops. It is closed at once when the port kills it, or when the budget for requests
    /// needs its memory.
    fn add_events(&self, requests: &RequestExecutor, state: Arc<ConnectionState>) {
        let stop = self.stop.clone();
        requests.add(async move {
            stop.cancelled().await;
            ConnectionEvent::Stop
        });

        let kill = self.kill.clone();
        requests.add(async move {
            kill.run_until_cancelled(state.wait_evicted()).await;
            ConnectionEvent::Kill
        });
    }
}

/// The future of a request. It is boxed, because hyper moves it several times, and would otherwise
/// keep its memory until the response is sent. For a watch, that can be as long as the connection.
type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

struct ConnectionService(Arc<RequestHandler>);

impl Service<Request<Incoming>> for ConnectionService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, mut request: Request<Incoming>) -> ResponseFuture {
        if let Some(local) = self.0.local {
            request.extensions_mut().insert(local);
        }
        self.0.clone().handle(request)
    }
}

/// Handles the requests of one connection.
struct RequestHandler {
    /// The local address of the connection, for spans. It is set only if tracing is enabled.
    local: Option<SocketAddr>,
    port: Arc<ConnectionContext>,
    client: ClientIdentity,
    state: Arc<ConnectionState>,
    executor: RequestExecutor,
}

impl RequestHandler {
    /// Counts a request in the budget for requests, and selects its handler by its protocol and the
    /// role of the listener.
    fn handle(self: Arc<Self>, request: Request<Incoming>) -> ResponseFuture {
        let request = match self.state.requests.meter_request(request) {
            Ok(request) => request,
            Err(status) => return Box::pin(ok(grpc::refusal_response(&status))),
        };

        match self.port.traffic {
            ListenerRole::Both | ListenerRole::Grpc if is_grpc(&request) => {
                self.handle_grpc(request)
            }
            ListenerRole::Grpc => {
                let content_type = request
                    .headers()
                    .get(CONTENT_TYPE)
                    .and_then(|value| value.to_str().ok());
                Box::pin(ok(grpc::unsupported_media_type(
                    content_type.unwrap_or_default(),
                )))
            }
            ListenerRole::Both | ListenerRole::Http => self.handle_http(request, EndpointSet::All),
            ListenerRole::Metrics => self.handle_http(request, EndpointSet::Metrics),
        }
    }

    /// Starts a gRPC call. The headers are read before the future is created, so that the future
    /// does not contain them, and the next request reuses their memory.
    fn handle_grpc(self: Arc<Self>, request: Request<MeteredBody>) -> ResponseFuture {
        let interceptor = &self.port.api.interceptor;
        let name = self.client.name.as_ref();

        match interceptor.accept(request, name, &self.state) {
            Ok((mut call, mut request_stream)) if call.is_unary() => Box::pin(async move {
                let interceptor = &self.port.api.interceptor;
                let response = interceptor
                    .respond_unary(&mut call, &mut request_stream)
                    .await;
                Ok(self.answered(response))
            }),
            Ok((call, request_stream)) => Box::pin(
                interceptor
                    .clone()
                    .respond_stream(call, request_stream)
                    .map(Ok),
            ),
            Err(rpc_error) => Box::pin(ok(grpc::status_response(&rpc_error.into()))),
        }
    }

    #[inline(never)]
    fn handle_http(
        self: Arc<Self>,
        request: Request<MeteredBody>,
        served: EndpointSet,
    ) -> ResponseFuture {
        Box::pin(async move {
            let connection = ConnectionInfo {
                secure: self.client.secure,
                client: self.client.name.as_ref(),
                state: self.state.clone(),
                upgrades: &self.port.upgrades,
            };

            let endpoints = &self.port.api.endpoints;
            let request = RequestBody::wrap(request);
            Ok(self.answered(endpoints.handle_request(request, served, connection).await))
        })
    }

    /// Tells the executor the size of a response, so that it knows when a batch must be written.
    fn answered(&self, response: Response<Body>) -> Response<Body> {
        let bytes = response.body().size_hint().lower();
        self.executor
            .answered(usize::try_from(bytes).unwrap_or(usize::MAX));
        response
    }
}

/// Configures hyper for one connection.
fn builder(
    options: &ConnectionOptions,
    requests: RequestExecutor,
    header_timer: HeaderTimer,
) -> auto::Builder<RequestExecutor> {
    let mut builder = auto::Builder::new(requests).title_case_headers(true);
    builder
        .http1()
        .timer(header_timer)
        .max_headers(MAX_HEADERS)
        .header_read_timeout(HEADER_READ_TIMEOUT)
        .title_case_headers(true);

    let settings = ListenerSettings {
        flow_control: FlowControl::CLIENT_REQUESTS,
        max_concurrent_streams: options.max_concurrent_streams,
        keepalive_interval: options.keepalive_interval,
        keepalive_timeout: options.keepalive_timeout,
    };

    settings.apply(&mut builder);
    builder
}
