//! Validates requests before they are executed, with etcd's errors.
//!
//! Follows `server/etcdserver/api/v3rpc/key.go` and the first checks in `server/etcdserver/v3_server.go`. Does not
//! depend on: state, clocks, I/O.

mod duplicate_keys;
mod kv;
mod size;
mod txn;

pub use kv::{delete_range, put, range, range_stream};
pub use size::{GRPC_OVERHEAD_BYTES, message_limit, proposal_size};
pub use txn::{encoded_txn, txn};
