//! The entry points through which the fuzzer and the tests feed mutated input to this crate: to the
//! decoders of gRPC requests, of JSON requests and of tokens. A member does not use this module.

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use metastore_fuzzing::Decoder;
use metastore_grpc::{Encoding, for_each_message};
use metastore_proto::description::METHODS;
use metastore_proto::requests::{IntoOp, put, txn};
use prost::Message;

use crate::error::RpcError;
use crate::gateway::convert_all;
pub use crate::http::fuzzing::HTTP_REQUEST;
use crate::{check, token};

/// Decodes the transactions in the body of a gRPC request, which arrives in two chunks.
pub const GRPC: Decoder = Decoder {
    name: "grpc",
    generate: || vec![body()],
    decode: |input| {
        let (first, second) = input.split_at(input.len() / 2);
        for_each_message(
            &[first, second],
            MAX_MESSAGE_BYTES,
            Encoding::Gzip,
            &mut |message| Ok(check_txn(message)?),
        )
        .is_ok()
    },
    memory_factor: 50,
};

/// Converts JSON to the requests of all methods.
pub const GATEWAY: Decoder = Decoder {
    name: "json-gateway",
    generate: || TEXTS.map(|text| text.as_bytes().to_vec()).into(),
    decode: |input| {
        let mut is_valid = false;
        for method in METHODS {
            is_valid |= convert_all(input, method.request).is_ok();
        }
        is_valid
    },
    memory_factor: 50,
};

/// Parses a simple token.
pub const TOKEN: Decoder = Decoder {
    name: "simple-token",
    generate: || vec![b"c2VjcmV0.17".to_vec()],
    decode: |input| token::parse(&String::from_utf8_lossy(input)).is_some(),
    memory_factor: 10,
};

const MAX_MESSAGE_BYTES: usize = 256 << 10;
const MAX_TXN_OPS: usize = 128;

/// The valid JSON requests from which the mutations start.
const TEXTS: [&str; 3] = [
    r#"{"key":"Zm9v","range_end":"Zm9w","limit":"5","sort_order":"DESCEND","serializable":true,"other":[{"a":1},"]"]}"#,
    r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"0"}],
        "success":[{"request_put":{"key":"Zm\u0039v","value":"YmFy"}},{"requestTxn":{"success":[{"requestRange":{}}]}}]}"#,
    "{\"ID\":7}\n{\"ID\":\"50e-1\"} {\"create_request\":{\"key\":\"YQ==\",\"filters\":[\"NOPUT\",1]}}",
];

/// Checks and decodes a transaction in the same steps as the KV service.
fn check_txn(message: Bytes) -> Result<(), RpcError> {
    let txn = check::decode_txn(message, MAX_TXN_OPS)?;
    check::txn(&txn, MAX_TXN_OPS)
}

/// Creates the body of a gRPC request with the same transaction twice: once plain, and once
/// compressed.
fn body() -> Vec<u8> {
    let nested = txn([], [put("key", vec![7; 30]).op()], []);
    let message = txn([], [], [nested.op()]).encode_to_vec();

    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&message).expect("written");
    let compressed = encoder.finish().expect("compressed");

    let framed = [(0, message), (1, compressed)].map(|(flag, message)| {
        let length = (message.len() as u32).to_be_bytes();
        [&[flag][..], &length, &message].concat()
    });
    framed.concat()
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_grpc_request_is_decoded_or_rejected() {
        super::GRPC.test();
    }

    #[test]
    fn any_json_is_converted_or_rejected() {
        super::GATEWAY.test();
    }

    #[test]
    fn any_token_is_parsed_or_rejected() {
        super::TOKEN.test();
    }
}
