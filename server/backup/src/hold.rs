//! Keeps a member from deleting a backup while a command, such as a restore, reads it.
//!
//! A [`Hold`] is a shared `flock` of the snapshot file, and the member needs the exclusive lock to
//! delete the backup. So a hold needs no write access, and ends with its process.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a command waits for the shared lock. A member has the exclusive lock only for a moment,
/// unless its process is frozen.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// While this value exists, no member deletes the backup.
#[derive(Debug)]
pub struct Hold {
    _snapshot: Option<File>,
}

impl Hold {
    /// Holds the backup that has this snapshot. If the file cannot be locked, the hold has no
    /// effect. That is no error, because the file can still be read.
    ///
    /// # Errors
    /// The snapshot cannot be opened. The kind is `NotFound` if it was deleted.
    pub fn acquire(snapshot: &Path) -> io::Result<Self> {
        // The snapshot may be a pipe. Opening it here would disturb the process that writes to it.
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

/// The exclusive lock of a snapshot. While this value exists, no command begins to read the backup.
pub(crate) struct DeletionLock {
    _snapshot: Option<File>,
}

impl DeletionLock {
    /// Returns `None` if the backup is held. A backup whose snapshot cannot be opened or locked for
    /// another reason counts as not held.
    pub(crate) fn try_acquire(snapshot: &Path) -> Option<Self> {
        // NFS grants an exclusive lock only for a file that is open for writing, so that is the
        // second attempt.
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
