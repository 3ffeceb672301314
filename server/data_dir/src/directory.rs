//! Opens and locks the data directory of a member, at its start and for commands that read a
//! stopped member.
//!
//! ```text
//! <data-dir>/member/METASTORE   the marker file: the format, the engine, and where the log is
//! <data-dir>/member/LOCK        locked while a member runs on the directory
//! <data-dir>/member/log         raft's log, unless --wal-dir puts it elsewhere
//! <data-dir>/member/state       the engine
//! <data-dir>/fixtures           certificates of --auto-tls and --peer-auto-tls
//! ```
//!
//! Guarantees that a directory of etcd, of another engine or of a later format is rejected before
//! anything in it is changed.

mod backups;
mod error;
pub(crate) mod import_layout;
mod log_path;
mod marker;
pub(crate) mod staging;
mod unused;

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use metastore_engine::{Kind, parent_directory};

use crate::checked_json;
use crate::file_lock::FileLock;
use crate::identity;
pub use backups::BACKUPS_MARKER;
pub(crate) use backups::{has_backups, resolve_links};
pub use error::Error;
use import_layout::Layout;
use log_path::LogChoice;
pub(crate) use log_path::has_segment;
use marker::{MARKER, Marker, read_marker, read_matching};

const LOCK: &str = "LOCK";
/// A file that is created and deleted to check that the directory is writable. A power failure may
/// leave it behind.
pub(crate) const WRITE_TEST_FILE: &str = ".touch";
/// The directory with the files that repairs have replaced.
pub(crate) const DAMAGED_DIR: &str = "damaged";
/// The directory with the certificates of `--auto-tls` and `--peer-auto-tls`.
pub(crate) const FIXTURES_DIR: &str = "fixtures";
const PRIVATE_DIR_MODE: u32 = 0o700;

/// Where a member stores its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    pub directory: PathBuf,
    /// The directory of the log, if it is not in the data directory.
    pub log_directory: Option<PathBuf>,
    pub engine: Kind,
}

/// A data directory that is locked for this process.
#[derive(Debug)]
pub struct DataDirectory {
    log: PathBuf,
    state: PathBuf,
    fixtures: PathBuf,
    member: PathBuf,
    /// The content of the marker file when the directory was opened.
    marker: Marker,
    /// If this directory is a copy whose marker file still names the separate log of its original,
    /// the path of that original.
    original: Option<PathBuf>,
    _lock: Option<FileLock>,
}

impl DataDirectory {
    /// Opens the configured directory, or creates it. An empty directory is accepted.
    ///
    /// # Errors
    /// The directory belongs to another program, is in use or not writable, or the log is not at
    /// its expected path.
    pub fn open(location: &Location) -> Result<Self, Error> {
        // Reject what must not be opened, before anything is changed.
        let member = location.directory.join("member");
        reject_etcd_data(location, &member)?;
        let is_new = read_matching(&member, location.engine)?.is_none();
        let unfinished = location.directory.join(staging::STAGING_DIR);
        if is_new && unfinished.exists() {
            return Err(Error::Unfinished(unfinished));
        }
        warn_unexpected_files(&location.directory);

        for directory in [&location.directory, &member] {
            create_private_dir(directory)?;
        }
        let lock = lock(&member)?;

        // Another process may have changed the directory before it was locked.
        let existing = read_matching(&member, location.engine)?;
        let log = location
            .log_directory
            .clone()
            .unwrap_or_else(|| member.join("log"));
        let state = member.join("state");
        let marker = match existing {
            Some(marker) => {
                // A restore may have been killed before it had moved the log to its place.
                staging::settle_killed_build(location, &marker, &log)?;
                marker
            }
            None => Marker::create(&member, location.engine)?,
        };

        // The path is checked before a directory is created there.
        let choice = match location.log_directory {
            Some(_) => LogChoice::Given,
            None => LogChoice::Default,
        };
        log_path::check_log_path(&log, choice, &member, &marker)?;
        create_private_dir(&log)?;
        create_private_dir(&state)?;

        let data_dir = location.directory.display().to_string();
        let (dir_type, message) = if is_new {
            ("empty", "initializing the data directory")
        } else {
            ("member", "server has already been initialized")
        };
        tracing::info!(data_dir, dir_type, "{message}");

        Ok(Self {
            log,
            state,
            fixtures: location.directory.join(FIXTURES_DIR),
            member,
            marker,
            original: None,
            _lock: Some(lock),
        })
    }

