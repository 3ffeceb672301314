//! Tells the processes apart that run under one member id, which copies of a data directory do
//! (docs/decisions/0086-identity-of-processes.md).
//!
//! `table` decides which process counts as another member, and `proof` whether this process must
//! stop. They do no I/O. Guarantees: silence proves nothing, so it neither rejects nor stops one.

pub(crate) mod copy_marker;
pub(crate) mod proof;
pub(crate) mod table;
