//! Determines which commands can take long to apply, and estimates their work: those with ranges of unknown size.

use metastore_mvcc::Store;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest, request_op};
use metastore_state_machine::{StateView, query_from_request};

/// The work for one key of a range, in bytes that take as long to write.
const KEY_WORK: u64 = 64;
/// Reading this number of bytes takes as long as writing one.
const READ_BYTES_PER_WORK: u64 = 4;

/// Returns whether the duration of a command grows with the stored data.
pub(crate) fn is_slow_command(command: &Command) -> bool {
    match &command.request {
        Some(Request::DeleteRange(delete)) => !delete.range_end.is_empty(),
        Some(Request::Txn(txn)) => is_slow_txn(txn),
        // A lease can have any number of keys.
        Some(Request::LeaseRevoke(_)) => true,
        _ => false,
    }
}

fn is_slow_txn(txn: &TxnRequest) -> bool {
    txn.compare
        .iter()
        .any(|compare| !compare.range_end.is_empty())
        || txn.success.iter().chain(&txn.failure).any(is_slow_op)
}

fn is_slow_op(op: &RequestOp) -> bool {
    match &op.request {
        Some(request_op::Request::RequestRange(range)) => !range.range_end.is_empty(),
        Some(request_op::Request::RequestDeleteRange(delete)) => !delete.range_end.is_empty(),
        Some(request_op::Request::RequestTxn(txn)) => is_slow_txn(txn),
        Some(request_op::Request::RequestPut(_)) | None => false,
    }
}

/// Returns the work to apply a command with the current data, in bytes that take as long to write.
pub(crate) fn work(command: &Command, store: &Store, view: &StateView) -> u64 {
    match &command.request {
        _ if !is_slow_command(command) => 0,
        Some(Request::DeleteRange(delete)) => {
            range_work(&delete.key, &delete.range_end, u64::MAX, store)
        }
        Some(Request::Txn(txn)) => txn_work(txn, store),
        Some(Request::LeaseRevoke(revoke)) => view.lease_key_count(revoke.id) as u64 * KEY_WORK,
        _ => 0,
    }
}

/// Returns the work for up to `limit` keys of a range, if its values have the average size of the group where it starts,
/// or else of the store.
fn range_work(key: &[u8], end: &[u8], limit: u64, store: &Store) -> u64 {
    let group = store.group_usage(store.grouping().prefix(key));
    let average = group
        .bytes
        .checked_div(group.keys)
        .unwrap_or_else(|| store.in_use_bytes() / store.key_count().max(1) as u64);
    store.count_keys(key, end).min(limit) * (KEY_WORK + average / READ_BYTES_PER_WORK)
}

/// Returns the work for the compares and the more expensive branch of a transaction.
fn txn_work(txn: &TxnRequest, store: &Store) -> u64 {
    let of_op = |op: &RequestOp| match &op.request {
        Some(request_op::Request::RequestRange(range)) if !range.count_only => {
            let query = query_from_request(range.clone());
            let limit = if query.stops_at_limit() {
                query.max_keys()
            } else {
                usize::MAX
            };
            range_work(&range.key, &range.range_end, limit as u64, store)
        }
        Some(request_op::Request::RequestDeleteRange(delete)) => {
            range_work(&delete.key, &delete.range_end, u64::MAX, store)
        }
        Some(request_op::Request::RequestTxn(txn)) => txn_work(txn, store),
        _ => 0,
    };
    let branch = |ops: &[RequestOp]| ops.iter().map(of_op).sum::<u64>();
    let compared = txn
        .compare
        .iter()
        .map(|compare| range_work(&compare.key, &compare.range_end, u64::MAX, store));
    compared.sum::<u64>() + branch(&txn.success).max(branch(&txn.failure))
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{IntoOp, command, delete_range, put, txn};

    use super::*;

    #[test]
    fn only_range_deletions_are_slow_commands() {
        let is_slow = |request| is_slow_command(&command(request));
        assert!(!is_slow(Request::Put(put("", ""))));
        for (end, expected) in [("", false), ("b", true)] {
            let deletion = delete_range("a", end);
            let inner = txn([], [], [deletion.clone().op()]);
            let outer = txn([], [], [inner.clone().op()]);
            assert_eq!(is_slow(Request::DeleteRange(deletion)), expected);
            assert_eq!(is_slow(Request::Txn(inner)), expected);
            assert_eq!(is_slow(Request::Txn(outer)), expected);
        }
    }
}
