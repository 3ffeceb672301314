//! Heartbeats, elections and transfers of leadership.

pub(crate) mod election;
pub(crate) mod heartbeat;
pub(crate) mod publisher;
pub(crate) mod transfer;
