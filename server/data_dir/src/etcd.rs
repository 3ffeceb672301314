//! Imports the data directory of a stopped etcd, so that the same member continues with MetaStore.
//!
//! ```text
//! <data-dir>/member/snap/db         etcd's database
//! <data-dir>/member/wal             etcd's log, unless --wal-dir puts it elsewhere
//! <data-dir>/metastore              the data directory of MetaStore, complete
//! <data-dir>/metastore/member/ETCD  the state of etcd's files when they were imported
//! <data-dir>/metastore.imported     empty; prevents a second import if the directory above is deleted
//! <wal-dir>/metastore               the log of MetaStore, with --wal-dir
//! ```
//!
//! Guarantees: etcd's files are not changed, and can be used by etcd again. MetaStore's data directory is created
//! completely or not at all. It is not used if etcd has run since the import, and etcd cannot start while it is used.

mod fingerprint;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod import;

use std::fs::{File, TryLockError};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use metastore_engine::replace_file;

use crate::directory::{DataDirectory, Location, names};
use crate::file_lock::FileLock;
use fingerprint::EtcdFingerprint;
use import::EtcdState;
pub use import::{ImportProgress, ImportedEtcd};

/// The name of MetaStore's subdirectory in the directories of etcd. etcd ignores it.
pub(crate) const SUBDIRECTORY: &str = "metastore";

/// The file next to it that remains if the subdirectory is deleted.
const IMPORTED: &str = "metastore.imported";

/// The data directory of an etcd. etcd cannot start while this exists.
#[derive(Debug)]
pub struct EtcdDirectory {
    files: EtcdFiles,
    location: Location,
    is_imported: bool,
    /// None if etcd's files have been deleted after the import.
    _lock: Option<FileLock>,
}

/// Where etcd's files are.
#[derive(Debug, Clone)]
struct EtcdFiles {
    snapshots: PathBuf,
    wal: PathBuf,
}

impl EtcdDirectory {
    /// Opens a data directory that contains, or contained, data of etcd; returns none for any other one. `location` is
    /// what the flags name.
    ///
    /// # Errors
    /// etcd is running, or has run since the import.
    pub fn open(location: &Location) -> anyhow::Result<Option<Self>> {
        let member = location.directory.join("member");
        if DataDirectory::exists(&location.directory) {
            return Ok(None);
        }
        let files = EtcdFiles {
            snapshots: member.join("snap"),
            wal: match &location.log_directory {
                Some(directory) => directory.clone(),
                None => member.join("wal"),
            },
        };
        let directory = location.directory.join(SUBDIRECTORY);
        let is_imported = DataDirectory::exists(&directory);
        if !is_imported && !files.exist()? {
            return Ok(None);
        }
        let mark = location.directory.join(IMPORTED);
        ensure!(
            is_imported || !mark.exists(),
            "{} is missing: this member has used it since it imported the data of etcd. Another import would lose \
             acknowledged writes: replace the member. To return to the old data of etcd on all members, delete {} on \
             all of them first",
            directory.display(),
            mark.display()
        );
        let lock = files.lock()?;
        if is_imported && !mark.exists() {
            // The import was interrupted after its last step.
            create_mark(&mark)?;
        }
        if is_imported && lock.is_some() {
            EtcdFingerprint::check(&directory, &files)?;
        }
        let log = location.log_directory.as_deref();
        Ok(Some(Self {
            location: Location {
                directory,
                log_directory: log.map(log_directory).transpose()?,
                engine: location.engine,
            },
            files,
            is_imported,
            _lock: lock,
        }))
    }

    /// Returns the location of MetaStore's data directory.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// Returns whether MetaStore's data directory exists.
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    /// Creates MetaStore's data directory. `min_lease_ttl` is the minimum TTL of leases in seconds, and must be the same
    /// on all members. `observe` is called regularly and can cancel the import.
    ///
    /// # Errors
    /// The files are corrupt or not supported, or the import was cancelled. Then no files remain.
    pub fn import(
        &mut self,
        min_lease_ttl: i64,
        observe: &mut dyn FnMut(ImportProgress) -> ControlFlow<()>,
    ) -> anyhow::Result<ImportedEtcd> {
        let state = EtcdState::read(&self.files, min_lease_ttl)?;
        let imported = state.import(&self.location, observe)?;
        create_mark(&self.location.directory.with_file_name(IMPORTED))?;
        self.is_imported = true;
        Ok(imported)
    }
}

impl EtcdFiles {
    fn exist(&self) -> anyhow::Result<bool> {
        let is_segment = |name: &String| name.ends_with(".wal") && name.contains('-');
        Ok(self.snapshots.is_dir()
            || (self.wal.is_dir() && names(&self.wal)?.iter().any(is_segment)))
    }

    fn database(&self) -> PathBuf {
        self.snapshots.join("db")
    }

    /// Returns the database that etcd has received with the snapshot at `index`.
    fn received_database(&self, index: u64) -> PathBuf {
        self.snapshots.join(format!("{index:016x}.snap.db"))
    }

    /// Locks the database as etcd does, but shared. Returns none if there is no database.
    fn lock(&self) -> anyhow::Result<Option<FileLock>> {
        let path = self.database();
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.with_context(|| format!("open {}", path.display()))?,
        };
        match FileLock::shared(file) {
            Ok(lock) => Ok(Some(lock)),
            Err(TryLockError::WouldBlock) => {
                bail!("etcd is running on {}: stop it first", path.display())
            }
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("lock {}", path.display()))
            }
        }
    }
}

fn create_mark(path: &Path) -> anyhow::Result<()> {
    replace_file(path, &path.with_extension("new"), b"")
        .with_context(|| format!("write {}", path.display()))
}

/// Returns the directory of MetaStore's log for a `--wal-dir`. It is the given directory if that contains such a log,
/// which is the case if the flag names the subdirectory itself.
fn log_directory(directory: &Path) -> anyhow::Result<PathBuf> {
    let is_metastore_log = |name: &String| name.ends_with(".wal") && !name.contains('-');
    Ok(match names(directory)?.iter().any(is_metastore_log) {
        true => directory.to_owned(),
        false => directory.join(SUBDIRECTORY),
    })
}

#[cfg(test)]
mod tests;
