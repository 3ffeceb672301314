//! Accepts the connections of a listener, and performs their TLS handshakes. The peer port, the
//! gRPC proxy and a member that waits for its switch use this.
//!
//! Guarantees: each connection counts towards a limit, its handshake has a timeout, and a rejected
//! certificate is logged.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::connection_limit::{ConnectionLimit, Limited};
use crate::listen::BoundListener;
use crate::stream::{Stream, starts_with_tls};
use crate::tls::{EndpointKind, HANDSHAKE_TIMEOUT, ServerTls};

/// A connection without TLS (`Left`), or one with TLS after its handshake (`Right`).
pub type ServerStream = Either<Limited<Stream>, Box<TlsStream<Limited<Stream>>>>;

pub struct Acceptor<'l> {
    pub listener: &'l BoundListener,
    /// The TLS configuration. It is used only if a URL of the listener has TLS.
    pub tls: Option<Arc<ServerTls>>,
    pub limit: Arc<ConnectionLimit>,
}

impl Acceptor<'_> {
    /// Waits for the next connection. The future may be dropped at any time.
    pub async fn accept(&self) -> Connection {
        let listener = self.listener;
        let accepted = self.limit.accept(|context| listener.poll_accept(context));
        let accepted = accepted.await;
        Connection {
            remote: accepted.get_ref().1,
            stream: accepted.map(|(stream, _)| stream),
            tls: if listener.accepts_tls() {
                self.tls.clone()
            } else {
                None
            },
            needs_detection: listener.accepts_tls() && listener.accepts_plaintext(),
        }
    }

    /// Serves each connection in a task, until the future is dropped, which closes them.
    pub async fn serve<F>(&self, serve_connection: impl Fn(Connection) -> F) -> Infallible
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        loop {
            let connection = self.accept().await;
            // Release the tasks of the connections that have ended.
            while tasks.try_join_next().is_some() {}
            tasks.spawn(serve_connection(connection));
        }
    }
}

/// A connection from which nothing has been read.
pub struct Connection {
    stream: Limited<Stream>,
    remote: SocketAddr,
    tls: Option<Arc<ServerTls>>,
    /// Whether the port accepts both TLS and plaintext, and the first byte has not yet shown which
    /// one the client uses.
    needs_detection: bool,
}

impl Connection {
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Returns whether the connection begins with a TLS handshake.
    ///
    /// # Errors
    /// Fails if the port accepts both TLS and plaintext, and the client sends no first byte in
    /// time.
    pub async fn detect_tls(&mut self) -> io::Result<bool> {
        if let Stream::Tcp(tcp) = self.stream.get_ref()
            && self.needs_detection
            && !timeout(HANDSHAKE_TIMEOUT, starts_with_tls(tcp)).await??
        {
            self.tls = None;
        }
        self.needs_detection = false;
        Ok(self.tls.is_some())
    }

    /// Performs the TLS handshake, if there is one.
    ///
    /// # Errors
    /// Fails if the connection is broken or was rejected. A rejection is already logged.
    pub async fn handshake(mut self, kind: EndpointKind) -> io::Result<ServerStream> {
        self.detect_tls().await?;
        Ok(match self.tls {
            Some(tls) => Either::Right(Box::new(tls.accept(kind, self.stream, self.remote).await?)),
            None => Either::Left(self.stream),
        })
    }

    /// Leaves the TLS handshake to `server`, and passes the bytes unchanged until the connection
    /// ends. Of this port's TLS options, only the lowest allowed version still applies.
    ///
    /// # Errors
    /// Fails if the connection has no TLS, is broken, or was rejected. A rejection is already
    /// logged.
    pub async fn pass_tls_to(self, server: Stream) -> io::Result<()> {
        let tls = self.tls.ok_or(io::ErrorKind::InvalidInput)?;
        tls.pass(self.stream, server, self.remote).await
    }
}