    /// Opens the directory of a member that does not run, with any engine.
    ///
    /// # Errors
    /// The directory does not exist or is in use.
    pub fn open_existing(directory: &Path) -> Result<(Self, Kind), Error> {
        let member = directory.join("member");
        let marker =
            Marker::read_or_guess(&member)?.ok_or_else(|| Error::Missing(directory.to_owned()))?;
        let kind = marker
            .engine
            .parse()
            .map_err(|reason| Error::CorruptMarker {
                path: member.join(MARKER),
                reason,
            })?;

        // A running member has created the lock file, so without that file there is nothing to
        // lock.
        let held_lock = if member.join(LOCK).exists() {
            Some(lock(&member)?)
        } else {
            None
        };

        let data_directory = Self {
            _lock: held_lock,
            log: marker.log(&member).unwrap_or_else(|| member.join("log")),
            original: marker.find_original(&member),
            state: member.join("state"),
            fixtures: directory.join(FIXTURES_DIR),
            member,
            marker,
        };
        Ok((data_directory, kind))
    }

    /// Returns whether a directory contains a member, with any engine.
    pub(crate) fn exists(directory: &Path) -> bool {
        let member = directory.join("member");
        member.join(MARKER).exists() || marker::has_later_files(&member)
    }

    /// Returns whether a restore or an import has built the directory, and no start has succeeded
    /// since. A build records only the ID of the log, and the first start adds its path.
    pub(crate) fn is_newly_built(&self) -> bool {
        self.marker.has_had_log() && self.marker.log(&self.member).is_none()
    }

    /// Returns the directory with all files of the member, except a log elsewhere.
    pub(crate) fn member(&self) -> &Path {
        &self.member
    }

    /// Returns the directory of raft's log.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the directory of the log if it is outside `member`, and belongs to this directory.
    pub fn separate_log(&self) -> Option<&Path> {
        if self.log.starts_with(&self.member) || self.check_log().is_err() {
            return None;
        }
        Some(&self.log)
    }

    /// Uses the log in another directory than the one that the member has last used. `directory` is
    /// the value of `--wal-dir`. For an import, that is etcd's directory, in which MetaStore's log
    /// has a subdirectory.
    pub fn set_log(&mut self, directory: &Path) -> Result<(), Error> {
        let is_imported = self.member.join(import_layout::FINGERPRINT_FILE).exists();
        self.log = if is_imported {
            import_layout::log_directory(directory)?
        } else {
            directory.to_owned()
        };
        self.original = None;
        Ok(())
    }

    /// Returns an error unless the directory [`Self::log`] has a log, and that log belongs to this
    /// member.
    pub(crate) fn check_log(&self) -> Result<(), Error> {
        if !log_path::has_segment(&self.log)? {
            return Err(Error::LogMissing(self.log.clone()));
        }
        if let Some(original) = self.original.clone() {
            let log = self.log.clone();
            return Err(Error::LogOfOriginal { original, log });
        }
        log_path::check_log_path(&self.log, LogChoice::Given, &self.member, &self.marker)
    }

    /// Returns whether the marker file is corrupt or missing, so that the log may be in another
    /// directory.
    pub(crate) fn has_lost_marker(&self) -> bool {
        self.marker.is_guessed
    }

