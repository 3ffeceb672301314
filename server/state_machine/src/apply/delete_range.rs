//! Applies the deletion of a range of keys, as a command of its own or as an operation of a
//! transaction (etcd: `server/etcdserver/txn/delete.go`). `with_outcomes` says whether a client of
//! this member may be waiting for the response.

use metastore_mvcc as mvcc;
use metastore_mvcc::{DeleteResult, LeasedKeys, Txn};
use metastore_proto::etcdserverpb::DeleteRangeRequest;

use crate::outcome::ApplyResult;
use crate::view::StateTables;
use crate::{AppliedCommand, Response, StateMachine};

pub(super) fn apply(
    machine: &mut StateMachine,
    request: &DeleteRangeRequest,
    with_outcomes: bool,
) -> ApplyResult {
    let mut txn = machine.writer.begin();
    let deleted = write(&mut txn, &machine.tables, request, with_outcomes)?;
    let revision = txn.commit();
    Ok(AppliedCommand {
        revision,
        response: Response::DeleteRange {
            deleted: deleted.count,
            prev_kvs: deleted.kvs,
        },
    })
}

/// Deletes the keys and detaches them from their leases. Returns the key-values only if a response
/// needs them.
pub(super) fn write(
    txn: &mut Txn<'_>,
    tables: &StateTables,
    request: &DeleteRangeRequest,
    with_outcomes: bool,
) -> Result<DeleteResult, mvcc::Error> {
    // etcd reads the previous key-values with a range request, which its metrics count.
    if request.prev_kv {
        txn.count_range();
    }

    let collect = with_outcomes && request.prev_kv;
    let mut detach = |leased: &mut LeasedKeys| {
        let mut leases = tables.leases.write();
        for (key, lease) in leased {
            leases.detach(*lease, key);
        }
    };
    txn.delete_range_with(&request.key, &request.range_end, collect, &mut detach)
}
