//! The directories in which a data directory is built, and what a killed build leaves of them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use metastore_engine::sync_parent;

use super::Location;

/// The subdirectory in which a data directory is built.
pub(crate) const STAGING_DIR: &str = "restoring";
/// The subdirectory of `<wal-dir>.restoring` in which the log is built. The outer directory has the lock against other
/// builds, because the log locks its own directory.
pub(crate) const LOG: &str = "log";

/// Returns the directory in which a separate log is built. It is next to the final one, so that a rename can move it.
pub(crate) fn staged_log_path(log: &Path) -> PathBuf {
    let mut name = log.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(STAGING_DIR);
    log.with_file_name(name)
}

/// Moves the log after `member` was renamed, and deletes the staging directories. Also called when a member starts, because
/// the process that built the data directory may have been killed in between.
pub(crate) fn finish_interrupted_rename(location: &Location) -> io::Result<()> {
    let staged = location.directory.join(STAGING_DIR);
    if !staged.exists() {
        return Ok(());
    }
    File::open(&location.directory)?.sync_all()?;
    if let Some(log) = &location.log_directory
        && staged_log_path(log).exists()
    {
        let log_staging = staged_log_path(log);
        if log_staging.join(LOG).exists() {
            fs::rename(log_staging.join(LOG), log)?;
        }
        fs::remove_dir(log_staging)?;
        sync_parent(log)?;
    }
    fs::remove_dir_all(&staged)?;
    File::open(&location.directory)?.sync_all()
}
