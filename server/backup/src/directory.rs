//! Creates, lists, marks and deletes the backups in a directory, for the thread that writes them.
//!
//! A lock ensures that only one process at a time writes to the directory. That process deletes
//! only files whose names have the form of a [`Name`], which it gives to its own backups. It leaves
//! the backups of other programs alone.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use metastore_change_archive::{ArchiveDirectory, disk_bytes};
use metastore_data_dir::BACKUPS_MARKER;
use metastore_engine::sync_parent;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::disk::release_space;
use crate::hold::DeletionLock;
use crate::layout::{self, Backup, Name};
use crate::usage::{Mark, Usage};

const PRIVATE_DIR_MODE: u32 = 0o700;
const MARKS: [Mark; 2] = [Mark::Lost, Mark::Replaced];

/// A directory of backups that this process has locked.
pub(crate) struct BackupDirectory {
    path: PathBuf,
    /// The file that identifies a directory of backups. It is locked as long as it is open.
    marker: File,
    /// The complete backups. Each is measured only once, because an archive has thousands of files;
    /// the `writer` adds what its archiver writes later.
    pub(crate) backups: BTreeMap<Name, Usage>,
}

impl BackupDirectory {
    /// Creates the directory and its parents, unless it exists.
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
    /// `backups` stays empty until the first `refresh`.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let mut options = File::options();
        options.write(true).create(true).truncate(false).mode(0o600);
        let marker = options.open(path.join(BACKUPS_MARKER));
        let marker = marker.context("the directory is missing or not writable")?;
        match marker.try_lock() {
            Err(TryLockError::WouldBlock) => {
                bail!("another member or `metastore backup` uses the directory")
            }
            locked => locked.context("lock the directory")?,
        }

        let scratch = path.join(layout::SCRATCH_DIRECTORY);
        if scratch.exists() {
            fs::remove_dir_all(scratch).context("delete the copy of a verification")?;
        }

