//! The connections between members, and the metrics of their traffic. The crate `raft` sends and
//! receives all its messages through this one; [`Peers`] is the place to start.
//!
//! Guarantees: a short message never waits for a long one, a request reaches only the member that
//! it names, and the number of messages in flight is bounded. The crate does not depend on the raft
//! library, openraft.

mod connection;
mod dial;
mod future_set;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod identity;
mod peer_metrics;
mod peers;

pub use connection::{
    AppendFuture, AppendReply, AppendSession, CallError, FrameClient, Kind, NewConnection, Opener,
    PATH, PartialFrame, PeerUpgrade, Purpose, RequestHandler, ResponseFuture,
};
pub use dial::{Connect, PeerStream, PeerStreamFuture, plain_tcp};
pub use future_set::FutureSet;
pub use identity::{LocalIds, PeerHeaderCheck, PeerHeaders, Sender};
pub use peer_metrics::{PeerMetrics, SnapshotTransferMetrics};
pub use peers::{
    CHECK_INTERVAL, CallChannel, Client, IncomingPeer, LinkTimeouts, MeteredService, PeerLinks,
    Peers, RemoteLeader, client_without_identity, hello_request, serve,
};

/// The maximum size of one message between members. It has room for the largest command (in an
/// entry, or as a row of a snapshot), up to a MiB of other commands in the same entry, and the
/// fields around them.
pub const MAX_MESSAGE_BYTES: usize = 66 << 20;

/// Why a message of another member cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("malformed peer message: {0}")]
pub struct Malformed(pub String);

impl From<Malformed> for tonic::Status {
    fn from(error: Malformed) -> Self {
        tonic::Status::invalid_argument(error.to_string())
    }
}
