//! The file in which a member saves the simple tokens of authenticated clients when it stops. The
//! member loads them at its next start, so that these clients need not authenticate again.
//!
//! Guarantees: a loaded token is valid only if it would also be valid without the restart. The
//! caller ignores the loaded tokens if users or roles have changed since, and each token expires at
//! its previous time according to this member's clock. The file contains only hashes of tokens.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use prost::Message;

/// The name of the file in the state directory.
const NAME: &str = "SESSIONS";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SavedTokens {
    /// The revision of users and roles at the time when the tokens were saved.
    #[prost(uint64, tag = "1")]
    pub(crate) auth_revision: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) tokens: Vec<SavedToken>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SavedToken {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) token_hash: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(crate) user: String,
    /// The index of the log entry that has issued the token.
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    /// The time at which the token expires if it is not used, as Unix time in milliseconds.
    #[prost(uint64, tag = "4")]
    pub(crate) ends_ms: u64,
}

pub(crate) struct TokenFile(PathBuf);

impl TokenFile {
    pub(crate) fn of(state_directory: &Path) -> Self {
        Self(state_directory.join(NAME))
    }

    /// Loads the tokens of the previous run. If the file is missing or corrupt, there are none, and
    /// the clients must authenticate again.
    pub(crate) fn read(&self) -> SavedTokens {
        let bytes = metastore_files::read(&self.0).unwrap_or_default();
        SavedTokens::decode(&bytes[..]).unwrap_or_default()
    }

    /// Replaces the file by a rename, without a sync. If a crash loses it, the clients only have to
    /// authenticate again.
    pub(crate) fn write(&self, tokens: &SavedTokens) -> io::Result<()> {
        let new = self.0.with_extension("new");
        fs::write(&new, tokens.encode_to_vec())?;
        fs::rename(new, &self.0)
    }
}
