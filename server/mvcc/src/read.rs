//! Reads at a revision.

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
