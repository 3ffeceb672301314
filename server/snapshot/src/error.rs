//! The errors of reading and writing snapshot files. Users see their texts, some of which are
//! etcd's.

use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file has no checksum. The first part of the text is etcd's message.
    #[error(
        "snapshot missing hash but --skip-hash-check=false: the file is cut short, or was copied from a data directory"
    )]
    NoChecksum,
    /// The checksum does not match the content. The first part of the text is etcd's message.
    #[error(
        "expected sha256 {expected}, got {found}: the file is damaged, or a program has written into it, as `etcdutl hashkv` does"
    )]
    Checksum { expected: String, found: String },
    #[error("the file is compressed: unpack it with `{tool} -dc {} > snapshot.db`", metastore_files::shell_word(.path))]
    Compressed {
        /// The tool that unpacks the file.
        tool: &'static str,
        path: PathBuf,
    },
    /// The file is a bbolt database, but not one of etcd.
    #[error("no snapshot of etcd: it has no bucket {0:?}")]
    NotASnapshot(&'static str),
    /// The file was written by a newer, unsupported version of etcd.
    #[error("the snapshot has storage version {0}, this version of MetaStore reads up to 3.7")]
    UnsupportedVersion(String),
    /// An entry of a bucket is invalid.
    #[error("the snapshot is damaged: bucket {bucket:?} has an unreadable entry {entry}")]
    Corrupt {
        bucket: &'static str,
        /// The key of the entry, with escaped non-printable bytes.
        entry: String,
    },
    /// The requested revision is compacted (etcd's message).
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision does not exist yet (etcd's message).
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    #[error(transparent)]
    Database(#[from] metastore_bbolt::Error),
    #[error(transparent)]
    State(#[from] metastore_state_machine::FatalError),
    #[error(transparent)]
    Store(#[from] metastore_mvcc::Error),
    #[error(transparent)]
    Engine(#[from] metastore_engine::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl Error {
    /// Creates the error after the progress callback has cancelled the operation.
    pub(crate) fn cancelled() -> Self {
        std::io::Error::from(std::io::ErrorKind::Interrupted).into()
    }

    pub(crate) fn corrupt(bucket: &'static str, key: &[u8]) -> Self {
        Self::Corrupt {
            bucket,
            entry: key.escape_ascii().to_string(),
        }
    }
}
