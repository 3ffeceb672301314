//! Connects the state machine in `leadership`, which does no I/O, to openraft and the network.
//! `task` ticks the machine and executes its actions. `lost_leader` tells it that the leader has
//! exited, and `transfer` asks it for a transfer of leadership and waits for the result.

pub(crate) mod lost_leader;
pub(crate) mod task;
pub(crate) mod transfer;
