//! Imports the data directory of a stopped etcd, so that the same member continues with MetaStore.
//! Each start of a member opens an [`EtcdDirectory`], imports it if that has not happened yet,
//! waits for a majority if it must, and then calls [`EtcdDirectory::start`].
//!
//! ```text
//! <data-dir>/member/snap/db                   etcd's database
//! <data-dir>/member/wal                       etcd's log, unless --wal-dir puts it elsewhere
//! <data-dir>/member/metastore                 the import; see `import_layout`
//! <data-dir>/member/metastore/member/ETCD     the state of etcd's files when they were imported
//! <data-dir>/member/metastore/member/WAITING  exists while the member waits; see `waiting`
//! <wal-dir>/metastore                         the log of MetaStore, with --wal-dir
//! ```
//!
//! Guarantees: etcd's files are not changed. The import, which is MetaStore's data directory, is
//! created completely or not at all. Only one of the two stores is in use, and the module `state`
//! decides which. Once the import has taken part in raft, etcd does not start until the import is
//! reverted.

mod cleanup;
mod fingerprint;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod import;
mod inspection;
mod state;
mod stores;
mod waiting;

use std::fs::{File, TryLockError};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use metastore_switch::WaitRecord;

use crate::directory::import_layout::{Layout, log_directory};
use crate::directory::{DataDirectory, Location, names};
use crate::file_lock::FileLock;
pub use cleanup::{Reverted, finish_import, revert_import};
use fingerprint::EtcdFingerprint;
use import::EtcdState;
pub use import::{ImportProgress, ImportedEtcd};
pub use inspection::EtcdInspection;
use state::{EtcdData, State};
use stores::Stores;
pub use stores::{current_data_dir, database_warning};

/// The data directory of an etcd. While this value exists, it locks etcd's database, so that etcd
/// cannot start.
#[derive(Debug)]
pub struct EtcdDirectory {
    files: EtcdFiles,
    layout: Layout,
    /// The location of the import.
    location: Location,
    is_imported: bool,
    /// Whether an earlier start has run on the import, and has left its mark.
    was_marked: bool,
    /// What the member knows about its cluster while it waits until a majority runs MetaStore; none
    /// if it does not wait.
    wait_record: Option<WaitRecord>,
    /// The lock of etcd's database; none if etcd's files have been deleted after the import.
    lock: Option<FileLock>,
}

/// The directories of etcd's own files.
#[derive(Debug, Clone)]
struct EtcdFiles {
    snapshots: PathBuf,
    wal: PathBuf,
}

impl EtcdDirectory {
    /// Opens a data directory that contains, or has contained, data of etcd. Returns none for any
    /// other directory. `location` is what the flags name.
    ///
    /// It also tidies the directory: it removes what a deleted import has left, gives up an import
    /// that etcd's files have overtaken, and moves the import of an earlier version into `member`.
    ///
    /// # Errors
    /// etcd is running, or neither store is known to be the current one.
    pub fn open(location: &Location) -> anyhow::Result<Option<Self>> {
        let layout = Layout::of(&location.directory);
        let files = EtcdFiles::of(&layout, location.log_directory.as_deref());
        let lock = files.lock()?;
        let stores = Stores::read(&location.directory, Some(&files.wal))?;
        let state = stores.state();

        let mut directory = layout.inside.clone();
        let mut wait_record = None;
        match state {
            // There is no data of etcd: the directory is empty, or is MetaStore's own.
            State::Empty | State::Native => {
                let removed = layout.remove_leftovers_except_fence();
                removed.with_context(|| format!("remove {}", layout.outside.display()))?;
                return Ok(None);
            }
            // etcd's files have not been imported yet.
            State::Etcd => {}
            State::Waiting => wait_record = Some(waiting::load_record(&layout)?),
            State::Abandoned => {
                // This fails while a member waits on the data.
                let _stopped = DataDirectory::open_existing(&stores.import)?;
                tracing::info!(
                    "etcd has run since the import, which was never used; importing again"
                );
                // If etcd has applied later entries, its files have all that the import has.
                if stores.facts.etcd == EtcdData::Newer {
                    waiting::discard_import(&layout, &files)?;
                } else {
                    // The import is kept, because it may have log entries that etcd's current files
                    // lack.
                    cleanup::set_import_aside(&stores)?;
                }
            }
            State::Started => {
                layout.move_inside()?.clone_into(&mut directory);
                // A second restore by etcdutl differs from the first only in the modification time
                // of its log. Copying the directory can have changed that time, so it is recorded
                // again.
                if stores.facts.etcd == EtcdData::Unchanged
                    && let Err(error) = EtcdFingerprint::update_time(&directory, &files)
                {
                    tracing::warn!(%error, "failed to record the time of etcd's log");
                }
                if directory == layout.inside {
                    // If this fails, `start` tries again and reports the error.
                    let _ = layout.create_placeholder();
                }
            }
            // etcd may have run since the import, or the import is gone. Starting on either store
            // could lose writes, so a person must choose.
            State::Diverged | State::Unverified { .. } | State::Lost => {
                return Err(stores.refusal());
            }
        }

        let log = location.log_directory.as_deref();
        Ok(Some(Self {
            location: Location {
                directory,
                log_directory: log.map(log_directory).transpose()?,
                engine: location.engine,
            },
            is_imported: matches!(state, State::Waiting | State::Started),
            was_marked: state == State::Started
                && (stores.facts.has_mark || stores.facts.has_earlier_mark),
            wait_record,
            files,
            layout,
            lock,
        }))
    }

