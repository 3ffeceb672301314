//! The raft log on the disk of this member: openraft's storage, the first log after a restore or an
//! import, and the check that the log continues the state.

pub(crate) mod continuity;
pub mod initial;
pub mod store;
