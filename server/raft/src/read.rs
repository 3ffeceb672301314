//! Linearizable reads: a read waits until this member's state includes everything that a client of
//! any member has seen before it.

pub(crate) mod batcher;
pub(crate) mod read_index;
pub(crate) mod slow_entry;
