//! Serves the ports for clients and for metrics while a member waits in a switch. The member
//! answers health probes itself, and forwards the other requests of clients to an etcd.
//!
//! A connection with TLS is handled in one of two ways. If etcd serves clients without a user, this
//! member terminates TLS and reads the requests. Otherwise, also if that is not known, the
//! connection passes to etcd unchanged, so that the client keeps its identity.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use metastore_transport::accept::{Acceptor, Connection, ServerStream};
use metastore_transport::access::set_allowed_origin;
use metastore_transport::authority_filter::AuthorityFilter;
use metastore_transport::clean_path::redirect_to_clean_path;
use metastore_transport::http_response::{http_error, not_found};
use metastore_transport::http2::is_grpc;
use metastore_transport::tls::EndpointKind;
use tonic::transport::Channel;

use crate::forward::forward;
use crate::health;
use crate::state::{AnonymousAccess, ClusterView, WaitingMember};
use crate::upstream::Transport;

const NOT_FORWARDED: &str = "the member waits for a majority, and this port serves only probes";

/// What a port of the member is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortRole {
    /// A port of `--listen-client-urls`, whose requests are forwarded.
    Clients,
    /// A port of `--listen-client-http-urls`. Members advertise neither these ports nor those for
    /// metrics, so there is no such port of etcd to forward to.
    Http,
    Metrics,
}

/// A client connection whose requests this member reads, instead of passing its TLS on.
#[derive(Clone)]
struct Client {
    role: PortRole,
    /// Whether the client uses TLS, whatever the connection to etcd does.
    is_secure: bool,
    /// How the requests of this client reach etcd.
    transport: Transport,
    channel: Channel,
}

impl WaitingMember {
    /// Serves a port until the future is dropped, which closes its connections. Until there is an
    /// etcd to forward to, clients wait in the listener's queue, as at any start.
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
        let is_secure = connection.detect_tls().await?;
        // Only client ports pass TLS on. The other ports forward nothing, so this member always
        // terminates TLS there.
        let transport = if !is_secure {
            self.view.borrow().transport_for_plaintext()
        } else if role != PortRole::Clients || self.access() == AnonymousAccess::Allowed {
            Transport::OwnTls
        } else {
            let etcd = self.connect(Transport::ClientTls).await;
            let etcd = etcd.map_err(io::Error::other)?;
            return connection.pass_tls_to(etcd).await;
        };

        let stream = connection.handshake(EndpointKind::Client).await?;
        let client = Client {
            role,
            is_secure,
            transport,
            channel: self.channel(transport),
        };
        self.serve_http(stream, client).await
    }

    /// Serves a connection until it ends. If its requests are forwarded with this member's
    /// certificate, it also ends when authentication is enabled. The client then connects again,
    /// and is passed to etcd with its own identity.
    async fn serve_http(self: &Arc<Self>, stream: ServerStream, client: Client) -> io::Result<()> {
        let uses_own_certificate =
            client.role == PortRole::Clients && client.transport == Transport::OwnTls;
        let member = self.clone();
        let service = service_fn(move |request: Request<Incoming>| {
            let member = member.clone();
            let client = client.clone();
            async move { Ok::<_, Infallible>(member.respond(client, request).await) }
        });

        let builder = self.options.http2.server();
        let stream = TokioIo::new(AuthorityFilter::new(stream));
        let is_denied = |view: &ClusterView| view.access == AnonymousAccess::Denied;
        tokio::select! {
            served = builder.serve_connection(stream, service) => served.map_err(io::Error::other),
            () = self.wait_for_view(is_denied), if uses_own_certificate => Ok(()),
        }
    }

    /// Responds to one request. It applies `--host-whitelist` and `--cors` as a running member
    /// does: not to gRPC, and not on the ports for metrics.
    async fn respond(&self, client: Client, request: Request<Incoming>) -> Response<Body> {
        if client.role == PortRole::Clients && is_grpc(&request) {
            return forward(self, client.transport, client.channel, request).await;
        }
        if client.role == PortRole::Metrics {
            return self.respond_http(client, request).await;
        }

        let access = &self.options.guards.access;
        if !client.is_secure
            && let Some(rejection) = access.check_host(&request)
        {
            return rejection;
        }
        let origin = access.allowed_origin(&request);
        let mut response = self.respond_http(client, request).await;
        set_allowed_origin(response.headers_mut(), origin);
        response
    }

    async fn respond_http(&self, client: Client, request: Request<Incoming>) -> Response<Body> {
        if let Some(redirect) = redirect_to_clean_path(&request, &[]) {
            redirect.map(Body::from)
        } else if let Some(response) = health::respond(self, request.uri()) {
            response
        } else if client.role != PortRole::Clients {
            http_error(StatusCode::SERVICE_UNAVAILABLE, NOT_FORWARDED)
        } else if self.options.guards.can_forward(request.uri().path()) {
            forward(self, client.transport, client.channel, request).await
        } else {
            not_found()
        }
    }

    async fn wait_for_view(&self, condition: impl FnMut(&ClusterView) -> bool) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.view.subscribe().wait_for(condition).await;
    }
}
