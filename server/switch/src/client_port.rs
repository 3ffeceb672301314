//! Serves the ports for clients and for metrics during the wait.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use metastore_transport::accept::{Acceptor, Connection, ServerStream};
use metastore_transport::authority_filter::AuthorityFilter;
use metastore_transport::http_response::http_error;
use metastore_transport::tls::EndpointKind;

use crate::forward::forward;
use crate::health;
use crate::state::{AnonymousAccess, ClusterView, WaitingMember};
use crate::upstream::Transport;

const NOT_FORWARDED: &str = "the member waits for a majority, and this port serves only probes";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortRole {
    Clients,
    /// A port for metrics, or only for HTTP. Members do not advertise these, so there is none to forward to.
    Probes,
}

impl WaitingMember {
    /// Serves a port until the future is dropped, which closes its connections. Until there is an etcd to forward to, clients
    /// wait in the listener's queue, as at any start.
    pub async fn serve(self: &Arc<Self>, port: Acceptor<'_>, role: PortRole) -> Infallible {
        if role == PortRole::Clients {
            self.wait_for_view(|view| view.accepts_clients).await;
        }
        let serving = port.serve(|connection| {
            let member = self.clone();
            async move {
                if let Err(error) = member.serve_connection(connection, role).await {
                    tracing::debug!(%error, "client connection ended");
                }
            }
        });
        serving.await
    }

    async fn serve_connection(
        self: Arc<Self>,
        mut connection: Connection,
        role: PortRole,
    ) -> io::Result<()> {
        let transport = if !connection.detect_tls().await? {
            self.view.borrow().transport_for_plaintext()
        } else if role == PortRole::Probes || self.access() == AnonymousAccess::Allowed {
            Transport::OwnTls
        } else {
            let etcd = self.connect(Transport::ClientTls).await;
            let mut etcd = etcd.map_err(io::Error::other)?;
            tokio::io::copy_bidirectional(&mut connection.into_raw(), &mut etcd).await?;
            return Ok(());
        };
        let stream = connection.handshake(EndpointKind::Client).await?;
        self.serve_http(stream, role, transport).await
    }

    /// Serves a connection until it ends. One that is forwarded with this member's certificate also ends when authentication
    /// is enabled, so that its client connects again, with its own identity.
    async fn serve_http(
        self: &Arc<Self>,
        stream: ServerStream,
        role: PortRole,
        transport: Transport,
    ) -> io::Result<()> {
        let (member, channel) = (self.clone(), self.channel(transport));
        let service = service_fn(move |request: Request<Incoming>| {
            let (member, channel) = (member.clone(), channel.clone());
            async move {
                let local = health::respond(&member, request.uri());
                Ok::<_, Infallible>(match (local, role) {
                    (Some(response), _) => response,
                    (None, PortRole::Clients) => {
                        forward(&member, transport, channel, request).await
                    }
                    (None, PortRole::Probes) => {
                        http_error(StatusCode::SERVICE_UNAVAILABLE, NOT_FORWARDED)
                    }
                })
            }
        });
        let builder = self.options.http2.server();
        let stream = TokioIo::new(AuthorityFilter::new(stream));
        let uses_own_certificate = role == PortRole::Clients && transport == Transport::OwnTls;
        let is_denied = |view: &ClusterView| view.access == AnonymousAccess::Denied;
        tokio::select! {
            served = builder.serve_connection(stream, service) => served.map_err(io::Error::other),
            () = self.wait_for_view(is_denied), if uses_own_certificate => Ok(()),
        }
    }

    async fn wait_for_view(&self, condition: impl FnMut(&ClusterView) -> bool) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.view.subscribe().wait_for(condition).await;
    }
}
