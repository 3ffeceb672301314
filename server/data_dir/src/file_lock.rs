//! An advisory lock on a file or directory. It keeps two processes from using one data directory at
//! the same time.

use std::fs::{File, TryLockError};

/// A lock that is held until this value is dropped.
#[derive(Debug)]
pub(crate) struct FileLock(File);

impl FileLock {
    /// Takes an exclusive lock without waiting.
    pub(crate) fn exclusive(file: File) -> Result<Self, TryLockError> {
        file.try_lock().map(|()| Self(file))
    }

    /// Takes a shared lock without waiting.
    pub(crate) fn shared(file: File) -> Result<Self, TryLockError> {
        file.try_lock_shared().map(|()| Self(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing the file is not enough. A child process that another thread is starting has a
        // copy of the descriptor, and would keep the lock.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_file_does_not_keep_the_lock() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = File::open(directory.path())?;
        let _inherited = file.try_clone()?;
        let lock = FileLock::exclusive(file)?;
        let second = FileLock::shared(File::open(directory.path())?);
        assert!(matches!(second, Err(TryLockError::WouldBlock)));
        drop(lock);
        FileLock::exclusive(File::open(directory.path())?)?;
        Ok(())
    }
}
