//! The status of a failed gRPC call, and the headers in which a status is sent. Every error of the
//! client API ends as a [`Status`], in the trailers of its response or in the headers of a response
//! without a message.

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::code::Code;

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const MAX_TEXT_BYTES: usize = 4 << 10;

/// A code and a message for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    code: Code,
    text: Cow<'static, str>,
}

impl Status {
    /// The client has cancelled the call or has disconnected.
    pub const CANCELED: Self = Self::new(Code::Canceled, "context canceled");
    /// The budget for requests is used up. Clients know this text from etcd.
    pub const OVER_BUDGET: Self = Self::new(Code::Unknown, "etcdserver: too many requests");
    /// A message has not arrived completely in time. Clients know this text from etcd, too.
    pub const RECEIVE_TIMEOUT: Self = Self::new(Code::Unavailable, "etcdserver: request timed out");

    pub const fn new(code: Code, text: &'static str) -> Self {
        let text = Cow::Borrowed(text);
        Self { code, text }
    }

    /// Creates a status with details. A long text is cut, because it can repeat a part of a
    /// request, and stays in memory for a client that may never read it.
    pub fn with_text(code: Code, mut text: String) -> Self {
        if text.len() > MAX_TEXT_BYTES {
            text = format!("{}...", &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]);
        }
        let text = Cow::Owned(text);
        Self { code, text }
    }

    pub const fn code(&self) -> Code {
        self.code
    }

    pub fn text(&self) -> &str {
        &self.text
    }
}

/// Creates the trailers after the last message.
pub(crate) fn trailers(result: Result<(), Status>) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    match result {
        Ok(()) => {
            trailers.insert(GRPC_STATUS, HeaderValue::from_static(Code::Ok.digits()));
        }
        Err(status) => put_status(&mut trailers, &status),
    }
    trailers
}

pub(crate) fn put_status(headers: &mut HeaderMap, status: &Status) {
    headers.insert(
        GRPC_STATUS,
        HeaderValue::from_static(status.code().digits()),
    );
    if !status.text().is_empty() {
        headers.insert(GRPC_MESSAGE, message_value(status.text()));
    }
}

/// Percent-encodes `%` and each byte that is not printable ASCII, as the protocol requires.
fn message_value(text: &str) -> HeaderValue {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if (b' '..=b'~').contains(&byte) && byte != b'%' {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    HeaderValue::try_from(encoded).unwrap_or_else(|_| HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_long_texts_between_characters() {
        let status = Status::with_text(Code::Internal, "€".repeat(1 << 20));
        assert_eq!(status.text(), "€".repeat(MAX_TEXT_BYTES / 3) + "...");
    }

    #[test]
    fn percent_encodes_error_messages() {
        assert_eq!(message_value("100% of ä\n"), "100%25 of %C3%A4%0A");
    }
}
