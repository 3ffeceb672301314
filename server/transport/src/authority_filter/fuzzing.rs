//! The fuzz target for the filter that replaces an invalid `:authority` in HTTP/2. The fuzzer, and
//! a test in this file, mutate the first bytes of a connection and filter them, which must neither
//! panic nor use too much memory.

use metastore_fuzzing::Decoder;

use super::FrameChecker;

/// Filters the first frames of an HTTP/2 connection.
pub const CONNECTION: Decoder = Decoder {
    name: "http2-connection",
    generate: || vec![connection()],
    decode: |input| filter(input).len() >= input.len(),
    memory_factor: 20,
};

/// Returns what the server reads of a connection with these bytes.
fn filter(bytes: &[u8]) -> Vec<u8> {
    let mut frames = FrameChecker::default();
    frames.received.extend_from_slice(bytes);
    frames.check();
    frames.finish();
    frames.checked.to_vec()
}

/// Creates a connection whose requests have an invalid authority: `a:1,b:2`, and a compressed one.
fn connection() -> Vec<u8> {
    // The kinds of frames are 0 for DATA, 1 for HEADERS and 4 for SETTINGS.
    let frame = |kind: u8, payload: &[u8]| {
        let length = (payload.len() as u32).to_be_bytes();
        let header = [length[1], length[2], length[3], kind, 4, 0, 0, 0, 1];
        [&header[..], payload].concat()
    };

    // 0x83 is `:method: POST`. 0x41 starts a value of `:authority`, whose length follows.
    let plain = [&[0x83, 0x41, 7][..], b"a:1,b:2"].concat();
    let compressed = [0x83, 0x41, 0x84, 0x1d, 0xc0, 0xdc, 0x17];
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, &[0; 12]),
        frame(1, &plain),
        frame(0, &[7; 30]),
        frame(1, &compressed),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    #[test]
    fn any_connection_is_filtered() {
        super::CONNECTION.test();
    }
}
