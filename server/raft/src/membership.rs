//! Joining a cluster, and changes of raft's voters.

pub(crate) mod joining;
mod log_growth;
pub(crate) mod progress;
pub(crate) mod removal;
pub(crate) mod sync;
