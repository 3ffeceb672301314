//! The directory of a member's backups. One process at a time writes to it, and deletes only files that a member has named.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use metastore_change_archive::{ArchiveDirectory, disk_bytes};
use metastore_data_dir::{BACKUPS_MARKER, Location};
use metastore_engine::sync_parent;

use crate::layout::{self, Backup, Name};
use crate::retention::{Disk, Usage};

const PRIVATE_DIR_MODE: u32 = 0o700;

pub(crate) struct BackupDirectory {
    path: PathBuf,
    /// Locked.
    marker: File,
    /// The complete backups. An archive has thousands of files, so it is measured only once.
    pub(crate) backups: BTreeMap<Name, Usage>,
}

impl BackupDirectory {
    pub(crate) fn create(path: &Path) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        if !path.is_dir() {
            builder
                .recursive(true)
                .mode(PRIVATE_DIR_MODE)
                .create(path)?;
            sync_parent(path)?;
        }
        Ok(())
    }

    /// Locks an existing directory, and deletes what a crash has left of unfinished backups.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false).mode(0o600);
        let marker = options.open(path.join(BACKUPS_MARKER));
        let marker = marker.context("the directory is missing or not writable")?;
        match marker.try_lock() {
            Err(TryLockError::WouldBlock) => bail!("another member uses the directory"),
            locked => locked.context("lock the directory")?,
        }
        let directory = Self {
            path: path.to_owned(),
            marker,
            backups: BTreeMap::new(),
        };
        for backup in directory
            .names()?
            .iter()
            .map(|name| directory.backup(*name))
        {
            // A user may have compressed the snapshot, or moved it away.
            if backup.partial_snapshot().exists() {
                delete_unfinished(&backup)?;
            }
        }
        Ok(directory)
    }

    pub(crate) fn device(&self) -> io::Result<u64> {
        Ok(self.marker.metadata()?.dev())
    }

    /// Returns an error if the path is not on the `device` any more and has no backups, like a bare mount point.
    pub(crate) fn check_mounted(path: &Path, device: u64) -> anyhow::Result<()> {
        let is_elsewhere = path.metadata().is_ok_and(|actual| actual.dev() != device);
        if is_elsewhere && !path.join(BACKUPS_MARKER).exists() {
            bail!(
                "the directory is on another file system now; mount it again, or restart the member"
            );
        }
        Ok(())
    }

    /// Returns whether the path still leads to the directory that was opened.
    pub(crate) fn is_in_place(&self) -> bool {
        let inode = |file: fs::Metadata| (file.dev(), file.ino());
        let actual = fs::metadata(self.path.join(BACKUPS_MARKER)).map(inode);
        actual.is_ok_and(|actual| self.marker.metadata().map(inode).ok() == Some(actual))
    }

    pub(crate) fn backup(&self, name: Name) -> Backup {
        Backup::new(&self.path, name)
    }

    pub(crate) fn newest(&self) -> Option<Name> {
        self.backups.keys().next_back().copied()
    }

    /// Updates the list of backups, which users may change, too.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let mut backups = BTreeMap::new();
        for backup in layout::list(&self.path)?
            .into_iter()
            .filter(Backup::is_complete)
        {
            let name = Name::of_file(&backup.name).filter(|name| self.backup(*name) == backup);
            if let Some(name) = name {
                let known = self.backups.get(&name).copied();
                backups.insert(name, known.map_or_else(|| measure(name, &backup), Ok)?);
            }
        }
        self.backups = backups;
        Ok(())
    }

    /// Creates the partial snapshot and archive of a new backup.
    pub(crate) fn begin(&self, unix_time: u64, log_id: u32) -> io::Result<(Name, File)> {
        let last = self.names()?.last().map_or(0, |name| name.number);
        let number = last.saturating_add(1);
        let name = Name {
            number,
            unix_time,
            log_id,
        };
        let (backup, mut options) = (self.backup(name), File::options());
        options.write(true).create_new(true).mode(0o600);
        let file = options.open(backup.partial_snapshot())?;
        let created = DirBuilder::new()
            .mode(PRIVATE_DIR_MODE)
            .create(backup.partial_changes());
        created.inspect_err(|_| drop(delete_unfinished(&backup)))?;
        Ok((name, file))
    }

    pub(crate) fn delete_oldest(&mut self, count: usize) -> io::Result<()> {
        for _ in 0..count {
            if let Some((name, _)) = self.backups.pop_first() {
                let backup = self.backup(name);
                // After a crash, the rest is deleted like an unfinished backup.
                fs::rename(&backup.snapshot, backup.partial_snapshot())?;
                delete_unfinished(&backup)?;
                tracing::info!(backup = backup.name, "deleted a backup");
            }
        }
        Ok(())
    }

    pub(crate) fn disk(&self, member: &Location) -> io::Result<Disk> {
        let status = rustix::fs::fstatvfs(&self.marker)?;
        let device = self.device()?;
        let is_on_it = |path: &PathBuf| path.metadata().is_ok_and(|other| other.dev() == device);
        let mut others = member.log_directory.iter().chain([&member.directory]);
        Ok(Disk {
            bytes: status.f_blocks.saturating_mul(status.f_frsize),
            free_bytes: status.f_bavail.saturating_mul(status.f_frsize),
            is_shared: others.any(is_on_it),
        })
    }

    /// Returns the names of all backups of which a file exists.
    fn names(&self) -> io::Result<BTreeSet<Name>> {
        let files = layout::file_names(&self.path)?;
        Ok(files
            .iter()
            .filter_map(|file| Name::of_file(file))
            .collect())
    }
}

/// Deletes a backup that has only a partial snapshot. That file marks it, so it comes last.
pub(crate) fn delete_unfinished(backup: &Backup) -> io::Result<()> {
    for changes in [&backup.partial_changes(), &backup.changes] {
        if changes.exists() && !backup.snapshot.exists() {
            fs::remove_dir_all(changes)?;
        }
    }
    fs::remove_file(backup.partial_snapshot())
}

fn measure(name: Name, backup: &Backup) -> io::Result<Usage> {
    // An archiver may rename a partial file meanwhile.
    let files = fs::read_dir(&backup.changes)?.filter_map(|entry| entry.ok()?.metadata().ok());
    Ok(Usage {
        unix_time: name.unix_time,
        revision: ArchiveDirectory::at(&backup.changes).last_revision()?,
        snapshot_bytes: disk_bytes(&backup.snapshot.metadata()?),
        changes_bytes: files.map(|file| disk_bytes(&file)).sum(),
    })
}
