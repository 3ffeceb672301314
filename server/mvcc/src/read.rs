//! The reads of the store: ranges, counts, events and usage. Each module adds methods to
//! `StoreInner`, which the public methods of `Store` and `Txn` call.
//!
//! A read locks the index only for short steps. Between the steps, a pin (see `revision_pins`)
//! keeps compactions from removing the versions at its revision.

pub(crate) mod count;
pub(crate) mod events;
pub(crate) mod fetch;
pub(crate) mod key_events;
pub(crate) mod leaves;
pub(crate) mod range;
pub(crate) mod range_cursor;
pub(crate) mod range_size;
pub(crate) mod scan;
pub(crate) mod sort;
pub(crate) mod usage;