        let directory = Self {
            path: path.to_owned(),
            marker,
            backups: BTreeMap::new(),
        };
        for name in directory.names()? {
            let backup = directory.backup(name);
            // Only a partial snapshot shows that a backup is unfinished. A missing snapshot does
            // not, because a user may have compressed it or moved it away.
            if backup.partial_snapshot().exists() {
                delete_unfinished(&backup)?;
            }
            if !backup.snapshot.exists() && !backup.changes.exists() {
                delete_marks(&backup)?;
            }
        }
        Ok(directory)
    }

    /// Returns an error if no file may be created in the directory.
    pub(crate) fn check_writable(path: &Path) -> anyhow::Result<()> {
        match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
            Err(error @ (Errno::ACCESS | Errno::ROFS)) => {
                Err(io::Error::from(error)).context("the directory is not writable")
            }
            // Other errors prove nothing: a filter of system calls may reject `accessat` itself.
            _ => Ok(()),
        }
    }

    /// Returns an open file in the directory. It stays on the same file system even if the path
    /// leads elsewhere later.
    pub(crate) fn marker(&self) -> &File {
        &self.marker
    }

    pub(crate) fn device(&self) -> io::Result<u64> {
        Ok(self.marker.metadata()?.dev())
    }

    /// Returns an error if the path is no longer on `device` and is not a directory of backups.
    /// That is how a mount point looks after its disk was unmounted.
    pub(crate) fn check_mounted(path: &Path, device: u64) -> anyhow::Result<()> {
        let is_elsewhere = path.metadata().is_ok_and(|actual| actual.dev() != device);
        if is_elsewhere && !path.join(BACKUPS_MARKER).exists() {
            bail!(
                "the directory is on another file system now; mount it again, or restart the process"
            );
        }
        Ok(())
    }

    /// Returns whether the path still leads to the directory that was opened.
    pub(crate) fn is_in_place(&self) -> bool {
        let inode = |file: fs::Metadata| (file.dev(), file.ino());
        let Ok(actual) = fs::metadata(self.path.join(BACKUPS_MARKER)) else {
            return false;
        };
        self.marker
            .metadata()
            .is_ok_and(|opened| inode(opened) == inode(actual))
    }

    pub(crate) fn backup(&self, name: Name) -> Backup {
        Backup::new(&self.path, name)
    }

    pub(crate) fn newest(&self) -> Option<Name> {
        self.backups.keys().next_back().copied()
    }

    /// Reads the list of backups again, because users may add and delete backups, too.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let mut backups = BTreeMap::new();
        for backup in layout::list(&self.path)? {
            if !backup.is_complete() {
                continue;
            }
            // Skip a backup with other file names than this process would give it, such as one with
            // a compressed snapshot.
            let Some(name) = Name::of_file(&backup.name) else {
                continue;
            };
            if self.backup(name) != backup {
                continue;
            }

            let usage = match self.backups.get(&name) {
                Some(known) => *known,
                None => measure(&backup)?,
            };
            backups.insert(name, usage);
        }

        self.backups = backups;
        Ok(())
    }

    /// Creates the partial snapshot and the partial archive of a new backup. Returns the name of
    /// the backup, and the empty file for its snapshot.
    pub(crate) fn begin(&self, unix_time: u64, log_id: u32) -> io::Result<(Name, File)> {
        let last = self.names()?.last().map_or(0, |name| name.number);
        let number = last.saturating_add(1);
        let name = Name {
            number,
            unix_time,
            log_id,
        };

        let backup = self.backup(name);
        let mut options = File::options();
        options.write(true).create_new(true).mode(0o600);
        let file = options.open(backup.partial_snapshot())?;

        let created = DirBuilder::new()
            .mode(PRIVATE_DIR_MODE)
            .create(backup.partial_changes());
        if let Err(error) = created {
            let _ = delete_unfinished(&backup);
            return Err(error);
        }
        Ok((name, file))
    }

    /// Returns whether a command holds a backup, because it is reading it.
    pub(crate) fn is_held(&self, name: Name) -> bool {
        DeletionLock::try_acquire(&self.backup(name).snapshot).is_none()
    }

    /// Deletes backups. One that a command has meanwhile begun to read is skipped.
    pub(crate) fn delete(&mut self, names: &[Name]) -> io::Result<()> {
        for name in names {
            let backup = self.backup(*name);
            let Some(lock) = DeletionLock::try_acquire(&backup.snapshot) else {
                continue;
            };

            // The rename makes the backup an unfinished one, so that after a crash the next start
            // deletes the rest.
            fs::rename(&backup.snapshot, backup.partial_snapshot())?;
            drop(lock);
            self.backups.remove(name);
            delete_unfinished(&backup)?;
            delete_marks(&backup)?;
            tracing::info!(backup = backup.name, "deleted a backup");
        }

        if !names.is_empty() {
            release_space(&self.marker)?;
        }
        Ok(())
    }

    /// Marks a backup, and replaces any earlier mark. If the file of the mark cannot be written,
    /// the mark is still kept in memory until the directory is opened again.
    pub(crate) fn set_mark(&mut self, name: Name, mark: Mark) -> io::Result<()> {
        let backup = self.backup(name);
        let path = mark_path(&backup, mark);
        let usage = self.backups.get_mut(&name);
        let previous = usage.and_then(|usage| usage.mark.replace(mark));

        match previous.map(|previous| mark_path(&backup, previous)) {
            Some(previous) if previous.exists() => fs::rename(previous, &path)?,
            _ => {
                let mut options = File::options();
                options.write(true).create(true).mode(0o600);
                options.open(&path)?;
            }
        }
        sync_parent(&path)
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

/// Deletes the partial snapshot of a backup, and also its changes unless a complete snapshot
/// exists. The partial snapshot is what identifies an unfinished backup after a crash, so it is
/// deleted last.
pub(crate) fn delete_unfinished(backup: &Backup) -> io::Result<()> {
    for changes in [&backup.partial_changes(), &backup.changes] {
        if changes.exists() && !backup.snapshot.exists() {
            fs::remove_dir_all(changes)?;
        }
    }
    fs::remove_file(backup.partial_snapshot())
}

/// Returns the empty file that records a mark.
fn mark_path(backup: &Backup, mark: Mark) -> PathBuf {
    backup.snapshot.with_extension(match mark {
        Mark::Lost => "keep",
        Mark::Replaced => "replaced",
    })
}

pub(crate) fn read_mark(backup: &Backup) -> Option<Mark> {
    let mut marks = MARKS.into_iter();
    marks.find(|mark| mark_path(backup, *mark).exists())
}

fn delete_marks(backup: &Backup) -> io::Result<()> {
    for path in MARKS.map(|mark| mark_path(backup, mark)) {
        if path.exists() {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Reads the last revision and the mark of a backup, and adds up the disk space of its files.
fn measure(backup: &Backup) -> io::Result<Usage> {
    let archive = ArchiveDirectory::at(&backup.changes);
    // A file that has vanished is skipped, because an archiver may rename a partial file meanwhile.
    let files = fs::read_dir(&backup.changes)?.filter_map(|entry| entry.ok()?.metadata().ok());
    Ok(Usage {
        revision: archive.last_revision()?,
        mark: read_mark(backup),
        snapshot_bytes: disk_bytes(&backup.snapshot.metadata()?),
        changes_bytes: files.map(|file| disk_bytes(&file)).sum(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Hold;

    /// Adds a complete backup whose files are empty.
    fn add_backup(directory: &mut BackupDirectory) -> Name {
        let (name, _) = directory.begin(1, 1).unwrap();
        let backup = directory.backup(name);
        fs::rename(backup.partial_changes(), &backup.changes).unwrap();
        fs::rename(backup.partial_snapshot(), &backup.snapshot).unwrap();
        directory.refresh().unwrap();
        name
    }

    #[test]
    fn a_backup_that_is_held_after_the_decision_is_not_deleted() {
        let path = tempfile::tempdir().unwrap();
        let mut directory = BackupDirectory::open(path.path()).unwrap();
        let name = add_backup(&mut directory);
        let hold = Hold::acquire(&directory.backup(name).snapshot).unwrap();
        directory.delete(&[name]).unwrap();
        assert!(directory.backup(name).is_complete());

        drop(hold);
        directory.delete(&[name]).unwrap();
        assert!(directory.names().unwrap().is_empty());
    }

    #[test]
    fn a_mark_lasts_as_long_as_its_backup() {
        let path = tempfile::tempdir().unwrap();
        let mut directory = BackupDirectory::open(path.path()).unwrap();
        let name = add_backup(&mut directory);
        for mark in MARKS {
            directory.set_mark(name, mark).unwrap();
            drop(directory);
            directory = BackupDirectory::open(path.path()).unwrap();
            directory.refresh().unwrap();
            assert_eq!(directory.backups[&name].mark, Some(mark));
        }

        directory.delete(&[name]).unwrap();
        assert!(directory.names().unwrap().is_empty());
    }
}
