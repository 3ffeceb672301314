//! The addresses of processes.

/// The number of a process in the network.
pub(crate) type Address = usize;

pub(crate) const CLIENTS: Address = 0;
