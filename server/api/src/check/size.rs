//! Derives two limits from `--max-request-bytes`, as etcd does: one for each gRPC message that is
//! received, and one for each write that is proposed to raft.

use prost::encoding::encoded_len_varint;

use crate::error::{self, RpcError};

/// The number of bytes by which a gRPC message may exceed `--max-request-bytes`
/// (`grpcOverheadBytes` in etcd's configuration).
const GRPC_OVERHEAD_BYTES: usize = 512 * 1024;

/// etcd measures a proposal together with its envelope, which adds an id of at most this size.
const ENVELOPE_BYTES: usize = 14;

/// Returns the maximum size of a gRPC message.
pub(crate) const fn message_limit(max_request_bytes: usize) -> usize {
    max_request_bytes + GRPC_OVERHEAD_BYTES
}

/// Rejects a write whose log entry would exceed `max_request_bytes`.
///
/// `request_bytes` is the length of the encoded request.
pub(crate) fn proposal_size(
    request_bytes: usize,
    max_request_bytes: usize,
) -> Result<(), RpcError> {
    let tag_and_length = 1 + encoded_len_varint(request_bytes as u64);
    if request_bytes + tag_and_length + ENVELOPE_BYTES > max_request_bytes {
        return Err(error::REQUEST_TOO_LARGE);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 1_572_864;

    #[test]
    fn limits_the_size_of_a_write_with_its_envelope() {
        let largest = MAX - ENVELOPE_BYTES - 1 - 3;
        assert_eq!(proposal_size(largest, MAX), Ok(()));
        assert_eq!(
            proposal_size(largest + 1, MAX),
            Err(error::REQUEST_TOO_LARGE)
        );
    }
}