    /// Returns the path of etcd's database if it still exists. After the import it is outdated.
    pub fn database(&self) -> Option<PathBuf> {
        if self.lock.is_some() {
            Some(self.files.database())
        } else {
            None
        }
    }

    /// Returns the directory of the generated certificates of a port. That is etcd's directory,
    /// unless an earlier version has generated other certificates in the import.
    pub fn fixtures(&self, port: &str) -> PathBuf {
        let of = |directory: &Path| directory.join("fixtures").join(port);
        let own = of(&self.location.directory);
        if own.exists() {
            return own;
        }
        of(&self.layout.data_dir)
    }

    /// Returns the location of MetaStore's data directory.
    pub fn location(&self) -> &Location {
        &self.location
    }

    /// Returns whether MetaStore's data directory exists.
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    /// Creates MetaStore's data directory. `min_lease_ttl` is the minimum TTL of leases in seconds,
    /// and must be the same on all members. `observe` is called regularly and can cancel the
    /// import.
    ///
    /// # Errors
    /// The files are corrupt or not supported, or the import was cancelled. Then no files remain.
    pub fn import(
        &mut self,
        min_lease_ttl: i64,
        observe: &mut dyn FnMut(ImportProgress) -> ControlFlow<()>,
    ) -> anyhow::Result<ImportedEtcd> {
        let state = EtcdState::read(&self.files, min_lease_ttl)?;

        // With `--wal-dir`, MetaStore's log gets a subdirectory of etcd's. If that exists already,
        // it belongs to an import that is gone.
        let log = self.location.log_directory.as_deref();
        if let Some(log) = log.filter(|log| *log != self.files.wal && log.exists()) {
            bail!(
                "{} is the log of an earlier import, which is missing in {}: the directory member and the --wal-dir \
                 belong together, so delete, copy or restore both",
                log.display(),
                self.layout.member.display()
            );
        }

        DataDirectory::remove_if_unused(&self.layout.data_dir)?;
        let removed = waiting::remove_discarded(&self.layout).and(self.layout.remove_leftovers());
        removed.context("delete what an earlier import has left")?;

        // If this fails, `start` tries again and reports the error.
        let _ = self.layout.create_placeholder();
        let imported = state.import(&self.location, observe);
        let imported = imported.inspect_err(|_| drop(self.layout.remove_leftovers()))?;

        if waiting::has_record(&self.layout) {
            self.wait_record = Some(waiting::load_record(&self.layout)?);
        }
        self.is_imported = true;
        Ok(imported)
    }

    /// Returns the record of a member that has to wait for a majority before it takes part in raft.
    pub fn wait_record(&self) -> Option<&WaitRecord> {
        self.wait_record.as_ref()
    }

    /// Replaces the record of the waiting member, durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save_wait_record(&mut self, record: &WaitRecord) -> anyhow::Result<()> {
        waiting::save_record(&self.location.directory.join("member"), record)?;
        self.wait_record = Some(record.clone());
        Ok(())
    }

    /// Makes the import the current store, durably: the wait ends, and etcd refuses the directory.
    /// The caller must call this before each start of raft.
    ///
    /// # Errors
    /// The files cannot be changed. The member must not take part in raft.
    pub fn start(&mut self) -> anyhow::Result<()> {
        // The fence in etcd's log is created first, and the one beside `member` last. The order
        // matters: after a crash between these steps, `state` infers from the remaining files
        // whether the import has started.
        let fence = || {
            self.files.create_fence()?;
            waiting::delete_record(&self.layout)?;
            anyhow::Ok(self.layout.create_fence()?)
        };
        match fence() {
            // A member that has already run without the fences, under an earlier version, must
            // survive an upgrade on a full disk.
            Err(error) if self.was_marked => tracing::error!(
                error = format_args!("{error:#}"),
                "failed to make etcd refuse this data directory; starting etcd on it can lose writes"
            ),
            fenced => fenced?,
        }

        // Create the mark and the placeholder, unless the import could not be moved into `member`.
        if self.location.directory == self.layout.inside {
            self.layout.complete();
        }
        self.wait_record = None;
        Ok(())
    }
}

impl EtcdFiles {
    fn of(layout: &Layout, wal_dir: Option<&Path>) -> Self {
        Self {
            snapshots: layout.member.join("snap"),
            wal: wal_dir.map_or_else(|| layout.member.join("wal"), Path::to_owned),
        }
    }

    /// Returns whether etcd's database directory or a segment of its log exists. Unlike MetaStore's
    /// segments, those of etcd have a `-` in their names.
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

    /// Locks the database as etcd does, but with a shared lock. Returns none if there is no
    /// database.
    fn lock(&self) -> anyhow::Result<Option<FileLock>> {
        let path = self.database();
        let file = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound || !self.snapshots.is_dir() => {
                return Ok(None);
            }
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

#[cfg(test)]
mod tests;
