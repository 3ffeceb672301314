//! Watches: deliver events to clients after their commit.
//!
//! A [`Hub`] follows the store, and each client has a [`WatchStream`]. Guarantees: each watch receives all events of
//! its range exactly once and in order, with the semantics of etcd. A client that does not read never blocks others.
//! Does not depend on: raft, gRPC.

mod event_batch;
mod event_encoding;
mod event_source;
mod hub;
mod inbox;
mod interval_tree;
mod key_range;
mod metrics;
mod notice;
mod options;
mod registry;
mod ring;
mod stream;
mod topics;
mod watches;

#[cfg(test)]
mod tests;

pub use event_encoding::{MIN_SHARED_BYTES, Payload};
pub use hub::{Counts, Hub};
pub use notice::{ALL_WATCHES, Cancelled, CreateError, Created, Filters, Notice, Subscription};
pub use options::{Options, StreamOptions};
pub use stream::WatchStream;
