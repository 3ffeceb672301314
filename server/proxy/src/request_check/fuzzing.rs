//! The entry point through which the fuzzer and the tests feed mutated input to the code that
//! checks and rewrites the requests to the proxy. A running proxy does not use this module.

use bytes::Bytes;
use metastore_fuzzing::Decoder;
use metastore_grpc::{Encoding, for_each_message};
use metastore_proto::description::Described;
use metastore_proto::etcdserverpb::{Compare, TxnRequest};
use metastore_proto::requests::{IntoOp, delete_range, put, txn};
use prost::Message;
use tonic::Status;

use super::{MAX_MESSAGE_BYTES, check_message, convert};
use crate::namespace::{Namespace, ranges_of_txn};

/// Checks the transactions in the body of a request, and moves their keys to a namespace.
pub const REQUESTS: Decoder = Decoder {
    name: "proxy-requests",
    generate: || vec![[framed(&example()), framed(&TxnRequest::default())].concat()],
    decode: |input| read_txns(input).is_ok(),
    // An empty operation has only two bytes, and needs far more memory when it is decoded.
    memory_factor: 500,
};

fn read_txns(input: &[u8]) -> Result<(), Status> {
    let mut result = Ok(());
    let framing = for_each_message(
        &[input],
        MAX_MESSAGE_BYTES,
        Encoding::Identity,
        &mut |message| {
            if result.is_ok() {
                result = read_txn(message);
            }
            Ok(())
        },
    );
    result.and(framing.map_err(convert))
}

/// Handles a transaction in the same steps as the proxy's KV service, without sending it.
fn read_txn(message: Bytes) -> Result<(), Status> {
    check_message(&message, TxnRequest::DESCRIPTION)?;
    let txn = TxnRequest::decode(message);
    let mut txn = txn.map_err(|error| Status::internal(error.to_string()))?;
    Namespace::new("prefix/").add_to_txn(&mut txn)?;
    ranges_of_txn(&txn, &mut Vec::new());
    Ok(())
}

/// Encodes a transaction with the prefix of a gRPC message.
fn framed(txn: &TxnRequest) -> Vec<u8> {
    let message = txn.encode_to_vec();
    let length = u32::try_from(message.len()).expect("short");
    [&[0][..], &length.to_be_bytes(), &message].concat()
}

/// Creates the valid transaction from which the mutations start.
fn example() -> TxnRequest {
    let compare = Compare {
        key: "key".into(),
        ..Compare::default()
    };
    let nested = txn([], [put("key", vec![7; 30]).op()], []);
    txn([compare], [nested.op()], [delete_range("a", "\0").op()])
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_request_to_the_proxy_is_checked_or_rejected() {
        super::REQUESTS.test();
    }
}
