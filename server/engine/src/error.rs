//! The errors of an engine. Callers classify them to decide how to react: to a corrupt file, to a
//! block that cannot be read, or to a full disk.

use std::io;
use std::path::{Path, PathBuf};

/// An engine's error. After a failed `write` the data is unchanged. After a failed `flush`, the
/// data that was durable before is still durable.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory belongs to another engine kind, to a newer format version or to another
    /// program.
    #[error("{} holds {found}, expected {expected}", path.display())]
    NotAnEngineDirectory {
        path: PathBuf,
        found: String,
        expected: String,
        /// True if the directory belongs to an engine of another kind or of a newer format version.
        /// Otherwise its content counts as corrupt.
        is_engine: bool,
    },
    /// Another process, or another engine of this process, has the directory open.
    #[error("{} is in use by another process", path.display())]
    Locked { path: PathBuf },
    /// The content of a file is invalid. The engine does not try to repair it.
    #[error("{} is damaged: {what}", path.display())]
    Corrupt {
        /// The corrupt file, or the directory if the file is unknown.
        path: PathBuf,
        what: String,
    },
    #[error("this build has no rocksdb engine")]
    NotCompiledIn,
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// RocksDB has reported an error other than corruption.
    #[error("rocksdb cannot {action}: {source}")]
    Storage {
        /// The operation, as a verb.
        action: &'static str,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Returns whether the operating system reports a full disk (ENOSPC) or an exceeded quota (EDQUOT).
/// Other errors, such as a lack of file descriptors, do not depend on the disk.
fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

impl Error {
    /// Returns whether the files are corrupt, so that another attempt to open them fails too. Files
    /// of another engine kind or of a newer version are not corrupt, and neither are files that the
    /// operating system refuses to read.
    pub fn is_corruption(&self) -> bool {
        match self {
            Error::Corrupt { .. } => true,
            Error::NotAnEngineDirectory { is_engine, .. } => !is_engine,
            _ => false,
        }
    }

    /// Returns whether a read has met a bad block: its content is corrupt, or the disk cannot read
    /// it (EIO).
    pub fn is_bad_block(&self) -> bool {
        const EIO: i32 = 5;
        match self {
            Error::Io { source, .. } => source.raw_os_error() == Some(EIO),
            // RocksDB returns its errors as text. These are the texts for EIO in glibc and musl.
            Error::Storage { source, .. } => ["Input/output error", "I/O error"]
                .iter()
                .any(|text| source.to_string().contains(text)),
            _ => self.is_corruption(),
        }
    }

    /// Returns whether the disk is full. No data is lost, and the same call succeeds when disk
    /// space is available again.
    pub fn is_out_of_space(&self) -> bool {
        match self {
            Error::Io { source, .. } => is_disk_full(source),
            // RocksDB returns its errors as text. It resumes automatically only after ENOSPC. An
            // exceeded quota (EDQUOT) is fatal to RocksDB, and the process has to open the engine
            // again.
            Error::Storage { source, .. } => source.to_string().contains("No space left on device"),
            _ => false,
        }
    }

    /// Wraps an error of the operating system: `.map_err(Error::io("sync", &path))`.
    pub(crate) fn io<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(io::Error) -> Error + 'a {
        move |source| Error::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    pub(crate) fn corrupt(path: &Path, what: impl Into<String>) -> Error {
        Error::Corrupt {
            path: path.to_owned(),
            what: what.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_eio_means_a_bad_block() {
        for code in [2, 5, 13, 24, 28] {
            let source = || io::Error::from_raw_os_error(code);
            let of_rocksdb = Error::Storage {
                action: "read",
                source: source().into(),
            };
            for error in [Error::io("read", Path::new("file"))(source()), of_rocksdb] {
                assert_eq!(error.is_bad_block(), code == 5, "{error}");
            }
        }
    }

    #[test]
    fn only_enospc_and_edquot_mean_a_full_disk() {
        let (no_space, quota) = (28, 122);
        for code in 1..=133 {
            let full = is_disk_full(&io::Error::from_raw_os_error(code));
            assert_eq!(full, [no_space, quota].contains(&code), "errno {code}");
        }
    }
}
