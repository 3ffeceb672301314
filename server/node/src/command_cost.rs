//! Determines which commands can take long to apply: those with ranges of unknown size.

use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest, request_op};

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
