//! Validates requests before they are executed, with etcd's errors.
//!
//! Follows `server/etcdserver/api/v3rpc/key.go` and the first checks in
//! `server/etcdserver/v3_server.go`.

mod duplicate_keys;
mod kv;
mod size;
mod txn;

pub(crate) use kv::{delete_range, put, range, range_stream};
pub(crate) use size::{message_limit, proposal_size};
pub(crate) use txn::{encoded_txn, txn};
