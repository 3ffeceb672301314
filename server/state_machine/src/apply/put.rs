//! Applies a put, as a command of its own or as an operation of a transaction (etcd:
//! `server/etcdserver/txn/put.go`). A transaction checks all of its operations before it executes
//! any, so [`check`] and [`write`] are separate.

use metastore_mvcc as mvcc;
use metastore_mvcc::{PutResult, Txn};
use metastore_proto::etcdserverpb::PutRequest;

use crate::outcome::ApplyResult;
use crate::view::StateTables;
use crate::{AppliedCommand, Error, Response, StateMachine};

/// Applies a put command. The previous key-value is read only if `with_outcomes` says that a client
/// of this member may be waiting for it.
pub(super) fn apply(
    machine: &mut StateMachine,
    request: &PutRequest,
    with_outcomes: bool,
) -> ApplyResult {
    let mut txn = machine.writer.begin();
    check(&txn, &machine.tables, request)?;
    let result = write(&mut txn, &machine.tables, request)?;
    let prev = if with_outcomes && request.prev_kv {
        txn.replaced_kv(&result.prev)?
    } else {
        None
    };
    let revision = txn.commit();
    Ok(AppliedCommand {
        revision,
        response: Response::Put { prev },
    })
}

/// Rejects an invalid put. After this check, [`write`] can fail only because of the store.
pub(super) fn check(
    txn: &Txn<'_>,
    tables: &StateTables,
    request: &PutRequest,
) -> Result<(), Error> {
    if request.key.is_empty() {
        return Err(Error::EmptyKey);
    }
    if request.lease != 0 && !tables.leases.read().contains(request.lease) {
        return Err(Error::LeaseNotFound);
    }
    if ignores_value_or_lease(request) && txn.meta(&request.key).is_none() {
        return Err(Error::KeyNotFound);
    }
    Ok(())
}

pub(super) fn ignores_value_or_lease(request: &PutRequest) -> bool {
    request.ignore_value || request.ignore_lease
}

/// Counts the range request with which etcd reads the current key-value for a put, so that the
/// metrics equal etcd's.
pub(super) fn count_implicit_range(txn: &Txn<'_>, request: &PutRequest) {
    if request.prev_kv || ignores_value_or_lease(request) {
        txn.count_range();
    }
}

/// Writes the key and moves it from its old lease to the new one. If the put keeps the value or the
/// lease, [`check`] has ensured that the key exists.
pub(super) fn write(
    txn: &mut Txn<'_>,
    tables: &StateTables,
    request: &PutRequest,
) -> Result<PutResult, mvcc::Error> {
    count_implicit_range(txn, request);

    let lease = if request.ignore_lease {
        txn.meta(&request.key).map_or(0, |meta| meta.lease)
    } else {
        request.lease
    };
    let prior = if request.ignore_value {
        let value = current_value(txn, &request.key)?;
        txn.put(&request.key, value, lease)
    } else {
        txn.put(&request.key, &request.value, lease)
    };

    let old = prior.meta.map_or(0, |meta| meta.lease);
    if old != lease {
        tables.leases.write().move_key(&request.key, old, lease);
    }
    Ok(prior)
}

fn current_value(txn: &Txn<'_>, key: &[u8]) -> Result<Vec<u8>, mvcc::Error> {
    let mut value = Ok(Vec::new());
    txn.visit(key, &[], &mut |entry| {
        value = entry.value();
        std::ops::ControlFlow::Break(())
    })?;
    value
}
