//! Serves a frame connection that another member has opened. raft calls [`serve`] after it has
//! accepted the upgrade on the peer port. The connection is also offered to this member's clients,
//! so that they can send their own requests over it.

use std::sync::Arc;
use std::time::Duration;

use super::Peers;
use crate::connection::{Offer, Purpose, RequestHandler, serve_incoming};
use crate::dial::PeerStream;

/// A member that has opened a connection to this one.
pub struct IncomingPeer {
    /// The links to all members, whose clients may use the connection.
    pub peers: Arc<Peers>,
    /// The ID of the member.
    pub from: u64,
    /// The link for which this member may send its own requests over the connection, if any.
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
