//! The path of a command from its client to the log of the leader.

pub(crate) mod append;
pub(crate) mod proposer;
pub(crate) mod queue;
