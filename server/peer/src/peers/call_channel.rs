//! One HTTP/2 connection for gRPC calls to another member, such as votes and snapshots. The
//! connection is opened again when it has ended.
//!
//! This replaces tonic's channel, from which it differs in three ways: it tells whether it is open,
//! all waiting calls share one attempt to connect, and it does not stay connected to another server
//! that has taken over the member's former address.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::dial::{Connect, first_reachable};

/// A channel to one member, which connects at its first use. All clones share the same connection.
#[derive(Clone)]
pub struct CallChannel(Arc<Inner>);

struct Inner {
    connect: Connect,
    urls: Arc<ArcSwap<Vec<String>>>,
    idle_timeout: Duration,
    runtime: Handle,
    state: Mutex<State>,
    closed: Notify,
}

type ConnectFuture = Shared<BoxFuture<'static, Result<Arc<Connection>, Status>>>;

enum State {
    Disconnected,
    Connecting(ConnectFuture),
    Connected(Arc<Connection>),
}

struct Connection {
    sender: SendRequest<Body>,
    /// Whether the server has accepted a call, which shows that it is the expected member.
    is_confirmed: AtomicBool,
}

impl CallChannel {
    /// Creates a channel that is served on `runtime`. `idle_timeout` is how long its connection may
    /// receive nothing before it is closed.
    pub fn new(
        connect: Connect,
        urls: Arc<ArcSwap<Vec<String>>>,
        idle_timeout: Duration,
        runtime: Handle,
    ) -> Self {
        Self(Arc::new(Inner {
            connect,
            urls,
            idle_timeout,
            runtime,
            state: Mutex::new(State::Disconnected),
            closed: Notify::new(),
        }))
    }

    /// Returns whether there is a connection on which the member has accepted a call.
    pub(super) fn is_open(&self) -> bool {
        matches!(&*self.0.state.lock(), State::Connected(connection) if connection.is_confirmed.load(Relaxed))
    }

    /// Resolves when a connection has ended since the previous call.
    pub(super) async fn wait_closed(&self) {
        self.0.closed.notified().await;
    }

    async fn send(self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        // The connector chooses the address; the request only needs a valid authority.
        let mut uri = std::mem::take(request.uri_mut()).into_parts();
        uri.scheme = Some(Scheme::HTTP);
        uri.authority = Some(Authority::from_static("peer.metastore"));
        *request.uri_mut() = Uri::from_parts(uri).map_err(unavailable)?;

        let connection = self.connection().await?;
        let response = connection.sender.clone().send_request(request);
        let response = response.await.map_err(unavailable)?;

        // Only a failed call has its gRPC status in the headers; a successful one has it in the
        // trailers. A server that has never accepted a call may not be the member, so the
        // connection is given up, and the next call connects again.
        if response.status().is_success() && !response.headers().contains_key(Status::GRPC_STATUS) {
            connection.is_confirmed.store(true, Relaxed);
        } else if !connection.is_confirmed.load(Relaxed) {
            self.0.forget(&Arc::downgrade(&connection));
        }
        Ok(response.map(Body::new))
    }

    /// Returns the open connection, or waits for the attempt to open one.
    async fn connection(&self) -> Result<Arc<Connection>, Status> {
        let connecting = {
            let mut state = self.0.state.lock();
            match &*state {
                State::Connected(connection) if !connection.sender.is_closed() => {
                    return Ok(connection.clone());
                }
                State::Connecting(connecting) => connecting.clone(),
                State::Connected(_) | State::Disconnected => {
                    // The attempt continues when the caller gives up, because a lookup may take
                    // longer than a call.
                    let task = self.0.runtime.spawn(self.0.clone().connect());
                    let connecting = task
                        .map(|result| result.map_err(unavailable)?)
                        .boxed()
                        .shared();
                    *state = State::Connecting(connecting.clone());
                    connecting
                }
            }
        };
        connecting.await
    }
}

