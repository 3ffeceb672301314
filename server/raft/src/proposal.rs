//! The path of a command from its client to the log of the leader. A command waits in the `queue`,
//! the `sender` batches it into an entry, and the leader `append`s that entry.

pub(crate) mod append;
pub(crate) mod queue;
pub(crate) mod sender;
