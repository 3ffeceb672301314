//! The outcome of a request on a frame connection between members: the decoded response, or the
//! [`CallError`] that says why there is none. Single calls and append sessions share both.

use std::io;
use std::sync::Arc;

use metastore_proto::peerpb::Refusal;
use prost::Message;

use super::frame::{Frame, Kind};
use crate::Malformed;

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was not sent.
    #[error("not connected: {0}")]
    NotSent(Arc<io::Error>),
    /// The connection has ended. It is unknown whether the request has arrived.
    #[error("the connection has ended")]
    Lost,
    /// The member has answered with an error.
    #[error("{}", .0.text)]
    Rejected(Refusal),
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl CallError {
    pub(super) fn not_connected() -> Self {
        Self::NotSent(Arc::new(io::ErrorKind::NotConnected.into()))
    }
}

/// Decodes a response, or the error that replaces it.
pub(crate) fn decode<A: Message + Default>(frame: Frame) -> Result<A, CallError> {
    let malformed = |error: prost::DecodeError| CallError::Malformed(Malformed(error.to_string()));
    match frame.kind {
        Kind::Response => A::decode(frame.body).map_err(malformed),
        _ => Err(CallError::Rejected(
            Refusal::decode(frame.body).map_err(malformed)?,
        )),
    }
}
