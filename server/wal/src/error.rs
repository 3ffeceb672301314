//! The errors of the log, and the questions by which callers tell corruption from a full or failing
//! disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why an operation of the log failed. Cheap to clone, because one failure is reported to all
/// waiting callers.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// A file is corrupt, in another way than by a partially written last record. Nothing was
    /// changed.
    #[error("corrupt raft log: {} at offset {offset}: {what}", file.display())]
    Corrupt {
        file: PathBuf,
        offset: u64,
        what: String,
    },
    /// A later version wrote the log. Nothing was changed.
    #[error("raft log {} has format {found}, this version reads up to {known}", file.display())]
    NewerFormat {
        file: PathBuf,
        found: u32,
        known: u32,
    },
    /// Another process has the log open.
    #[error("raft log {} is in use by another process", .0.display())]
    Locked(PathBuf),
    /// An operation of the operating system failed. After a failed write or sync the log writes
    /// nothing more.
    #[error("{what} {}: {source}", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: Arc<io::Error>,
    },
    /// This segment is no longer at its path, so the next start would not find what is written to
    /// it.
    #[error("{} was deleted, moved or replaced", .0.display())]
    Gone(PathBuf),
    /// An appended entry does not follow the last one.
    #[error("entry {found} appended to a log whose next index is {expected}")]
    Gap { expected: u64, found: u64 },
    /// An entry is too long for a record.
    #[error("entry of {0} bytes is too large for the log")]
    TooLarge(usize),
    #[error("raft log is closed")]
    Closed,
}

impl Error {
    pub(super) fn io(what: &'static str, path: &Path, source: impl Into<io::Error>) -> Self {
        Self::Io {
            what,
            path: path.to_owned(),
            source: Arc::new(source.into()),
        }
    }

    pub(super) fn corrupt(file: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt {
            file: file.to_owned(),
            offset,
            what: what.into(),
        }
    }

    /// Returns whether a file is corrupt, so that opening the log again does not help.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Returns whether a read has met a bad block: its content is corrupt, or the disk cannot read
    /// it (EIO).
    #[must_use]
    pub fn is_bad_block(&self) -> bool {
        let unreadable = Some(rustix::io::Errno::IO.raw_os_error());
        self.is_corruption()
            || matches!(self, Self::Io { source, .. } if source.raw_os_error() == unreadable)
    }

    /// Returns whether the disk or a quota is full.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        use std::io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }

    /// Returns whether the process (EMFILE) or the host (ENFILE) has no file descriptor left.
    pub(super) fn lacks_descriptor(&self) -> bool {
        use rustix::io::Errno;
        let missing = [Errno::MFILE, Errno::NFILE].map(|errno| Some(errno.raw_os_error()));
        matches!(self, Self::Io { source, .. } if missing.contains(&source.raw_os_error()))
    }
}

pub(super) trait IoContext<T> {
    /// Adds the failed operation and its file to an error.
    fn context(self, what: &'static str, path: &Path) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> IoContext<T> for Result<T, E> {
    fn context(self, what: &'static str, path: &Path) -> Result<T, Error> {
        self.map_err(|error| Error::io(what, path, error))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Corrupt { .. } | Error::NewerFormat { .. } => io::ErrorKind::InvalidData,
            Error::Gap { .. } | Error::TooLarge(_) => io::ErrorKind::InvalidInput,
            Error::Io { source, .. } => source.kind(),
            Error::Locked(_) => io::ErrorKind::ResourceBusy,
            Error::Gone(_) => io::ErrorKind::NotFound,
            Error::Closed => io::ErrorKind::BrokenPipe,
        };
        io::Error::new(kind, error)
    }
}
