//! Validates requests, and returns etcd's errors for invalid ones. The handlers of the services
//! call these functions before they execute a request.
//!
//! The checks follow `server/etcdserver/api/v3rpc/key.go` and the first checks in
//! `server/etcdserver/v3_server.go`.

mod duplicate_keys;
mod kv;
mod size;
mod txn;

pub(crate) use kv::{delete_range, put, range, range_stream};
pub(crate) use size::{message_limit, proposal_size};
pub(crate) use txn::{decode_txn, encoded_txn, txn};
