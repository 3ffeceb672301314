//! Decompresses the messages of requests, and compresses those of responses. Each call has one
//! [`Encoding`], which its client chooses in a header. As with grpc-go, a client that compresses
//! its requests with gzip gets compressed responses.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::HeaderValue;
use metastore_proto::PREFIX_BYTES;
use metastore_proto::gzip;

use crate::code::Code;
use crate::message::EncodedMessage;
use crate::status::Status;

/// Longer messages are compressed on a thread for blocking work.
const MAX_INLINE_BYTES: usize = 64 << 10;

const FLAG_WITHOUT_ENCODING: Status = Status::new(
    Code::Internal,
    "grpc: compressed flag set with identity or empty encoding",
);

/// How the messages of a call are encoded (`grpc-encoding`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Encoding {
    /// No message is compressed.
    #[default]
    Identity,
    /// The client may compress each of its messages, and all responses are compressed.
    Gzip,
}

impl Encoding {
    /// Parses the value of a request's header `grpc-encoding`.
    #[inline]
    pub fn parse(value: &HeaderValue) -> Result<Self, Status> {
        match value.as_bytes() {
            b"" | b"identity" => Ok(Self::Identity),
            b"gzip" => Ok(Self::Gzip),
            other => {
                let name = String::from_utf8_lossy(other);
                let text =
                    format!("grpc: Decompressor is not installed for grpc-encoding {name:?}");
                Err(Status::with_text(Code::Unimplemented, text))
            }
        }
    }

    /// Returns the content of a received message. `flag` is the first byte of its prefix, and
    /// `limit` is the maximum size of a decompressed message.
    pub(crate) fn decode(self, flag: u8, message: Bytes, limit: usize) -> Result<Bytes, Status> {
        match (flag, self) {
            (0, _) => Ok(message),
            (1, Self::Gzip) => decompress(&message, limit),
            (1, Self::Identity) => Err(FLAG_WITHOUT_ENCODING),
            _ => {
                let text = format!("grpc: received unexpected payload format {flag}");
                Err(Status::with_text(Code::Internal, text))
            }
        }
    }

    /// Returns a message in the form in which it is sent, which for gzip is compressed.
    pub async fn encode(self, message: EncodedMessage) -> EncodedMessage {
        if self == Self::Identity || message.is_empty() {
            return message;
        }

        let compressed = if message.len() <= MAX_INLINE_BYTES {
            compress(&message).ok()
        } else {
            let original = message.clone();
            let compressing = metastore_blocking::spawn_blocking(move || compress(&original));
            compressing.await.ok().and_then(io::Result::ok)
        };

        // Each message has its own flag, so a message that could not be compressed can be sent as
        // it is.
        compressed.unwrap_or(message)
    }
}

fn compress(message: &EncodedMessage) -> io::Result<EncodedMessage> {
    // The output starts with room for the prefix, which is filled in when the length is known.
    let mut encoder = GzEncoder::new(vec![0; PREFIX_BYTES], Compression::fast());
    for chunk in message.clone().into_content() {
        encoder.write_all(&chunk)?;
    }

    let mut framed = encoder.finish()?;
    let length = u32::try_from(framed.len() - PREFIX_BYTES).map_err(io::Error::other)?;
    framed[0] = 1;
    framed[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(EncodedMessage::from_framed(framed.into()))
}

pub(crate) fn decompress(message: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut content = Vec::new();
    gzip::decompress(message, limit, &mut content).map_err(|error| {
        let code = match error {
            gzip::Error::TooLarge(_) => Code::ResourceExhausted,
            _ => Code::Internal,
        };
        Status::with_text(code, error.to_string())
    })?;
    content.shrink_to_fit();
    Ok(content.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(content: &[u8]) -> EncodedMessage {
        let length = u32::try_from(content.len()).expect("short");
        let framed = [&[0][..], &length.to_be_bytes(), content].concat();
        EncodedMessage::from_framed(framed.into())
    }

    #[tokio::test]
    async fn decodes_compressed_messages() {
        for length in [1, 1_000, 2 * MAX_INLINE_BYTES] {
            let content = vec![b'v'; length];
            let encoded = Encoding::Gzip.encode(framed(&content)).await;
            let bytes = encoded.into_chunks().collect::<Vec<_>>().concat();
            let prefix = u32::try_from(bytes.len() - PREFIX_BYTES).expect("short");
            assert_eq!(
                (bytes[0], &bytes[1..PREFIX_BYTES]),
                (1, &prefix.to_be_bytes()[..])
            );
            let message = Bytes::from(bytes).slice(PREFIX_BYTES..);
            let read = |limit| Encoding::Gzip.decode(1, message.clone(), limit);
            assert_eq!(read(length), Ok(content.into()));
            let error = read(length - 1).expect_err("too large");
            assert_eq!(error.code(), Code::ResourceExhausted);
        }
    }

    #[tokio::test]
    async fn compresses_only_messages_with_content_and_encoding() {
        for (encoding, content) in [(Encoding::Gzip, &b""[..]), (Encoding::Identity, b"content")] {
            let encoded = encoding.encode(framed(content)).await;
            let bytes = encoded.into_chunks().collect::<Vec<_>>().concat();
            assert_eq!((bytes[0], &bytes[PREFIX_BYTES..]), (0, content));
        }
    }

    #[test]
    fn invalid_data_and_unknown_encodings_are_rejected() {
        let decode = |encoding: Encoding, flag, message: &'static [u8]| {
            let result = encoding.decode(flag, Bytes::from_static(message), 100);
            result.expect_err("invalid").text().to_owned()
        };
        assert!(decode(Encoding::Gzip, 1, b"plain").ends_with("gzip: invalid header"));
        assert!(decode(Encoding::Gzip, 1, b"\x1f\x8b\x08").contains("failed to read"));
        assert!(decode(Encoding::Identity, 1, b"").contains("identity or empty encoding"));
        assert!(decode(Encoding::Gzip, 2, b"").ends_with("unexpected payload format 2"));
        let unknown = Encoding::parse(&HeaderValue::from_static("br")).expect_err("unknown");
        assert_eq!(unknown.code(), Code::Unimplemented);
        assert!(unknown.text().ends_with("grpc-encoding \"br\""));
    }
}
