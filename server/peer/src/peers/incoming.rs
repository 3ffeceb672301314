//! Connections that other members have opened.

use std::sync::Arc;
use std::time::Duration;

use super::Peers;
use crate::connection::{Offer, Purpose, RequestHandler, serve_incoming};
use crate::dial::PeerStream;

/// A member that has opened a connection to this one.
pub struct IncomingPeer {
    /// Contains the clients that may use the connection.
    pub peers: Arc<Peers>,
    pub from: u64,
    /// Set if requests may be sent to the member over this connection.
    pub purpose: Option<Purpose>,
}

/// Serves a connection that another member has opened, until it ends, nothing arrives for
/// `idle_timeout`, or `revoked` resolves.
pub async fn serve(
    stream: Box<dyn PeerStream>,
    handler: Arc<dyn RequestHandler>,
    incoming_peer: IncomingPeer,
    idle_timeout: Duration,
    revoked: impl Future<Output = ()>,
) {
    let IncomingPeer {
        peers,
        from,
        purpose,
    } = incoming_peer;
    let offer: Offer = Box::new(move |connection| peers.accept(from, purpose, connection));
    serve_incoming(stream, handler, from, offer, idle_timeout, revoked).await;
}
