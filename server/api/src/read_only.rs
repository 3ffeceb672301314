//! Rejects the calls that would change a read-only member, which serves a state of the past.

use metastore_grpc::Code;
use metastore_node::Node;

use crate::error::RpcError;
use crate::rpc::Method;

/// After `Unavailable`, clients would repeat the request.
const READ_ONLY: RpcError = RpcError::new(
    Code::FailedPrecondition,
    "metastore: this is a read-only copy of a past state",
);

/// Rejects a method unless it can be a read. Then its handler calls [`check_write`] if it is none.
#[inline]
pub(crate) fn check_method(node: &Node, method: Method) -> Result<(), RpcError> {
    if node.is_read_only() && !can_be_read(method) {
        return Err(READ_ONLY);
    }
    Ok(())
}

#[inline]
pub(crate) fn check_write(node: &Node) -> Result<(), RpcError> {
    if node.is_read_only() {
        return Err(READ_ONLY);
    }
    Ok(())
}

fn can_be_read(method: Method) -> bool {
    matches!(
        method,
        Method::Range
            | Method::RangeStream
            | Method::Txn
            | Method::Watch
            | Method::LeaseTimeToLive
            | Method::LeaseLeases
            | Method::MemberList
            | Method::Alarm
            | Method::Status
            | Method::Hash
            | Method::HashKv
            | Method::Snapshot
            | Method::AuthStatus
            | Method::Authenticate
            | Method::UserGet
            | Method::UserList
            | Method::RoleGet
            | Method::RoleList
            | Method::Usage
            | Method::HealthCheck
            | Method::HealthList
            | Method::HealthWatch
            | Method::Leader
            | Method::Observe
    )
}
