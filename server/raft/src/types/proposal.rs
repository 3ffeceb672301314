//! A proposal, which is the content of a normal log entry: a batch of commands with its encoding.

use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use metastore_proto::commandpb;
use metastore_state_machine::ENTRY_FORMAT;
use parking_lot::Mutex;
use prost::Message;

use super::{DecodeError, kind};

/// One batch of commands, decoded and encoded. A clone only increments a reference count.
///
/// The task that applies the batch takes the decoded form out. The newest entries of the log stay
/// in memory for followers that are slightly behind, and these followers need only the bytes.
///
/// The first thread that needs the bytes or their checksum computes them. If that is the thread of
/// the log, raft's thread has less to do.
#[derive(Clone)]
pub struct Proposal(Arc<CommandBatch>);

struct CommandBatch {
    /// The kind byte followed by the encoded `commandpb.Entry`, which is the form that the log and
    /// the network need, so they make no copy.
    tagged: OnceLock<Bytes>,
    byte_len: usize,
    checksum: OnceLock<u32>,
    /// The decoded form, until it is taken.
    entry: Mutex<Option<commandpb::Entry>>,
}

impl Proposal {
    /// Creates a proposal from an encoded `commandpb.Entry`, without decoding it.
    #[must_use]
    pub fn new(encoded: Bytes) -> Self {
        let mut tagged = BytesMut::with_capacity(1 + encoded.len());
        tagged.put_u8(kind::PROPOSAL);
        tagged.put_slice(&encoded);
        Self::from_tagged(tagged.freeze())
    }

    /// Creates a proposal from an encoded `commandpb.Entry` of another member. The decoded form is
    /// kept for the task that applies it.
    ///
    /// # Errors
    /// The bytes are not a `commandpb.Entry`.
    pub fn decode_checked(encoded: Bytes) -> Result<Self, DecodeError> {
        let proposal = Self::new(encoded);
        let entry = proposal.take_entry()?;
        *proposal.0.entry.lock() = Some(entry);
        Ok(proposal)
    }

    /// Creates a proposal from its decoded form.
    #[must_use]
    pub fn from_entry(entry: commandpb::Entry) -> Self {
        Self(Arc::new(CommandBatch {
            tagged: OnceLock::new(),
            byte_len: 1 + entry.encoded_len(),
            checksum: OnceLock::new(),
            entry: Mutex::new(Some(entry)),
        }))
    }

    /// Creates a proposal for which no client waits. Its proposer, the field `origin`, is 0, which
    /// no member has as its id.
    pub(crate) fn without_client(commands: impl Into<Vec<commandpb::Command>>) -> Self {
        Self::from_entry(commandpb::Entry {
            format: ENTRY_FORMAT,
            origin: 0,
            sequence: 0,
            commands: commands.into(),
        })
    }

    /// Returns a proposal without any bytes, which stands for a proposal that is only in the log.
    /// It cannot be decoded.
    pub(crate) fn placeholder() -> Self {
        static PLACEHOLDER: LazyLock<Proposal> =
            LazyLock::new(|| Proposal::from_tagged(Bytes::new()));
        PLACEHOLDER.clone()
    }

    pub(crate) fn is_placeholder(&self) -> bool {
        self.0.byte_len == 0
    }

    pub(super) fn from_tagged(tagged: Bytes) -> Self {
        Self(Arc::new(CommandBatch {
            byte_len: tagged.len(),
            tagged: tagged.into(),
            checksum: OnceLock::new(),
            entry: Mutex::default(),
        }))
    }

    /// Returns the kind byte and the encoded commands. Encodes them at the first call.
    pub(crate) fn tagged_bytes(&self) -> &Bytes {
        self.0.tagged.get_or_init(|| {
            let mut tagged = Vec::with_capacity(self.0.byte_len);
            tagged.push(kind::PROPOSAL);
            let entry = self.0.entry.lock();
            let entry = entry
                .as_ref()
                .expect("take_entry encodes the commands first");
            entry.encode_raw(&mut tagged);
            tagged.into()
        })
    }

    /// Returns the checksum for the history of the applied entries.
    pub(crate) fn checksum(&self) -> u32 {
        *self
            .0
            .checksum
            .get_or_init(|| crc32c::crc32c(self.tagged_bytes()))
    }

    /// Takes the commands. Decodes them if they have already been taken, or if the proposal was
    /// created from bytes.
    ///
    /// # Errors
    /// The bytes are not a `commandpb.Entry`.
    pub fn take_entry(&self) -> Result<commandpb::Entry, DecodeError> {
        // The bytes are encoded first, because that is no longer possible without the decoded form.
        let tagged = self.tagged_bytes();
        if let Some(entry) = self.0.entry.lock().take() {
            return Ok(entry);
        }
        commandpb::Entry::decode(tagged.slice(1..)).map_err(|error| DecodeError::Malformed {
            what: "proposal",
            reason: error.to_string(),
        })
    }

    /// Returns the encoded `commandpb.Entry`.
    #[must_use]
    pub fn encoded(&self) -> Bytes {
        self.tagged_bytes().slice(1..)
    }

    /// Returns the length in the log.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        self.0.byte_len
    }
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.tagged_bytes() == other.tagged_bytes()
    }
}

impl Eq for Proposal {}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0.entry.lock() {
            Some(entry) => write!(
                f,
                "{} commands of {:x}#{}",
                entry.commands.len(),
                entry.origin,
                entry.sequence
            ),
            None => write!(f, "{} bytes", self.0.byte_len),
        }
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> commandpb::Entry {
        commandpb::Entry {
            format: 1,
            origin: 0xabc,
            sequence: 5,
            commands: vec![commandpb::Command::default()],
        }
    }

    #[test]
    fn converts_between_decoded_and_encoded_entries() {
        let encoded = Bytes::from(entry().encode_to_vec());
        let from_bytes = Proposal::new(encoded.clone());
        let from_entry = Proposal::from_entry(entry());
        assert_eq!(from_entry.byte_len(), from_bytes.byte_len());
        assert_eq!(from_entry.take_entry().unwrap(), entry());
        assert_eq!(from_bytes, from_entry);
        assert_eq!(from_entry.encoded(), encoded);
        assert_eq!(from_bytes.take_entry().unwrap(), entry());
        for _ in 0..2 {
            assert_eq!(from_entry.take_entry().unwrap(), entry());
        }
    }

    #[test]
    fn debug_output_is_short_for_any_content() {
        let proposal = Proposal::from_entry(entry());
        assert_eq!(format!("{proposal:?}"), "Proposal(1 commands of abc#5)");
        proposal.take_entry().unwrap();
        assert_eq!(
            proposal.to_string(),
            format!("{} bytes", proposal.byte_len())
        );
    }

    #[test]
    fn decoding_invalid_bytes_fails() {
        let bytes = Bytes::from_static(&[0xff; 4]);
        assert!(Proposal::new(bytes.clone()).take_entry().is_err());
        assert!(Proposal::decode_checked(bytes).is_err());
        let proposal = Proposal::decode_checked(entry().encode_to_vec().into());
        assert_eq!(proposal.unwrap().take_entry().unwrap(), entry());
    }
}
