//! Compacts the store. The compaction takes effect immediately; its disk space is released later
//! (etcd: `apply/backend.go`).

use metastore_proto::etcdserverpb::CompactionRequest;

use super::ApplyResult;
use crate::{CompactionHandle, Response, StateMachine};

pub(super) fn apply(machine: &mut StateMachine, request: &CompactionRequest) -> ApplyResult {
    machine.writer.compact(request.revision)?;
    let done = CompactionHandle {
        store: machine.store.clone(),
        revision: request.revision,
    };
    Ok(machine.respond(Response::Compaction { done }))
}
