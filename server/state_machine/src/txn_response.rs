//! Encodes the protobuf `TxnResponse` by hand, one `ResponseOp` after the other, while a
//! transaction is executed. The store's key-values are already encoded, so they are copied without
//! being decoded. The caller adds the header of the whole response.
//!
//! The bytes are the same as etcd's, including which headers are set. The header of a response in a
//! transaction contains only the revision. The header of a nested transaction's response is
//! present, but empty (`server/etcdserver/txn/txn.go`).

use metastore_mvcc::RangeResult;
use prost::encoding::{encode_varint, encoded_len_varint};

/// Tags of `TxnResponse`.
const SUCCEEDED: u8 = 0x10;
const RESPONSES: u8 = 0x1a;
/// Tags of `ResponseOp`.
const RANGE: u8 = 0x0a;
const PUT: u8 = 0x12;
const DELETE_RANGE: u8 = 0x1a;
const TXN: u8 = 0x22;
/// Tags of the header in every response, and of the revision in the header.
const HEADER: u8 = 0x0a;
const REVISION: u8 = 0x18;

/// Encodes whether the compares succeeded. This field comes first in the response of a transaction.
pub(crate) fn encode_succeeded(out: &mut Vec<u8>, succeeded: bool) {
    if succeeded {
        out.extend_from_slice(&[SUCCEEDED, 1]);
    }
}

/// Encodes the response of a range. The tags 0x18 and 0x20 are those of `more` and `count`.
pub(crate) fn encode_range(out: &mut Vec<u8>, page: &RangeResult) {
    // `more` needs two bytes, its tag and its value, and is omitted if it is false.
    let more = if page.more { 2 } else { 0 };
    let len = header_len(page.revision) + page.kvs.len() + more + number_len(page.count);
    begin_response_op(out, RANGE, len);
    header(out, page.revision);
    out.extend_from_slice(&page.kvs);
    if page.more {
        out.extend_from_slice(&[0x18, 1]);
    }
    number(out, 0x20, page.count);
}

/// Encodes the response of a put. `prev` is the encoded key-value that it replaced, if requested.
/// The tag 0x12 is that of `prev_kv`.
pub(crate) fn encode_put(out: &mut Vec<u8>, revision: i64, prev: Option<&[u8]>) {
    let prev_len = prev.map_or(0, |prev| {
        1 + encoded_len_varint(prev.len() as u64) + prev.len()
    });
    begin_response_op(out, PUT, header_len(revision) + prev_len);
    header(out, revision);
    if let Some(prev) = prev {
        out.push(0x12);
        encode_varint(prev.len() as u64, out);
        out.extend_from_slice(prev);
    }
}

/// Encodes the response of a range deletion. `prev_kvs` contains field 3 of `DeleteRangeResponse`
/// in several buffers. The tag 0x10 is that of `deleted`.
pub(crate) fn encode_delete_range(
    out: &mut Vec<u8>,
    revision: i64,
    deleted: i64,
    prev_kvs: Vec<Vec<u8>>,
) {
    let prev_len: usize = prev_kvs.iter().map(Vec::len).sum();
    let len = header_len(revision) + number_len(deleted) + prev_len;
    begin_response_op(out, DELETE_RANGE, len);
    header(out, revision);
    number(out, 0x10, deleted);
    // Each buffer is freed as soon as it is copied.
    for buffer in prev_kvs {
        out.extend_from_slice(&buffer);
    }
}

/// Encodes the response of a nested transaction from its fields 2 and 3.
pub(crate) fn encode_txn(out: &mut Vec<u8>, body: &[u8]) {
    begin_response_op(out, TXN, 2 + body.len());
    out.extend_from_slice(&[HEADER, 0]);
    out.extend_from_slice(body);
}

/// Encodes the response of an operation without a request.
pub(crate) fn encode_empty(out: &mut Vec<u8>) {
    out.extend_from_slice(&[RESPONSES, 0]);
}

