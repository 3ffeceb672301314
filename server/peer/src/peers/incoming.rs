//! Serves a frame connection that another member has opened. raft calls [`serve`] after it has
//! accepted the HTTP upgrade on the peer port. The connection is also handed to this member's link
//! to that member, so that this member can send its own requests over it.

use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;

use super::Peers;
use crate::connection::{Offer, Purpose, RequestHandler, serve_incoming};
use crate::dial::PeerStream;

/// A member that has opened a connection to this one.
pub struct IncomingPeer {
    /// The links to all members, one of which may use the connection.
    pub peers: Arc<Peers>,
    /// The ID of the member.
    pub from: MemberId,
    /// The link for which this member may send its own requests over the connection. It is `None`
    /// if the other member answers no requests on it.
    pub purpose: Option<Purpose>,
}

/// Serves a connection that another member has opened, until it ends, nothing arrives for
/// `idle_timeout`, or `revoked` resolves. The latter means that another process is now accepted as
/// that member.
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
