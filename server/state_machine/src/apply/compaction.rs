//! Applies the compaction command of the log (etcd: `apply/backend.go`). Reads below the revision
//! fail at once, while the store removes the old revisions in the background. The response contains
//! a handle with which the API can wait for that.

use metastore_proto::etcdserverpb::CompactionRequest;

use crate::outcome::ApplyResult;
use crate::{CompactionHandle, Response, StateMachine};

pub(super) fn apply(machine: &mut StateMachine, request: &CompactionRequest) -> ApplyResult {
    machine.writer.compact(request.revision)?;
    let done = CompactionHandle {
        store: machine.store.clone(),
        revision: request.revision,
    };
    Ok(machine.respond(Response::Compaction { done }))
}
