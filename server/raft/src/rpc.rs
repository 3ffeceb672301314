//! Sends requests to other members, and handles their requests.

mod connection_log;
pub(crate) mod grpc_service;
mod heartbeat;
mod known_entries;
pub(crate) mod local_member;
pub(crate) mod network;
pub(crate) mod prober;
pub(crate) mod query;
pub(crate) mod request_handler;
pub(crate) mod snapshot_receiver;
