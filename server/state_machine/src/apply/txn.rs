//! Applies a transaction command of the log (etcd: `server/etcdserver/txn/txn.go`), in etcd's three
//! steps:
//!
//! 1. All compares, including those of nested transactions, are evaluated against the state before
//!    any write. This selects the branches.
//! 2. All operations of the selected branches are checked against that state, so that a rejected
//!    transaction changes nothing.
//! 3. The operations are executed, and ranges see the previous writes.

use std::ops::ControlFlow;
use std::slice;

use metastore_mvcc as mvcc;
use metastore_mvcc::Txn;
use metastore_proto::KeyRange;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};

use super::compare::all_hold;
use super::{delete_range, put};
use crate::fatal_error::ApplyError;
use crate::outcome::ApplyResult;
use crate::query::query_from_request;
use crate::view::StateTables;
use crate::{AppliedCommand, Error, FatalError, Response, StateMachine, txn_response};

/// The initial capacity of a response, which is enough for one put or deletion.
const USUAL_RESPONSE_BYTES: usize = 32;

/// The selected branch of each transaction, `true` for `success`: first that of the outer
/// transaction, then those of the nested ones on that branch, depth first.
type BranchPath<'a> = slice::Iter<'a, bool>;

/// Applies a transaction. Its response is encoded only if `with_outcomes` says that a client of
/// this member may be waiting for it.
pub(super) fn apply(
    machine: &mut StateMachine,
    request: &TxnRequest,
    with_outcomes: bool,
) -> ApplyResult {
    let compacted = machine.store.compact_revision();
    let mut txn = machine.writer.begin();
    machine.path.clear();
    evaluate_compares(&txn, request, &mut machine.path)?;

    let path = &machine.path;
    let tables = &machine.tables;
    let planned = PlannedTxn {
        tables,
        compacted,
        request,
        path,
    };
    if planned.check(&txn, request, &mut path.iter())? {
        planned.check_ignored_fields()?;
    }
    // As in etcd, the metrics count the compares and checks as a transaction of their own.
    txn.finish_compare_phase();

    let mut body = with_outcomes.then(|| Vec::with_capacity(USUAL_RESPONSE_BYTES));
    // An error from here on is not caused by the request, and some writes may already be done. So
    // it is fatal, and the transaction is abandoned, which keeps these writes invisible.
    if let Err(error) = execute(&mut txn, tables, request, &mut path.iter(), body.as_mut()) {
        txn.abandon();
        return Err(ApplyError::Fatal(FatalError::Store(error)));
    }

    Ok(AppliedCommand {
        revision: txn.commit(),
        response: Response::Txn {
            succeeded: path.first().is_some_and(|succeeded| *succeeded),
            body: body.unwrap_or_default(),
        },
    })
}

/// Evaluates the compares of a transaction and of the nested ones on its selected branch. Appends
/// the results to `path`, in the order of a [`BranchPath`].
fn evaluate_compares(
    txn: &Txn<'_>,
    request: &TxnRequest,
    path: &mut Vec<bool>,
) -> Result<(), mvcc::Error> {
    let succeeded = all_hold(txn, &request.compare)?;
    path.push(succeeded);
    for operation in branch(request, succeeded) {
        if let Some(Operation::RequestTxn(nested)) = &operation.request {
            evaluate_compares(txn, nested, path)?;
        }
    }
    Ok(())
}

/// A transaction with selected branches, and the state against which its operations are checked.
struct PlannedTxn<'a> {
    tables: &'a StateTables,
    /// The compaction revision of the store.
    compacted: i64,
    request: &'a TxnRequest,
    path: &'a [bool],
}

impl PlannedTxn<'_> {
    /// Checks the operations on the selected branches of `part`, which is the whole transaction or
    /// a nested one. Returns whether any put has `ignore_value` or `ignore_lease` set.
    fn check(
        &self,
        txn: &Txn<'_>,
        part: &TxnRequest,
        path: &mut BranchPath<'_>,
    ) -> Result<bool, Error> {
        let mut has_ignored_fields = false;
        for operation in branch(part, next(path)) {
            match &operation.request {
                Some(Operation::RequestRange(range)) => {
                    check_revision(range, txn.revision(), self.compacted)?;
                }
                Some(Operation::RequestPut(request)) => {
                    put::check(txn, self.tables, request)?;
                    // The metrics count etcd's read of the key for this check, and again for the
                    // write.
                    put::count_implicit_range(txn, request);
                    has_ignored_fields |= put::ignores_value_or_lease(request);
                }
                Some(Operation::RequestTxn(nested)) => {
                    has_ignored_fields |= self.check(txn, nested, path)?
                }
                Some(Operation::RequestDeleteRange(_)) | None => {}
            }
        }
        Ok(has_ignored_fields)
    }

    /// Rejects a put that keeps the value or lease of a key which an earlier operation of the same
    /// transaction deletes. etcd has no such check, and crashes. This check comes last, so that
    /// every request which etcd rejects gets etcd's error.
    fn check_ignored_fields(&self) -> Result<(), Error> {
        let mut previous: Vec<&Operation> = Vec::new();
        let mut exists = true;
        let _ = for_each_operation(self.request, &mut self.path.iter(), &mut |operation| {
            if let Operation::RequestPut(put) = operation
                && put::ignores_value_or_lease(put)
            {
                // The last earlier operation that puts or deletes the key decides. Without one,
                // `put::check` has already found that the key exists.
                let latest_first = previous.iter().rev();
                exists = latest_first
                    .copied()
                    .find_map(|earlier| exists_after(earlier, &put.key))
                    .unwrap_or(true);
            }
            previous.push(operation);
            if exists {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });

        if exists {
            Ok(())
        } else {
            Err(Error::KeyNotFound)
        }
    }
}

