//! Frame connections, which carry the frequent messages between members: entries of the log,
//! heartbeats, requests for the read index, forwarded commands, and requests for leases.
//!
//! A connection starts as an HTTP/1.1 upgrade on the peer port, and carries frames from then on
//! (see [`frame`]). One task serves each of its ends, but a calling task writes its request to the
//! socket itself. These messages do not use gRPC, because a call over HTTP/2 wakes several times as
//! many tasks and threads, and such wake-ups are most of the cost of a cluster's small messages.
//!
//! Both members send requests over a connection, whichever of them has opened it. So each reaches
//! the other as long as one of them can open connections to the other.
//!
//! Guarantees: the requests of one append session, with which a leader streams entries to a
//! follower, arrive in order, and so do their responses. A response is delivered only to its own
//! request. The number of messages in flight is bounded.

mod append_session;
mod client;
pub(crate) mod frame;
mod frame_reader;
mod frame_writer;
mod ordered_start;
mod requests;
mod responder;
mod response;
mod selector;
mod task;
#[cfg(test)]
mod tests;
mod upgrade;

pub use append_session::AppendSession;
pub use client::{FrameClient, NewConnection, Opener};
pub use frame::Kind;
pub use frame_reader::PartialFrame;
pub(crate) use requests::OpenConnection;
pub use responder::{AppendFuture, AppendReply, RequestHandler, ResponseFuture};
pub use response::CallError;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use response::decode as decode_response;
pub(crate) use selector::Contact;
pub(crate) use task::{Offer, serve_incoming};
pub(crate) use upgrade::PeerDialer;
pub use upgrade::{PATH, PeerUpgrade, Purpose};
