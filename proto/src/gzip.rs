//! Decompresses gRPC messages that clients have compressed with gzip, before they are decoded.

use std::error;
use std::fmt;
use std::io::{self, Read};

use flate2::read::MultiGzDecoder;

/// The first bytes of gzip data: its magic number, and `deflate`, the only method that exists.
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];

/// Why a message cannot be decompressed, with the texts of grpc-go.
#[derive(Debug)]
pub enum Error {
    InvalidHeader,
    Corrupt(io::Error),
    TooLarge(usize),
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidHeader => {
                formatter.write_str("grpc: failed to decompress the message: gzip: invalid header")
            }
            Self::Corrupt(error) => {
                write!(formatter, "grpc: failed to read decompressed data: {error}")
            }
            Self::TooLarge(limit) => write!(
                formatter,
                "grpc: received message after decompression larger than max {limit}"
            ),
        }
    }
}

impl error::Error for Error {}

/// Decompresses a message, and appends the result to `content`. Fails as soon as the result exceeds
/// `limit` bytes, so that a short message cannot exhaust the memory.
pub fn decompress(message: &[u8], limit: usize, content: &mut Vec<u8>) -> Result<(), Error> {
    if !message.starts_with(&MAGIC) {
        return Err(Error::InvalidHeader);
    }
    let mut decoder = MultiGzDecoder::new(message).take(limit as u64 + 1);
    let length = decoder.read_to_end(content).map_err(Error::Corrupt)?;
    if length > limit {
        return Err(Error::TooLarge(limit));
    }
    Ok(())
}
