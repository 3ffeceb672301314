//! The staging directories, in which `builder` builds a data directory and its log, and the last
//! step of that build, which moves the log to its place.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use metastore_engine::sync_parent;

use super::{Location, WRITE_TEST_FILE};

/// The subdirectory in which a data directory is built.
pub(crate) const STAGING_DIR: &str = "restoring";
/// The subdirectory of [`staged_log_path`] in which the log is built. There are two levels because
/// the log locks its own directory, and the outer directory has the lock against other builds.
pub(crate) const LOG: &str = "log";

/// Returns the directory in which a separate log is built. It must be on the file system of the
/// final directory, so that renames can move the log. An existing final directory may be a mount
/// point, so the log is then built inside it.
pub(crate) fn staged_log_path(log: &Path) -> PathBuf {
    if log.exists() {
        log.join(STAGING_DIR)
    } else {
        path_beside(log)
    }
}

/// Returns `<log>.restoring`.
fn path_beside(log: &Path) -> PathBuf {
    let mut name = log.file_name().unwrap_or_default().to_owned();
    name.push(".");
    name.push(STAGING_DIR);
    log.with_file_name(name)
}

/// Moves the log to its place after `member` was renamed, and deletes the staging directories. A
/// starting member also calls this, because the process that built the data directory may have been
/// killed between the two renames.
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

    remove_staged_log_path(&staging)?;
    sync_parent(&staging)
}

/// Moves a log that was built beside its final directory.
fn move_directory_to(log: &Path) -> io::Result<()> {
    let staging = path_beside(log);
    if staging.join(LOG).exists() {
        fs::rename(staging.join(LOG), log)?;
    }
    remove_staged_log_path(&staging)?;
    sync_parent(log)
}

/// Removes the directory of [`staged_log_path`] after the log has left it. A build that was killed
/// just after it had created the directory has left the file of its write test there.
fn remove_staged_log_path(staging: &Path) -> io::Result<()> {
    let probe = staging.join(WRITE_TEST_FILE);
    if probe.exists() {
        fs::remove_file(probe)?;
    }
    fs::remove_dir(staging)
}
