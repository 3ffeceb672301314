//! Validates transactions, including nested ones.

use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};
use metastore_proto::nesting::count_messages;

use super::{duplicate_keys, kv};
use crate::error::{self, RpcError};

/// How many messages a transaction can contain at all levels, for each operation that is allowed. Each operation contains two.
const MESSAGES_PER_OP: usize = 100;
/// Messages of this average size can be more numerous: nested transactions can have far more operations than a list, and these
/// do not need much more memory when they are decoded.
const USUAL_MESSAGE_BYTES: usize = 8;

/// Rejects an encoded transaction with far too many operations. An operation can have two bytes, and needs a hundred times as
/// much when it is decoded.
pub fn encoded_txn(message: &[u8], max_ops: usize) -> Result<(), RpcError> {
    let max_messages = max_ops
        .saturating_mul(MESSAGES_PER_OP)
        .max(message.len() / USUAL_MESSAGE_BYTES);
    if message.len() / 2 > max_messages && count_messages::<TxnRequest>(message) > max_messages {
        return Err(error::TOO_MANY_OPS);
    }
    Ok(())
}

/// Rejects a transaction that is invalid, too large, or writes a key twice (`checkTxnRequest`, `checkIntervals`).
///
/// `max_ops` limits the longest of compares, success and failure, summed over the nesting levels.
pub fn txn(request: &TxnRequest, max_ops: usize) -> Result<(), RpcError> {
    check_shape(request, max_ops)?;
    duplicate_keys::check_branch(&request.success)?;
    duplicate_keys::check_branch(&request.failure)
}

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
    let operations = request.success.iter().chain(&request.failure);
    operations
        .into_iter()
        .try_for_each(|request_op| operation(request_op, remaining_ops))
}

fn operation(operation: &RequestOp, max_ops: usize) -> Result<(), RpcError> {
    match &operation.request {
        Some(Request::RequestRange(range)) => kv::range(range),
        Some(Request::RequestPut(put)) => kv::put(put),
        Some(Request::RequestDeleteRange(delete)) => kv::delete_range(delete),
        Some(Request::RequestTxn(nested)) => check_shape(nested, max_ops),
        None => Err(error::KEY_NOT_FOUND),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_proto::etcdserverpb::Compare;
    use metastore_proto::requests::{self, IntoOp, get, put, unchanged_since};
    use prost::Message;

    fn range() -> RequestOp {
        get("k").op()
    }

    fn of(success: Vec<RequestOp>) -> TxnRequest {
        requests::txn([], success, [])
    }

    #[test]
    fn rejects_too_many_operations_before_decoding() {
        let operation = [0x12, 0];
        assert_eq!(encoded_txn(&operation.repeat(200), 2), Ok(()));
        let many = operation.repeat(201);
        assert_eq!(encoded_txn(&many, 2), Err(error::TOO_MANY_OPS));
        // The value of a put has any size.
        let large = of(vec![put("", many.repeat(10)).op()]).encode_to_vec();
        assert_eq!(encoded_txn(&large, 2), Ok(()));
    }

    #[test]
    fn accepts_nested_transactions_with_many_operations() {
        let lists = |op: RequestOp| requests::txn([], vec![op.clone(); 64], vec![op; 64]);
        let outer = lists(lists(get("/registry/pods/a").op()).op());
        assert_eq!(txn(&outer, 128), Ok(()));
        assert_eq!(encoded_txn(&outer.encode_to_vec(), 128), Ok(()));
    }

    #[test]
    fn accepts_an_empty_transaction() {
        assert_eq!(txn(&TxnRequest::default(), 128), Ok(()));
    }

    #[test]
    fn limits_the_operations_of_each_list() {
        let largest = requests::txn([], vec![range(); 128], vec![range(); 128]);
        assert_eq!(txn(&largest, 128), Ok(()));
        assert_eq!(txn(&of(vec![range(); 129]), 128), Err(error::TOO_MANY_OPS));
        let compares = requests::txn(vec![unchanged_since("k", 0); 129], [], []);
        assert_eq!(txn(&compares, 128), Err(error::TOO_MANY_OPS));
    }

    #[test]
    fn nested_operations_count_towards_the_limit() {
        assert_eq!(txn(&of(vec![of(vec![range(); 127]).op()]), 128), Ok(()));
        assert_eq!(
            txn(&of(vec![of(vec![range(); 128]).op()]), 128),
            Err(error::TOO_MANY_OPS)
        );
    }

    #[test]
    fn requires_keys_and_operations() {
        let compare = requests::txn([Compare::default()], [], []);
        assert_eq!(txn(&compare, 128), Err(error::EMPTY_KEY));
        assert_eq!(
            txn(&of(vec![RequestOp { request: None }]), 128),
            Err(error::KEY_NOT_FOUND)
        );
    }
}
