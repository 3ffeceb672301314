//! Watches, which deliver the changes of the store to clients as events.
//!
//! A member has one [`WatchableStore`]. Its *dispatcher* follows the store's *commits*, each of
//! which is all changes of one revision, and tells each stream which revisions concern it. The API
//! creates a [`WatchStream`] for each call of `Watch`, and polls it for responses.
//!
//! Each watch receives all events of its range exactly once and in order, with the semantics of
//! etcd. A client that does not read never blocks others. This crate does not depend on raft or
//! gRPC.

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
