//! The routes that raft serves on the peer port. Other members use gRPC for rare calls, and upgrade
//! an HTTP request to a connection of frames for entries, heartbeats and proposals.

use axum::extract::Request;
use axum::routing::get;
use metastore_peer::{
    IncomingPeer, MAX_MESSAGE_BYTES, MeteredService, PATH, PeerHeaderCheck, PeerUpgrade,
};
use metastore_proto::peerpb::peer_server::PeerServer;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;

use super::RaftHandle;
use crate::peer_check::admission::admit;

impl RaftHandle {
    /// Returns the check of the cluster id and the member id in the headers of a request.
    fn peer_header_check(&self) -> PeerHeaderCheck {
        let replica = &self.replica;
        PeerHeaderCheck::new(replica.peers.cluster_id(), replica.shared.member_id)
    }

    /// Returns the routes of the peer port: gRPC calls and connections.
    pub fn peer_routes(&self) -> Routes {
        let server = PeerServer::from_arc(self.service.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let calls = Routes::new(MeteredService {
            inner: InterceptedService::new(server, self.peer_header_check()),
            peers: self.replica.peers.clone(),
        });
        let this = self.clone();
        let connections = get(move |request: Request| async move { this.connect(request).await });
        calls.into_axum_router().route(PATH, connections).into()
    }

    /// Responds to a request for a connection, and serves the connection if it was accepted.
    async fn connect(&self, request: Request) -> http::Response<String> {
        let (response, upgrade) = PeerUpgrade::accept(&self.peer_header_check(), request);
        let Some(upgrade) = upgrade else {
            return response;
        };
        // The request is refused if another process runs as the sender's member, as after a machine
        // was cloned.
        if let Err(status) = admit(&self.replica, upgrade.from).await {
            return upgrade.refuse(status.message());
        }

        self.runtime.spawn(self.clone().serve_connection(upgrade));
        response
    }

    async fn serve_connection(self, upgrade: PeerUpgrade) {
        // The member with the longer timeout sends fewer pings, so that timeout must apply to both
        // ends. Otherwise this end could close a connection that works.
        let idle_timeout = self.peer_idle_timeout.max(upgrade.idle_timeout);
        let incoming_peer = IncomingPeer {
            peers: self.replica.peers.clone(),
            from: upgrade.from.member,
            purpose: upgrade.purpose,
        };
        // The connection is closed when another process answers at the peer URLs of its member.
        let replaced = self.replica.admissions.wait_replaced(upgrade.from);
        let handler = self.request_handler.clone();

        match upgrade.into_stream().await {
            Ok(stream) => {
                metastore_peer::serve(stream, handler, incoming_peer, idle_timeout, replaced).await;
            }
            Err(error) => tracing::debug!(error = %error, "failed to accept a peer connection"),
        }
    }
}
