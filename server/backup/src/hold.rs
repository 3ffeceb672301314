//! Keeps a member from deleting a backup that a command reads.
//!
//! A hold is a shared `flock` of the snapshot, and the member needs the exclusive one to delete the
//! backup. So a hold needs no write access, and ends with its process.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// A member has the exclusive lock only for a moment, unless it is frozen.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// While this exists, no member deletes the backup.
#[derive(Debug)]
pub struct Hold {
    _snapshot: Option<File>,
}

impl Hold {
    /// Holds the backup that has this snapshot. A file that cannot be locked can still be read, so
    /// that is no error.
    ///
    /// # Errors
    /// The snapshot cannot be opened. The kind is `NotFound` if it was deleted.
    pub fn acquire(snapshot: &Path) -> io::Result<Self> {
        // Opening a pipe would disturb its writer.
        if !fs::metadata(snapshot)?.is_file() {
            return Ok(Self { _snapshot: None });
        }

        let file = File::open(snapshot)?;
        let since = Instant::now();
        while let Err(TryLockError::WouldBlock) = file.try_lock_shared()
            && since.elapsed() < LOCK_TIMEOUT
        {
            std::thread::sleep(RETRY_INTERVAL);
        }

        // The member may have deleted the backup between the opening and the lock.
        if fs::metadata(snapshot)?.ino() != file.metadata()?.ino() {
            return Err(io::ErrorKind::NotFound.into());
        }
        Ok(Self {
            _snapshot: Some(file),
        })
    }
}

/// While this exists, no command begins to read the backup.
pub(crate) struct DeletionLock {
    _snapshot: Option<File>,
}

impl DeletionLock {
    /// Returns none if the backup is held. A snapshot that cannot be opened or locked is not.
    pub(crate) fn try_acquire(snapshot: &Path) -> Option<Self> {
        // NFS grants an exclusive lock only for a file that is open for writing.
        for is_for_writing in [false, true] {
            let mut options = File::options();
            let Ok(file) = options.read(true).write(is_for_writing).open(snapshot) else {
                continue;
            };
            match file.try_lock() {
                Ok(()) => {
                    return Some(Self {
                        _snapshot: Some(file),
                    });
                }
                Err(TryLockError::WouldBlock) => return None,
                Err(TryLockError::Error(_)) => {}
            }
        }
        Some(Self { _snapshot: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_held_until_its_last_reader_ends() {
        let snapshot = tempfile::NamedTempFile::new().unwrap();
        let first = Hold::acquire(snapshot.path()).unwrap();
        let second = Hold::acquire(snapshot.path()).unwrap();
        drop(first);
        assert!(DeletionLock::try_acquire(snapshot.path()).is_none());
        drop(second);
        assert!(DeletionLock::try_acquire(snapshot.path()).is_some());
    }

    #[test]
    fn a_deleted_backup_cannot_be_held() {
        let directory = tempfile::tempdir().unwrap();
        let error = Hold::acquire(&directory.path().join("deleted.db")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