/// Starts a `ResponseOp` whose only field has `len` bytes.
fn begin_response_op(out: &mut Vec<u8>, tag: u8, len: usize) {
    let inner = 1 + encoded_len_varint(len as u64) + len;
    out.reserve(inner + 11);
    out.push(RESPONSES);
    encode_varint(inner as u64, out);
    out.push(tag);
    encode_varint(len as u64, out);
}

fn header_len(revision: i64) -> usize {
    2 + number_len(revision)
}

fn header(out: &mut Vec<u8>, revision: i64) {
    let len = u8::try_from(number_len(revision)).expect("a tag and a varint have 11 bytes at most");
    out.extend_from_slice(&[HEADER, len]);
    number(out, REVISION, revision);
}

/// Returns the length of a number with its one-byte tag. Proto3 omits zero.
fn number_len(value: i64) -> usize {
    if value == 0 {
        return 0;
    }
    1 + encoded_len_varint(value.cast_unsigned())
}

fn number(out: &mut Vec<u8>, tag: u8, value: i64) {
    if value != 0 {
        out.push(tag);
        encode_varint(value.cast_unsigned(), out);
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::response_op::Response;
    use metastore_proto::etcdserverpb::{
        DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse,
    };
    use metastore_proto::mvccpb::KeyValue;
    use prost::Message;

    use super::*;

    fn headed(revision: i64) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            revision,
            ..Default::default()
        })
    }

    fn kv(value: Vec<u8>) -> KeyValue {
        KeyValue {
            key: "k".into(),
            value: value.into(),
            version: 1,
            mod_revision: 7,
            ..Default::default()
        }
    }

    #[test]
    fn encoding_matches_prost() {
        let large = kv(vec![1; 300]);
        let op = |response| ResponseOp {
            response: Some(response),
        };
        let range_response = RangeResponse {
            header: headed(300),
            kvs: vec![large.clone()],
            more: true,
            count: 12,
        };
        let put_response = PutResponse {
            header: headed(5),
            prev_kv: Some(large.clone()),
        };
        let delete_response = DeleteRangeResponse {
            header: headed(1 << 40),
            deleted: 1,
            prev_kvs: vec![large.clone()],
        };
        let mut expected = TxnResponse {
            header: None,
            succeeded: true,
            responses: vec![
                op(Response::ResponseRange(range_response.clone())),
                op(Response::ResponsePut(put_response)),
                op(Response::ResponsePut(PutResponse {
                    header: headed(5),
                    prev_kv: None,
                })),
                op(Response::ResponseDeleteRange(delete_response.clone())),
                op(Response::ResponseDeleteRange(DeleteRangeResponse {
                    header: headed(9),
                    ..Default::default()
                })),
                ResponseOp { response: None },
            ],
        };
        let nested = TxnResponse {
            header: Some(ResponseHeader::default()),
            ..expected.clone()
        };
        expected.responses.push(op(Response::ResponseTxn(nested)));

        let kvs_of = |tag: u8| {
            let mut kvs = vec![tag];
            kvs.extend(large.encode_length_delimited_to_vec());
            kvs
        };
        let mut actual = Vec::new();
        encode_succeeded(&mut actual, true);
        encode_range(
            &mut actual,
            &RangeResult {
                kvs: kvs_of(0x12),
                kv_count: 1,
                more: true,
                count: 12,
                revision: 300,
            },
        );
        encode_put(&mut actual, 5, Some(&large.encode_to_vec()));
        encode_put(&mut actual, 5, None);
        encode_delete_range(&mut actual, 1 << 40, 1, vec![kvs_of(0x1a)]);
        encode_delete_range(&mut actual, 9, 0, Vec::new());
        encode_empty(&mut actual);
        let inner = actual.clone();
        encode_txn(&mut actual, &inner);
        assert_eq!(actual, expected.encode_to_vec());
    }
}