/// Returns whether `key` exists after the operation, or None if the operation does not change that.
fn exists_after(operation: &Operation, key: &[u8]) -> Option<bool> {
    match operation {
        Operation::RequestPut(put) => (put.key == key).then_some(true),
        Operation::RequestDeleteRange(deletion) => deletes_key(deletion, key).then_some(false),
        Operation::RequestRange(_) | Operation::RequestTxn(_) => None,
    }
}

/// Visits the operations on the selected branches in order, including those of nested transactions.
fn for_each_operation<'a>(
    request: &'a TxnRequest,
    path: &mut BranchPath<'_>,
    visit: &mut dyn FnMut(&'a Operation) -> ControlFlow<()>,
) -> ControlFlow<()> {
    for operation in branch(request, next(path)) {
        match &operation.request {
            Some(Operation::RequestTxn(nested)) => for_each_operation(nested, path, visit)?,
            Some(operation) => visit(operation)?,
            None => {}
        }
    }
    ControlFlow::Continue(())
}

fn deletes_key(deletion: &DeleteRangeRequest, key: &[u8]) -> bool {
    KeyRange::decode(&deletion.key, &deletion.range_end).contains(key)
}

/// Executes the selected branches, and appends their responses to `body`. Without a `body`, ranges
/// and previous values are not read.
fn execute(
    txn: &mut Txn<'_>,
    tables: &StateTables,
    request: &TxnRequest,
    path: &mut BranchPath<'_>,
    mut body: Option<&mut Vec<u8>>,
) -> Result<(), mvcc::Error> {
    let succeeded = next(path);
    if let Some(body) = &mut body {
        txn_response::encode_succeeded(body, succeeded);
    }

    for operation in branch(request, succeeded) {
        match &operation.request {
            Some(Operation::RequestRange(range)) => {
                if let Some(body) = &mut body {
                    txn_response::encode_range(
                        body,
                        &txn.range(&query_from_request(range.clone()))?,
                    );
                }
            }
            Some(Operation::RequestPut(request)) => {
                let prior = put::write(txn, tables, request)?;
                if let Some(body) = &mut body {
                    let prev = if request.prev_kv {
                        txn.replaced_kv(&prior.prev)?
                    } else {
                        None
                    };
                    txn_response::encode_put(body, txn.revision(), prev.as_deref());
                }
            }
            Some(Operation::RequestDeleteRange(request)) => {
                let deleted = delete_range::write(txn, tables, request, body.is_some())?;
                if let Some(body) = &mut body {
                    txn_response::encode_delete_range(
                        body,
                        txn.revision(),
                        deleted.count,
                        deleted.kvs,
                    );
                }
            }
            Some(Operation::RequestTxn(nested)) => {
                let mut inner = body.is_some().then(Vec::new);
                execute(txn, tables, nested, path, inner.as_mut())?;
                if let (Some(body), Some(inner)) = (&mut body, inner) {
                    txn_response::encode_txn(body, &inner);
                }
            }
            None => {
                if let Some(body) = &mut body {
                    txn_response::encode_empty(body);
                }
            }
        }
    }
    Ok(())
}

fn branch(request: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded {
        &request.success
    } else {
        &request.failure
    }
}

fn next(path: &mut BranchPath<'_>) -> bool {
    *path
        .next()
        .expect("the path has an element for each nested transaction")
}

/// Rejects a range at a revision that is compacted or greater than `newest`. The revision 0 stands
/// for the newest one, and `compacted` is -1 if the store was never compacted.
pub(crate) fn check_revision(
    range: &RangeRequest,
    newest: i64,
    compacted: i64,
) -> Result<(), Error> {
    match range.revision {
        0 => Ok(()),
        revision if revision > newest => Err(Error::FutureRevision),
        revision if revision < compacted => Err(Error::Compacted),
        _ => Ok(()),
    }
}
