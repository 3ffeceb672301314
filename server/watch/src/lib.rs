//! Watches: deliver events to clients after their commit.
//!
//! A [`WatchableStore`] follows the store, and each client has a [`WatchStream`]. Guarantees: each
//! watch receives all events of its range exactly once and in order, with the semantics of etcd. A
//! client that does not read never blocks others. Does not depend on: raft, gRPC.

mod event_batch;
mod event_encoding;
mod event_source;
mod interval_tree;
mod key_range;
mod large_batches;
mod metrics;
mod options;
mod registry;
mod response;
mod revision_queue;
mod ring;
mod stream;
mod watchable_store;
mod watcher_group;
mod watches;

#[cfg(test)]
mod tests;

pub use event_encoding::{EventList, MIN_SHARED_BYTES};
pub use options::StreamOptions;
pub use response::{ALL_WATCHES, Cancelled, CreateError, Created, WatchResponse};
pub use stream::{CacheSlot, RevisionReads, WatchStream};
pub use watchable_store::{Counts, WatchableStore};