    /// Returns an error if the member has data but no identity. Such a member must not start,
    /// because its flags could give it other IDs than it has had.
    pub fn check_identity(&self) -> Result<(), Error> {
        let path = self.member.join(identity::FILE);
        let exists = path.try_exists().map_err(failure("stat", &path))?;
        if !exists && self.marker.has_had_log() && log_path::contains_log(&self.log)? {
            return Err(Error::IdentityLost(path));
        }
        Ok(())
    }

    /// Adds checksums to the marker file and the identity, if an earlier version has written them.
    /// The caller must wait until the member has started with these files.
    pub fn add_checksums(&self) {
        for file in [MARKER, identity::FILE] {
            if let Err(error) = checked_json::add_checksum(&self.member.join(file)) {
                tracing::warn!(%error, file, "failed to add a checksum; the next start tries again");
            }
        }
    }

    /// Removes the fence that a deleted or replaced import has left, because earlier versions
    /// refuse a directory with that fence. A fence that a repair has created stays.
    ///
    /// The caller must wait until the member has started: until then the fence keeps etcd from
    /// taking the member's place.
    pub fn remove_stale_fence(&self) {
        let layout = Layout::of(parent_directory(&self.member));
        if layout.has_repair_fence() {
            return;
        }
        if let Err(error) = layout.remove_fence() {
            tracing::warn!(%error, "failed to remove the file `proxy`; the next start tries again");
        }
    }

    /// Records the ID of the log, but not its path. This is for a member that has not run yet, and
    /// whose log may still be moved.
    pub(crate) fn record_log_id(&self) -> Result<(), Error> {
        self.marker.update_log_id(&self.member, &self.log)
    }

    /// Records the path of the log in the marker file. The caller must have opened the log.
    ///
    /// # Errors
    /// The log has moved out of this directory, and that cannot be recorded.
    pub fn record_log_path(&self) -> Result<(), Error> {
        self.marker.update_log_path(&self.member, &self.log)
    }

    /// Returns the directory of the engine.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Returns the directory of the generated certificates of a port (`client`, `peer`).
    pub fn fixtures(&self, port: &str) -> PathBuf {
        self.fixtures.join(port)
    }
}

/// Returns the directory in which the member of a data directory has last had its log. The member
/// may be running.
pub(crate) fn recorded_log(directory: &Path) -> Result<Option<PathBuf>, Error> {
    let member = directory.join("member");
    Ok(read_marker(&member)?.and_then(|marker| marker.log(&member)))
}

/// Returns a function that adds the operation and the path to an I/O error.
fn failure(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |error| Error::Io {
        operation,
        path,
        error,
    }
}

/// Returns the sorted names in a directory. The list is empty if the directory does not exist.
pub(crate) fn names(directory: &Path) -> Result<Vec<String>, Error> {
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failure("open", directory)(error)),
    };
    let mut names = Vec::new();
    for entry in entries {
        let name = entry.map_err(failure("open", directory))?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Returns an error if the directories have files of etcd. etcd uses `member/snap` and
/// `member/wal`, its v2 proxy uses `proxy`, and the segments in a separate log directory are named
/// `<sequence>-<index>.wal`. The segments of MetaStore's log have only one number.
fn reject_etcd_data(location: &Location, member: &Path) -> Result<(), Error> {
    let mut found = Vec::new();
    let mut collect = |directory: &Path, is_of_etcd: fn(&str) -> bool| {
        let names = names(directory)?
            .into_iter()
            .filter(|name| is_of_etcd(name));
        found.extend(names.map(|name| directory.join(name)));
        Ok::<_, Error>(())
    };

    collect(member, |name| name == "snap" || name == "wal")?;
    // The fence is also named `proxy`, but is MetaStore's own file.
    if !Layout::of(&location.directory).has_fence() {
        collect(&location.directory, |name| name == "proxy")?;
    }
    if let Some(log) = &location.log_directory {
        collect(log, |name| name.ends_with(".wal") && name.contains('-'))?;
    }

    // The error names the directory that has the files. If they are in a `member` that is also
    // MetaStore's, it says that there are two stores.
    match found.first() {
        None => Ok(()),
        Some(first) if first.starts_with(member) && DataDirectory::exists(&location.directory) => {
            Err(Error::TwoStores(location.directory.clone(), found))
        }
        Some(first) if first.starts_with(member) => Err(Error::Etcd(location.directory.clone())),
        Some(first) => Err(Error::Etcd(parent_directory(first).to_owned())),
    }
}

/// Makes the entry of a directory in its parent durable.
fn sync_parent(directory: &Path) -> Result<(), Error> {
    metastore_engine::sync_parent(directory).map_err(failure("sync", parent_directory(directory)))
}

/// Makes the path of an empty directory durable, because the process that created the directory may
/// have been killed before it did that. Errors are ignored: the parents of a directory that another
/// user has created need not be readable.
fn sync_parents_if_empty(directory: &Path) {
    if fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none()) {
        for named in directory
            .ancestors()
            .filter(|path| path.file_name().is_some())
        {
            if let Err(error) = sync_parent(named) {
                tracing::debug!(%error, "failed to sync a parent of the directory");
            }
        }
    }
}

