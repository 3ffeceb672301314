//! What the log needs to know about the entries that it stores. The crate `raft` implements the
//! trait for its entries, whose content the log never interprets.

use bytes::Bytes;

use super::log_summary::Position;

/// An entry of the log. Cloning must be cheap, because the newest entries are kept in memory.
pub trait Entry: Clone + Send + Sync + 'static {
    fn position(&self) -> Position;
    /// Returns the exact number of bytes that [`Self::encode`] appends.
    fn byte_len(&self) -> usize;
    /// Appends the entry's bytes, without its position.
    fn encode(&self, out: &mut Vec<u8>);
    /// Decodes what `encode` wrote. The error is part of messages for users.
    ///
    /// # Errors
    /// The bytes are not an entry.
    fn decode(position: Position, bytes: Bytes) -> Result<Self, String>;
}
