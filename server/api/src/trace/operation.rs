//! Derives the name and the attributes of an operation's span from its request. The functions run
//! only for calls whose span is recorded.
//!
//! Names, attributes and their order are those of etcd (`server/etcdserver/{v3_server,tracing}.go`,
//! `api/v3rpc/watch.go`).

use bytes::Bytes;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use metastore_state_machine::is_read_only;
use opentelemetry::KeyValue;
use prost::Message;

use crate::check;
use crate::rpc::Method;

/// Maximum number of bytes of a key in a span. etcd adds the whole key, which can exceed a
/// megabyte.
pub(super) const KEY_BYTES: usize = 1024;

pub(crate) struct Operation {
    pub(super) name: &'static str,
    pub(super) attributes: Vec<KeyValue>,
}

/// Returns the operation of a unary request, if etcd has a span for it. A transaction that is
/// too large to decode has none.
pub(super) fn of_unary(method: Method, message: &Bytes, max_txn_ops: usize) -> Option<Operation> {
    let message = message.clone();
    match method {
        Method::Range => Some(range(&RangeRequest::decode(message).ok()?)),
        Method::Put => Some(put(&PutRequest::decode(message).ok()?)),
        Method::DeleteRange => Some(delete_range(&DeleteRangeRequest::decode(message).ok()?)),
        Method::Txn => {
            check::encoded_txn(&message, max_txn_ops).ok()?;
            Some(txn(&TxnRequest::decode(message).ok()?))
        }
        Method::Compact => Some(compact(&CompactionRequest::decode(message).ok()?)),
        Method::LeaseGrant => Some(lease_grant(&LeaseGrantRequest::decode(message).ok()?)),
        Method::LeaseRevoke => {
            let LeaseRevokeRequest { id } = Message::decode(message).ok()?;
            Some(operation("lease_revoke", [KeyValue::new("id", id)]))
        }
        _ => None,
    }
}

fn operation(name: &'static str, attributes: impl Into<Vec<KeyValue>>) -> Operation {
    let attributes = attributes.into();
    Operation { name, attributes }
}

/// Creates an attribute for a key, which is truncated to [`KEY_BYTES`].
fn key(name: &'static str, key: &[u8]) -> KeyValue {
    let prefix = &key[..key.len().min(KEY_BYTES)];
    KeyValue::new(name, String::from_utf8_lossy(prefix).into_owned())
}

fn range(request: &RangeRequest) -> Operation {
    let mut range = range_stream(request);
    range.name = "range";
    let keys_only = KeyValue::new("keys_only", request.keys_only);
    range.attributes.push(keys_only);
    range
}

/// Returns the operation of `KV.RangeStream`.
pub(crate) fn range_stream(request: &RangeRequest) -> Operation {
    let attributes = [
        key("range_begin", &request.key),
        key("range_end", &request.range_end),
        KeyValue::new("rev", request.revision),
        KeyValue::new("limit", request.limit),
        KeyValue::new("count_only", request.count_only),
    ];
    operation("range_streaming", attributes)
}

fn put(request: &PutRequest) -> Operation {
    operation("put", [key("key", &request.key)])
}

fn delete_range(request: &DeleteRangeRequest) -> Operation {
    let attributes = [
        key("range_begin", &request.key),
        key("range_end", &request.range_end),
    ];
    operation("delete_range", attributes)
}

fn txn(request: &TxnRequest) -> Operation {
    let length = |length: usize| i64::try_from(length).unwrap_or(i64::MAX);
    let compared = request.compare.iter().map(|compare| &compare.key);

    let attributes = [
        key("compare_first_key", first(compared)),
        key(
            "success_first_key",
            first(request.success.iter().filter_map(key_of)),
        ),
        KeyValue::new("success_first_type", first_type(&request.success)),
        KeyValue::new("success_first_lease", first_lease(&request.success)),
        KeyValue::new("compare_len", length(request.compare.len())),
        KeyValue::new("success_len", length(request.success.len())),
        KeyValue::new("failure_len", length(request.failure.len())),
        KeyValue::new("read_only", is_read_only(request)),
    ];
    operation("txn", attributes)
}

/// Returns the first non-empty key.
fn first<'a>(mut keys: impl Iterator<Item = &'a Bytes>) -> &'a [u8] {
    keys.find(|key| !key.is_empty())
        .map_or(&[], |key| key.as_ref())
}

fn key_of(operation: &RequestOp) -> Option<&Bytes> {
    match operation.request.as_ref()? {
        Request::RequestPut(put) => Some(&put.key),
        Request::RequestRange(range) => Some(&range.key),
        Request::RequestDeleteRange(delete) => Some(&delete.key),
        Request::RequestTxn(_) => None,
    }
}

fn first_type(operations: &[RequestOp]) -> &'static str {
    let first = operations
        .iter()
        .find_map(|operation| operation.request.as_ref());
    match first {
        Some(Request::RequestPut(_)) => "put",
        Some(Request::RequestRange(_)) => "range",
        Some(Request::RequestDeleteRange(_)) => "delete_range",
        Some(Request::RequestTxn(_)) => "txn",
        None => "",
    }
}

/// Returns the lease of the first put, or -1 if there is no put.
fn first_lease(operations: &[RequestOp]) -> i64 {
    let lease = |operation: &RequestOp| match &operation.request {
        Some(Request::RequestPut(put)) => Some(put.lease),
        _ => None,
    };
    operations.iter().find_map(lease).unwrap_or(-1)
}

fn compact(request: &CompactionRequest) -> Operation {
    let attributes = [
        KeyValue::new("is_physical", request.physical),
        KeyValue::new("rev", request.revision),
    ];
    operation("compact", attributes)
}

fn lease_grant(request: &LeaseGrantRequest) -> Operation {
    let attributes = [
        KeyValue::new("id", request.id),
        KeyValue::new("ttl", request.ttl),
    ];
    operation("lease_grant", attributes)
}

pub(crate) fn lease_renewal(id: i64) -> Operation {
    operation("lease_renew", [KeyValue::new("id", id)])
}

pub(crate) fn watch(request: &WatchCreateRequest) -> Operation {
    let attributes = [
        key("key", &request.key),
        key("range_end", &request.range_end),
        KeyValue::new("start_rev", request.start_revision),
        KeyValue::new("progress_notify", request.progress_notify),
        KeyValue::new("prev_kv", request.prev_kv),
        KeyValue::new("fragment", request.fragment),
    ];
    operation("watch", attributes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_of_very_many_tiny_operations_is_not_decoded() {
        let has_span = |operations| {
            let request = TxnRequest {
                success: vec![RequestOp::default(); operations],
                ..TxnRequest::default()
            };
            of_unary(Method::Txn, &request.encode_to_vec().into(), 128).is_some()
        };
        assert!(has_span(128));
        assert!(!has_span(100_000));
    }
}
