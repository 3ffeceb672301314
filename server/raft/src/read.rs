//! Linearizable reads.

pub(crate) mod batcher;
pub(crate) mod read_index;
pub(crate) mod slow_entry;
