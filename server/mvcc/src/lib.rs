//! The multi-version store, as etcd's package `mvcc`: revisions, the key index, range reads, write
//! transactions, recent events, compaction and hashes. It keeps its data in an engine. The state
//! machine writes through the only [`Writer`], and all other code reads through a [`Store`].
//!
//! A transaction gets one main revision. Reads at a revision always return the same data. Readers
//! hold locks only for short steps. The state machine calls [`Writer::set_applied`] after each
//! entry of the raft log, and the engine always contains the state at one of these calls.
//!
//! This crate does not depend on raft, the expiry of leases, users or tokio.

mod bump;
mod compaction;
mod compaction_hashes;
mod error;
mod event;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod hash;
mod human_size;
mod import_export;
mod index;
mod largest_groups;
mod load;
mod meta_row;
mod metrics;
mod open;
mod options;
mod persister;
mod query;
mod read;
mod recent_events;
mod record;
mod revision;
mod revision_pins;
pub mod salvage;
mod shared;
mod size;
mod store;
mod system_rows;
mod usage;
mod write;

pub use error::Error;
pub use event::{Event, EventKind, EventLimits, Events, PrevKv};
pub use hash::HashKv;
pub use human_size::human_size;
pub use import_export::{
    CompactionState, ReadSystemRows, RecordSize, put_applied, put_compaction_state, put_record,
};
pub use index::{KeyMeta, LeasedKeys, PutResult, ReplacedKv};
pub use largest_groups::LargestGroups;
pub use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
pub use options::{Health, IndexSize, MemorySizes, Options};
pub use query::{Query, RangeResult};
pub use read::range_cursor::RangeCursor;
pub use read::range_size::RangeSize;
pub use record::{KeyValue, is_deletion};
pub use revision::Revision;
pub use revision_pins::{CompactionWaiter, Pin};
pub use size::{EMPTY_STORE_BYTES, revision_bytes};
pub use store::{Snapshot, Store};
pub use usage::{Group, Grouping, Growth, KeyUsage, MAX_GROUPS, Usage};
pub use write::{DeleteResult, Txn, VisitedKey, Writer};
