//! Rejects the calls that would change a read-only member, which serves a state of the past.

use metastore_grpc::Code;
use metastore_node::Node;

use crate::error::RpcError;
use crate::rpc::{Effect, Method};

/// After `Unavailable`, clients would repeat the request.
const READ_ONLY: RpcError = RpcError::new(
    Code::FailedPrecondition,
    "metastore: this is a read-only copy of a past state",
);

/// Rejects a method that always changes the store.
#[inline]
pub(crate) fn check_method(node: &Node, method: Method) -> Result<(), RpcError> {
    if node.is_read_only() && method.effect() == Effect::Write {
        return Err(READ_ONLY);
    }
    Ok(())
}

/// Rejects a request that changes the store, for a method with [`Effect::ByRequest`].
#[inline]
pub(crate) fn check_write(node: &Node) -> Result<(), RpcError> {
    if node.is_read_only() {
        return Err(READ_ONLY);
    }
    Ok(())
}
