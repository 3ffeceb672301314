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
