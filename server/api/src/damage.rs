//! Rejects the calls that a member cannot serve because its files are damaged or gone.
//!
//! Such a member reports that it has no leader, so the interceptor calls [`check_damage`] only when
//! the member reports none. The client may not be authenticated yet, so the errors name no file or
//! directory.

use metastore_grpc::Code;
use metastore_node::{Node, Severity};

use crate::error::RpcError;
use crate::rpc::Method;

/// Rejects a call, unless a damaged member can still serve its method.
#[cold]
pub(crate) fn check_damage(node: &Node, method: Method) -> Result<(), RpcError> {
    match (severity(node), method) {
        // An administrator can always ask for the status and the members. If the files are gone, a
        // snapshot can still save the data.
        (_, Method::Status | Method::MemberList) | (Severity::Gone, Method::Snapshot) => Ok(()),
        // The only voter, whose files are gone, is the last copy of the data. A client must be able
        // to log in there, because a snapshot needs the role root.
        (_, Method::Authenticate) if node.is_last_copy() => Ok(()),
        // A snapshot is rejected with `Unknown`, because after `Unavailable` etcdctl would ask the
        // same member again without end. A snapshot that fails at a corrupt block of a file has
        // that code, too.
        (severity, Method::Snapshot) => reject(severity, Code::Unknown),
        (severity, _) => reject(severity, Code::Unavailable),
    }
}

/// Rejects a linearizable read that would wait for entries which this member does not apply.
pub(crate) fn check_can_catch_up(node: &Node) -> Result<(), RpcError> {
    reject(severity(node), Code::Unavailable)
}

fn severity(node: &Node) -> Severity {
    let damage = node.damage();
    damage.map_or(Severity::Intact, |damage| damage.severity)
}

/// Returns an error with `code` if damage of this severity keeps the member from serving.
fn reject(severity: Severity, code: Code) -> Result<(), RpcError> {
    let text = match severity {
        Severity::Intact | Severity::Repairing | Severity::Corrupt => return Ok(()),
        Severity::Halted => "metastore: data files are damaged; use another member",
        Severity::Gone => {
            "metastore: data files are gone; read the log of this member before you stop it"
        }
    };
    Err(RpcError::new(code, text))
}
