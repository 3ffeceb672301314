//! The fuzz target for the frames between members. The fuzzer, and a test in this file, mutate
//! valid frames and decode them, which must neither panic nor use too much memory.

use bytes::BytesMut;
use metastore_fuzzing::Decoder;
use metastore_proto::peerpb::refusal::Reason;
use metastore_proto::peerpb::{
    AppendMatched, AppendResponse, LeaseRenewRequest, ProposeRequest, Refusal, append_response,
};

use crate::connection::decode_response;
use crate::connection::frame::{bytes_missing, decode, encode};
use crate::{CallError, Kind, Malformed};

/// Decodes all frames that have arrived on a connection, and the responses in them.
pub const FRAMES: Decoder = Decoder {
    name: "peer-frames",
    generate,
    decode: |input| decode_all(input).is_ok(),
    memory_factor: 10,
};

fn decode_all(input: &[u8]) -> Result<(), Malformed> {
    let mut buffer = BytesMut::from(input);
    while let Some(frame) = decode(&mut buffer)? {
        assert!(frame.bytes() <= input.len());
        if matches!(frame.kind, Kind::Response | Kind::Error)
            && let Err(CallError::Malformed(error)) = decode_response::<AppendResponse>(frame)
        {
            return Err(error);
        }
    }

    let missing = bytes_missing(&buffer);
    assert!(missing > 0, "an incomplete frame needs more bytes");
    Ok(())
}

/// Generates one valid input, with three requests, a response and a refusal.
fn generate() -> Vec<Vec<u8>> {
    let mut buffer = BytesMut::new();
    let entry = vec![7; 300].into();
    let proposal = ProposeRequest { entry, term: 7 };
    encode(&mut buffer, Kind::Propose, 1, &proposal).expect("short");
    encode(&mut buffer, Kind::Ping, u64::MAX, &()).expect("short");
    let renewal = LeaseRenewRequest { id: -3 };
    encode(&mut buffer, Kind::LeaseRenew, 2, &renewal).expect("short");

    let matched = append_response::Result::Matched(AppendMatched::default());
    let response = AppendResponse {
        result: Some(matched),
        ..AppendResponse::default()
    };
    encode(&mut buffer, Kind::Response, 1, &response).expect("short");
    let refusal = Refusal {
        reason: Reason::NoRoom as i32,
        text: "no space left on device".to_owned(),
    };
    encode(&mut buffer, Kind::Error, 2, &refusal).expect("short");
    vec![buffer.to_vec()]
}

#[cfg(test)]
mod tests {
    use metastore_fuzzing::CountingAllocator;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn any_frames_are_decoded_or_rejected() {
        super::FRAMES.test();
    }
}
