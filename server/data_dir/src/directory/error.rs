//! The reasons why a data directory cannot be used, each with its advice, and what each proves
//! about the member's data.

use std::io;
use std::path::PathBuf;

use metastore_files::shell_word;
use metastore_raft::DataState;
use metastore_transport::go_errors;

use super::marker::FORMAT;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{} holds data of etcd, which MetaStore does not touch: restore a snapshot of that etcd into a new data \
         directory with `metastore snapshot restore`, or follow it with `metastore migrate` while it runs",
        .0.display()
    )]
    Etcd(PathBuf),
    #[error(
        "{} holds a member of MetaStore, and also files of etcd, which does not read that member's data. If etcd was started \
         by mistake, move {:?} elsewhere, and start again; writes that etcd has accepted are only in those files",
        .0.display(),
        .1
    )]
    TwoStores(PathBuf, Vec<PathBuf>),
    #[error(
        "{} was made with --storage-engine={recorded} and cannot be used with --storage-engine={requested}: start with \
         the same engine, or bring the data over with `metastore snapshot restore` or `metastore migrate`",
        .path.display()
    )]
    EngineMismatch {
        path: PathBuf,
        recorded: String,
        requested: &'static str,
    },
    #[error(
        "{} has format {format}, and this version of MetaStore knows format {FORMAT}: start the version that made \
         it, or bring the data over with `metastore snapshot restore` or `metastore migrate`",
        .path.display()
    )]
    NewerFormat { path: PathBuf, format: u32 },
    #[error("{} cannot be understood: {reason}", .path.display())]
    CorruptMarker { path: PathBuf, reason: String },
    #[error(
        "{} holds files that MetaStore did not write ({names:?}) and is not touched: choose another data \
         directory; data of etcd comes over with `metastore snapshot restore` or `metastore migrate`",
        .path.display()
    )]
    UnexpectedFiles { path: PathBuf, names: Vec<String> },
    #[error(
        "{} was left unfinished by an interrupted restore: restore again",
        .0.display()
    )]
    Unfinished(PathBuf),
    #[error(
        "{} holds no log, but the member had one: is --wal-dir as in its last start or restore, and its volume mounted?",
        .0.display()
    )]
    LogMissing(PathBuf),
    #[error(
        "{} is gone, but the member's state is not",
        .0.display()
    )]
    LogLost(PathBuf),
    #[error("{} is missing, but the member has data", .0.display())]
    IdentityLost(PathBuf),
    #[error(
        "the log of this member was last in {}, and there still is one: start with --wal-dir={}, or with --wal-dir={} if \
         the whole log has been brought there since",
        .former.display(),
        shell_word(.former),
        shell_word(.log)
    )]
    LogMoved { log: PathBuf, former: PathBuf },
    #[error(
        "{} holds the log of another member, or that from before a restore: the directory member and the --wal-dir belong \
         together, so delete, copy or restore both",
        .0.display()
    )]
    OtherLog(PathBuf),
    #[error(
        "this directory is a copy of the one that the member has last used at {}, so the log in {} may have later writes: \
         pass the log that belongs to this copy as --wal-dir",
        .original.display(),
        .log.display()
    )]
    LogOfOriginal { original: PathBuf, log: PathBuf },
    #[error(
        "{} and {} both hold data that was imported from etcd: move away the one that the member has not used last",
        .0.display(),
        .1.display()
    )]
    TwoImports(PathBuf, PathBuf),
    #[error(
        "{} is missing or was replaced by an older copy: this member has used it since it imported the data of etcd. Another \
         import would lose acknowledged writes: mount its volume, or replace the member, and empty a --wal-dir too. To return \
         to the old data of etcd, run `metastore import revert` on all members first",
        .0.display()
    )]
    ImportLost(PathBuf),
    #[error("{} holds no data of MetaStore: name the directory that contains `member`", .0.display())]
    Missing(PathBuf),
    #[error("{} is in use by another process", .0.display())]
    InUse(PathBuf),
    #[error("{}", go_errors::path_error(.operation, .path, .error))]
    Io {
        operation: &'static str,
        path: PathBuf,
        error: io::Error,
    },
}

impl Error {
    /// Returns what this error proves about the member's data, which decides whether that data may
    /// be replaced. Data of another program, engine or version is intact, and must not be deleted.
    pub fn data_state(&self) -> DataState {
        match self {
            Self::CorruptMarker { .. }
            | Self::LogLost(_)
            | Self::IdentityLost(_)
            | Self::ImportLost(_) => DataState::Corrupt,
            Self::LogMissing(_) => DataState::Missing,
            Self::Etcd(_)
            | Self::TwoStores(..)
            | Self::EngineMismatch { .. }
            | Self::NewerFormat { .. }
            | Self::UnexpectedFiles { .. }
            | Self::Unfinished(_)
            | Self::LogMoved { .. }
            | Self::OtherLog(_)
            | Self::LogOfOriginal { .. }
            | Self::TwoImports(..)
            | Self::Missing(_)
            | Self::InUse(_)
            | Self::Io { .. } => DataState::MayBeOnlyCopy,
        }
    }
}
