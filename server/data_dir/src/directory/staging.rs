//! The staging directories, in which `builder` builds a data directory and its log, and the last
//! step of that build, which moves the log to its place.
//!
//! Guarantees that a staged log only joins the `member` that was built with it, and never replaces
//! a file.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use metastore_engine::sync_parent;
use metastore_wal::log_id;

use super::log_path::contains_log;
use super::marker::Marker;
use super::{Error, Location, WRITE_TEST_FILE, failure};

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

/// Moves the log to its place after `member` was renamed, and deletes the staging directories.
pub(crate) fn finish_build(location: &Location) -> io::Result<()> {
    if let Some(staged_log) = StagedLog::find(location) {
        staged_log.move_to_place(location)?;
    }
    remove_staging_directories(location)
}

/// Completes or discards a build that was killed, when a member starts with its log in `log`.
/// `marker` is the marker file of that member. It need not be the member that was built: an
/// administrator may have given up the restore, and moved the old files back.
pub(super) fn settle_killed_build(
    location: &Location,
    marker: &Marker,
    log: &Path,
) -> Result<(), Error> {
    let staged = location.directory.join(STAGING_DIR);
    if !staged.exists() {
        return Ok(());
    }

    // The member that was built has left the staging directory, and has never opened its log.
    let member = location.directory.join("member");
    let may_be_built = !staged.join("member").exists() && marker.log(&member).is_none();
    if may_be_built {
        // The caller rejects this log. The staged one waits until it has been moved away.
        if marker.is_other_log(log) && contains_log(log)? {
            return Ok(());
        }

        let staged_log = StagedLog::find(location);
        if let Some(own) = staged_log.filter(|found| found.belongs_to(marker)) {
            own.move_to_place(location)
                .map_err(failure("move", &own.files()))?;
        }

        // `--wal-dir` was forgotten, or its volume is not mounted. A later start finds the log.
        if marker.has_had_log() && !contains_log(log)? {
            return Ok(());
        }
    }

    remove_staging_directories(location).map_err(failure("remove", &staged))
}

/// Deletes the staging directories. That of the data directory is the last, because a start only
/// looks for a staged log while it exists.
fn remove_staging_directories(location: &Location) -> io::Result<()> {
    if let Some(staged_log) = StagedLog::find(location) {
        staged_log.remove()?;
    }
    fs::remove_dir_all(location.directory.join(STAGING_DIR))?;
    File::open(&location.directory)?.sync_all()
}

/// An existing staging directory of a separate log.
struct StagedLog {
    staging: PathBuf,
    /// The final directory of the log.
    target: PathBuf,
}

impl StagedLog {
    /// Looks at both paths that [`staged_log_path`] can return, because the final directory may
    /// have been created since the build.
    fn find(location: &Location) -> Option<Self> {
        // This drops a trailing `/.`, to which nothing can be renamed.
        let target: PathBuf = location.log_directory.as_ref()?.components().collect();
        let paths = [target.join(STAGING_DIR), path_beside(&target)];
        let staging = paths.into_iter().find(|path| path.exists())?;
        Some(Self { staging, target })
    }

    /// Returns the directory with the files of the log.
    fn files(&self) -> PathBuf {
        self.staging.join(LOG)
    }

    /// Returns false if this log is known to be another one than the member's. The marker file of
    /// an earlier version names no log, but the one in the final directory then tells.
    fn belongs_to(&self, marker: &Marker) -> bool {
        let ids = log_id(&self.files()).zip(log_id(&self.target));
        !marker.is_other_log(&self.files()) && ids.is_none_or(|(staged, placed)| staged == placed)
    }

    /// Moves the files that are still staged to the final directory.
    fn move_to_place(&self, location: &Location) -> io::Result<()> {
        // After a power failure, the log must not be in its place unless `member` is.
        File::open(&location.directory)?.sync_all()?;

        let files = self.files();
        if !files.exists() {
            return Ok(());
        }
        if !self.target.exists() {
            fs::rename(&files, &self.target)?;
            return sync_parent(&self.target);
        }

        // An existing directory may be a mount point, so the files are moved one by one.
        let mut moves = Vec::new();
        for entry in fs::read_dir(&files)? {
            let entry = entry?;
            let destination = self.target.join(entry.file_name());
            if destination.exists() {
                let advice = format!(
                    "{} is in the way of the restored log: move it out of that directory",
                    destination.display()
                );
                return Err(io::Error::other(advice));
            }
            moves.push((entry.path(), destination));
        }
        for (source, destination) in moves {
            fs::rename(source, destination)?;
        }
        File::open(&self.target)?.sync_all()
    }

    /// Deletes the staging directory, unless it has files that no build writes.
    fn remove(&self) -> io::Result<()> {
        let files = self.files();
        if files.exists() {
            fs::remove_dir_all(files)?;
        }

        // A build that was killed just after it had created the directory has left this file.
        let probe = self.staging.join(WRITE_TEST_FILE);
        if probe.exists() {
            fs::remove_file(probe)?;
        }

        match fs::remove_dir(&self.staging) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
            removed => removed.and_then(|()| sync_parent(&self.staging)),
        }
    }
}

#[cfg(test)]
mod tests;