/// Creates a directory that only this user can access, and checks that it is writable. An existing
/// directory keeps its permissions, with a warning if they differ from that mode (`TouchDirAll` in
/// `client/pkg/fileutil/fileutil.go`).
pub(crate) fn create_private_dir(directory: &Path) -> Result<(), Error> {
    if let Ok(metadata) = fs::metadata(directory) {
        let mode = metadata.permissions().mode() & 0o777;
        if mode != PRIVATE_DIR_MODE {
            let error = format!(
                "directory {directory:?} exist, but the permission is {mode:o}. The recommended permission is \
                 {PRIVATE_DIR_MODE:o} to prevent possible unprivileged access to the data"
            );
            tracing::warn!(error, "check file permission");
        }
        sync_parents_if_empty(directory);
    } else {
        let new: Vec<_> = directory
            .ancestors()
            .take_while(|ancestor| !ancestor.exists())
            .collect();
        DirBuilder::new()
            .recursive(true)
            .mode(PRIVATE_DIR_MODE)
            .create(directory)
            .map_err(failure("mkdir", directory))?;
        // After a power failure the directory must still exist if files in it do.
        new.into_iter().try_for_each(sync_parent)?;
    }

    let probe = directory.join(WRITE_TEST_FILE);
    fs::write(&probe, "")
        .and_then(|()| fs::remove_file(&probe))
        .map_err(failure("open", &probe))
}

/// Creates the directory `member` of a new member.
pub(crate) fn create_member(member: &Path, engine: Kind) -> Result<(), Error> {
    create_private_dir(member)?;
    Marker::create(member, engine).map(drop)
}

/// Locks the directory `member` for this process, or fails at once if another process has the lock.
pub(crate) fn lock(member: &Path) -> Result<FileLock, Error> {
    let path = member.join(LOCK);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        // On a read-only volume the file is only opened for reading, so that commands which only
        // read work there.
        .or_else(|error| File::open(&path).map_err(|_| error))
        .map_err(failure("open", &path))?;

    match FileLock::exclusive(file) {
        Ok(lock) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Error::InUse(member.to_owned())),
        Err(TryLockError::Error(error)) => Err(failure("lock", &path)(error)),
    }
}

/// As in etcd, unexpected files are logged and otherwise ignored.
fn warn_unexpected_files(directory: &Path) {
    for name in names(directory).unwrap_or_default() {
        let is_expected = ["member", FIXTURES_DIR, DAMAGED_DIR].contains(&name.as_str());
        let is_fence = name == import_layout::FENCE && Layout::of(directory).has_fence();
        if !is_expected && !is_fence && !has_backups(&directory.join(&name)) {
            let data_dir = directory.display().to_string();
            tracing::warn!(
                filename = name,
                data_dir,
                "found invalid file under data directory"
            );
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