impl Inner {
    async fn connect(self: Arc<Self>) -> Result<Arc<Connection>, Status> {
        let handshake = async {
            let stream = first_reachable(&self.connect, &self.urls.load_full()).await;
            let stream = TokioIo::new(stream.map_err(unavailable)?);
            self.settings().handshake(stream).await.map_err(unavailable)
        };
        let (sender, task) = handshake
            .await
            .inspect_err(|_| *self.state.lock() = State::Disconnected)?;

        let connection = Arc::new(Connection {
            sender,
            is_confirmed: AtomicBool::new(false),
        });
        *self.state.lock() = State::Connected(connection.clone());

        let channel = Arc::downgrade(&self);
        let served = Arc::downgrade(&connection);
        self.runtime.spawn(async move {
            // An error of the connection can be ignored here, because the calls in progress report
            // it.
            let _ = task.await;
            if let Some(channel) = channel.upgrade() {
                channel.forget(&served);
            }
        });
        Ok(connection)
    }

    fn settings(&self) -> Builder<TokioExecutor> {
        let mut builder = Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            // The ping is sent after two fifths of the idle timeout, and its response may take the
            // rest.
            .keep_alive_interval(self.idle_timeout / 5 * 2)
            .keep_alive_timeout(self.idle_timeout / 5 * 3)
            .keep_alive_while_idle(true)
            // h2 counts each late response to a cancelled call as an error, and would close the
            // connection.
            .max_local_error_reset_streams(None)
            .initial_stream_window_size(8 << 20)
            .initial_connection_window_size(32 << 20);
        builder
    }

    /// Stops sending calls over a connection. It then ends after the calls in progress.
    fn forget(&self, connection: &Weak<Connection>) {
        let mut state = self.state.lock();
        if matches!(&*state, State::Connected(current) if Arc::as_ptr(current) == connection.as_ptr())
        {
            *state = State::Disconnected;
        }
        self.closed.notify_one();
    }
}

impl Service<Request<Body>> for CallChannel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

/// Converts an error to the status `Unavailable`. The text is that of the innermost cause, which
/// describes what the operating system or the other side has rejected.
fn unavailable(error: impl std::error::Error) -> Status {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    Status::unavailable(cause.to_string())
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;

    use futures::future::join_all;
    use hyper::server::conn::http2;
    use hyper::service::service_fn;
    use tokio::task::JoinSet;

    use super::*;
    use crate::dial::PeerStream;

    /// Returns a channel whose server rejects the path `/rejected`, and the server's task for each
    /// connection.
    fn channel() -> (CallChannel, Arc<Mutex<JoinSet<hyper::Result<()>>>>) {
        let connections = Arc::new(Mutex::new(JoinSet::new()));
        let tasks = connections.clone();
        let connect: Connect = Arc::new(move |_| {
            let (client, server) = tokio::io::duplex(1 << 16);
            let respond = service_fn(|request: Request<hyper::body::Incoming>| {
                ready(Ok::<_, Infallible>(match request.uri().path() {
                    "/rejected" => Status::failed_precondition("rejected").into_http(),
                    _ => Response::new(Body::empty()),
                }))
            });
            let builder = http2::Builder::new(TokioExecutor::new());
            tasks
                .lock()
                .spawn(builder.serve_connection(TokioIo::new(server), respond));
            Box::pin(async { Ok(Box::new(client) as Box<dyn PeerStream>) })
        });
        let urls = Arc::new(ArcSwap::from_pointee(vec!["http://there".to_owned()]));
        (
            CallChannel::new(connect, urls, Duration::from_secs(5), Handle::current()),
            connections,
        )
    }

    async fn call(channel: &CallChannel, path: &str) {
        let request = Request::post(path).body(Body::empty()).expect("a request");
        channel.clone().send(request).await.expect("a response");
    }

    #[tokio::test(start_paused = true)]
    async fn stays_only_with_a_server_that_has_accepted_a_call() {
        let (channel, connections) = channel();
        for (path, is_open, count) in [
            ("/rejected", false, 1),
            ("/accepted", true, 2),
            ("/rejected", true, 2),
        ] {
            call(&channel, path).await;
            assert_eq!(
                (channel.is_open(), connections.lock().len()),
                (is_open, count)
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn keeps_one_idle_connection_and_reports_its_end() {
        let (channel, connections) = channel();
        join_all((0..10).map(|_| call(&channel, "/accepted"))).await;
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert_eq!((channel.is_open(), connections.lock().len()), (true, 1));
        connections.lock().abort_all();
        channel.wait_closed().await;
        assert!(!channel.is_open());
        call(&channel, "/accepted").await;
        assert_eq!((channel.is_open(), connections.lock().len()), (true, 2));
    }
}
