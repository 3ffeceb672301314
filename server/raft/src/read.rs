//! Linearizable reads.

pub(crate) mod batcher;
mod read_index;
mod slow_entry;
