//! Changes of the cluster's members: how a new member finds its cluster, how the leader changes
//! raft's voters, and when a removed member may exit.

pub(crate) mod joining;
mod log_growth;
pub(crate) mod progress;
pub(crate) mod removal;
pub(crate) mod sync;
