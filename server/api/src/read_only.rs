//! Rejects the calls that would change a read-only member. Such a member serves a copy of a past
//! state, for example from a backup.
//!
//! The interceptor calls [`check_method`] for every call. If only the request shows whether a call
//! writes, as for a transaction, its handler calls [`check_write`].

use metastore_grpc::Code;
use metastore_node::Node;

use crate::error::RpcError;
use crate::rpc::{Effect, Method};

/// The error for a write. Its code is not `Unavailable`, because clients would then repeat the
/// request.
const READ_ONLY: RpcError = RpcError::new(
    Code::FailedPrecondition,
    "metastore: this is a read-only copy of a past state",
);

/// On a read-only member, rejects a method that always changes the store or the cluster.
#[inline]
pub(crate) fn check_method(node: &Node, method: Method) -> Result<(), RpcError> {
    if node.is_read_only() && method.effect() == Effect::Write {
        return Err(READ_ONLY);
    }
    Ok(())
}

/// Fails on a read-only member. The handler of a method with [`Effect::ByRequest`] calls this when
/// it has found that its request changes something.
#[inline]
pub(crate) fn check_write(node: &Node) -> Result<(), RpcError> {
    if node.is_read_only() {
        return Err(READ_ONLY);
    }
    Ok(())
}
