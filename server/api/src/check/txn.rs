//! Validates transactions, including nested ones. The KV service decodes a transaction with
//! [`decode_txn`], and then calls [`txn`].

use bytes::Bytes;
use metastore_grpc::decode;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};
use metastore_proto::nesting::count_messages;

use super::{duplicate_keys, kv};
use crate::error::{self, RpcError};

/// For each operation that `--max-txn-ops` allows, a transaction may contain this many protobuf
/// messages, counted over all levels of nesting. An operation consists of two messages.
const MESSAGES_PER_OP: usize = 100;
/// A transaction may exceed the limit of `MESSAGES_PER_OP` if its messages have at least this size
/// on average. Nested transactions can have far more operations than a flat list, and messages of
/// this size do not need much more memory when they are decoded.
const USUAL_MESSAGE_BYTES: usize = 8;

/// Decodes a transaction, unless it has far too many operations or is nested too deeply.
pub(crate) fn decode_txn(message: Bytes, max_ops: usize) -> Result<TxnRequest, RpcError> {
    encoded_txn(&message, max_ops)?;
    Ok(decode(message)?)
}

/// Rejects an encoded transaction with far too many operations, before it is decoded. An encoded
/// operation can be as short as two bytes, and needs a hundred times as much memory when it is
/// decoded.
pub(crate) fn encoded_txn(message: &[u8], max_ops: usize) -> Result<(), RpcError> {
    let max_messages = max_ops
        .saturating_mul(MESSAGES_PER_OP)
        .max(message.len() / USUAL_MESSAGE_BYTES);

    // Each message has at least two bytes, so those of a short transaction need not be counted.
    if message.len() / 2 > max_messages && count_messages::<TxnRequest>(message) > max_messages {
        return Err(error::TOO_MANY_OPS);
    }
    Ok(())
}

/// Rejects a transaction that is invalid, too large, or writes a key twice (`checkTxnRequest`,
/// `checkIntervals`).
///
/// The size of a transaction is the length of the longest of its three lists: compares, success and
/// failure. `max_ops` limits the sum of the sizes along each path of nested transactions.
pub(crate) fn txn(request: &TxnRequest, max_ops: usize) -> Result<(), RpcError> {
    check_shape(request, max_ops)?;
    duplicate_keys::check_branch(&request.success)?;
    duplicate_keys::check_branch(&request.failure)
}

/// Checks the number of operations, and each single compare and operation.
fn check_shape(request: &TxnRequest, max_ops: usize) -> Result<(), RpcError> {
    let longest = request
        .compare
        .len()
        .max(request.success.len())
        .max(request.failure.len());
    let Some(remaining_ops) = max_ops.checked_sub(longest) else {
        return Err(error::TOO_MANY_OPS);
    };

    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(error::EMPTY_KEY);
    }
    let mut operations = request.success.iter().chain(&request.failure);
    operations.try_for_each(|request_op| operation(request_op, remaining_ops))
}

fn operation(operation: &RequestOp, max_ops: usize) -> Result<(), RpcError> {
    match &operation.request {
        Some(Request::RequestRange(range)) => kv::range(range),
        Some(Request::RequestPut(put)) => kv::put(put),
        Some(Request::RequestDeleteRange(delete)) => kv::delete_range(delete),
        Some(Request::RequestTxn(nested)) => check_shape(nested, max_ops),
        // etcd returns this error for an operation that is empty.
        None => Err(error::KEY_NOT_FOUND),
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::requests::{self, IntoOp, get, put, unchanged_since};
    use prost::Message;

    use super::*;

    fn of(success: Vec<RequestOp>) -> TxnRequest {
        requests::txn([], success, [])
    }

    fn ranges(count: usize) -> Vec<RequestOp> {
        vec![get("k").op(); count]
    }

    #[test]
    fn rejects_too_many_operations_before_decoding() {
        let operation = [0x12, 0];
        assert_eq!(encoded_txn(&operation.repeat(200), 2), Ok(()));
        let many = operation.repeat(201);
        assert_eq!(encoded_txn(&many, 2), Err(error::TOO_MANY_OPS));
        // The value of a put has any size.
        let large = of(vec![put("", many.repeat(10)).op()]);
        assert_eq!(encoded_txn(&large.encode_to_vec(), 2), Ok(()));
    }

    #[test]
    fn accepts_nested_transactions_with_many_operations() {
        let lists = |op: RequestOp| requests::txn([], vec![op.clone(); 64], vec![op; 64]);
        let outer = lists(lists(get("/registry/pods/a").op()).op());
        assert_eq!(txn(&outer, 128), Ok(()));
        assert_eq!(encoded_txn(&outer.encode_to_vec(), 128), Ok(()));
    }

    #[test]
    fn limits_the_operations_of_each_list_including_nested_ones() {
        let check = |request| txn(&request, 128);
        assert_eq!(check(TxnRequest::default()), Ok(()));
        assert_eq!(check(requests::txn([], ranges(128), ranges(128))), Ok(()));
        assert_eq!(check(of(ranges(129))), Err(error::TOO_MANY_OPS));
        let compares = requests::txn(vec![unchanged_since("k", 0); 129], [], []);
        assert_eq!(check(compares), Err(error::TOO_MANY_OPS));
        let nested = |count| of(vec![of(ranges(count)).op()]);
        assert_eq!(check(nested(127)), Ok(()));
        assert_eq!(check(nested(128)), Err(error::TOO_MANY_OPS));
    }

    #[test]
    fn requires_keys_and_operations() {
        let compare = requests::txn([unchanged_since("", 0)], [], []);
        assert_eq!(txn(&compare, 128), Err(error::EMPTY_KEY));
        let empty = of(vec![RequestOp { request: None }]);
        assert_eq!(txn(&empty, 128), Err(error::KEY_NOT_FOUND));
    }
}
