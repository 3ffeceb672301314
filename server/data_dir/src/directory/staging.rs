//! The directories in which a data directory is built, and what a killed build leaves of them.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use metastore_engine::sync_parent;

use super::Location;

/// The subdirectory in which a data directory is built.
pub(crate) const STAGING_DIR: &str = "restoring";
/// The subdirectory of [`staged_log_path`] in which the log is built. The outer directory has the
/// lock against other builds, because the log locks its own directory.
pub(crate) const LOG: &str = "log";

/// Returns the directory in which a separate log is built. It is on the file system of the final
/// one, so that renames can move the log. An existing directory may be a mount point.
pub(crate) fn staged_log_path(log: &Path) -> PathBuf {
    if log.exists() {
        log.join(STAGING_DIR)
    } else {
        path_beside(log)
    }
}

fn path_beside(log: &Path) -> PathBuf {
    let mut name = log.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(STAGING_DIR);
    log.with_file_name(name)
}

/// Moves the log after `member` was renamed, and deletes the staging directories. Also called when
/// a member starts, because the process that built the data directory may have been killed in
/// between.
pub(crate) fn finish_interrupted_rename(location: &Location) -> io::Result<()> {
    let staged = location.directory.join(STAGING_DIR);
    if !staged.exists() {
        return Ok(());
    }
    File::open(&location.directory)?.sync_all()?;

    if let Some(log) = &location.log_directory {
        if log.join(STAGING_DIR).exists() {
            move_files_into(log)?;
        } else if path_beside(log).exists() {
            move_directory_to(log)?;
        }
    }

    fs::remove_dir_all(&staged)?;
    File::open(&location.directory)?.sync_all()
}

/// Moves the files of a log that was built inside its final directory.
fn move_files_into(log: &Path) -> io::Result<()> {
    let staging = log.join(STAGING_DIR);
    let built = staging.join(LOG);
    if built.exists() {
        for entry in fs::read_dir(&built)? {
            let entry = entry?;
            fs::rename(entry.path(), log.join(entry.file_name()))?;
        }
        File::open(log)?.sync_all()?;
        fs::remove_dir(&built)?;
    }
    fs::remove_dir(&staging)?;
    sync_parent(&staging)
}

/// Moves a log that was built beside its final directory.
fn move_directory_to(log: &Path) -> io::Result<()> {
    let staging = path_beside(log);
    if staging.join(LOG).exists() {
        fs::rename(staging.join(LOG), log)?;
    }
    fs::remove_dir(staging)?;
    sync_parent(log)
}
