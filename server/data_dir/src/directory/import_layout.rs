//! The paths around an import in a data directory of etcd, and the small files that protect it.
//!
//! - `<data-dir>/member/metastore` is the import: a complete data directory of MetaStore.
//! - `<data-dir>/member/metastore.imported` is the mark. This empty file prevents a second import
//!   if the first one is deleted.
//! - `<data-dir>/metastore` is the placeholder: a link to the import, or an empty file. Earlier
//!   versions have the import itself at this path.
//! - `<data-dir>/metastore.imported` is the mark of earlier versions.
//! - `<data-dir>/proxy` is the fence that stays if `member` is replaced.
//!
//! Guarantees that `member` is the whole member, as in etcd: once `member` was deleted, renamed or
//! restored, the files that remain outside it do not affect the next start. The only exception is a
//! copy of `member` from before the import has first started, which is refused because of the
//! fence.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use metastore_engine::replace_file;

use super::{
    DataDirectory, Error, WRITE_TEST_FILE, create_private_dir, failure, names, sync_parent,
};

/// The name of MetaStore's subdirectory in the directories of etcd. etcd ignores it.
pub(crate) const SUBDIRECTORY: &str = "metastore";
/// The file in the directory `member` that identifies the files of etcd that were imported.
pub(crate) const FINGERPRINT_FILE: &str = "ETCD";
const MARK: &str = "metastore.imported";
const LINK_TARGET: &str = "member/metastore";
/// The name of the fence. etcd refuses a data directory that has this name beside `member`
/// (`identifyDataDirOrDie` in `server/etcdmain/etcd.go`). etcd's v2 proxy has a directory with this
/// name, whereas the fence is a file.
pub(super) const FENCE: &str = "proxy";
const FENCE_TEXT: &str = "This file keeps etcd from starting, because its data lacks the writes since MetaStore imported it.
Start MetaStore. To return to etcd without these writes, run `metastore import revert` on all members.
";
/// The text of the fence that a repair creates. A start recognizes that fence by its text, and
/// keeps it, although the repaired member is not an import.
const REPAIR_FENCE_TEXT: &str = "This file keeps etcd from starting, because it would take the directory of this repaired member for empty.
Start MetaStore. To return to etcd, restore a snapshot with etcdutl into a new directory.
";

/// The paths in one data directory. They need not exist.
#[derive(Debug, Clone)]
pub(crate) struct Layout {
    pub(crate) data_dir: PathBuf,
    pub(crate) member: PathBuf,
    /// The path of the import, which is inside `member`.
    pub(crate) inside: PathBuf,
    /// The path beside `member`. It has the placeholder, or the data that an earlier version has
    /// imported.
    pub(crate) outside: PathBuf,
}

impl Layout {
    pub(crate) fn of(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            member: data_dir.join("member"),
            inside: data_dir.join(LINK_TARGET),
            outside: data_dir.join(SUBDIRECTORY),
        }
    }

    /// Returns the directory of the imported data, if there is one. Changes nothing.
    pub(crate) fn find(&self) -> Result<Option<&Path>, Error> {
        match (DataDirectory::exists(&self.inside), self.has_data_outside()) {
            (true, true) => Err(Error::TwoImports(self.inside.clone(), self.outside.clone())),
            (true, false) => Ok(Some(&self.inside)),
            (false, true) => Ok(Some(&self.outside)),
            (false, false) => Ok(None),
        }
    }

    pub(crate) fn has_placeholder(&self) -> bool {
        // A file with content is a user's, and must not be deleted as a leftover.
        fs::metadata(&self.outside).is_ok_and(|file| file.is_file() && file.len() == 0)
            || fs::read_link(&self.outside).is_ok_and(|target| target == Path::new(LINK_TARGET))
    }

    /// Returns whether the path beside `member` has an import of its own, and is not only a link to
    /// the one inside.
    fn has_data_outside(&self) -> bool {
        let is_same = self.outside.canonicalize().ok() == self.inside.canonicalize().ok();
        !is_same && DataDirectory::exists(&self.outside)
    }

    /// Returns whether this member has imported data before.
    pub(crate) fn has_mark(&self) -> bool {
        self.member.join(MARK).exists()
    }

    /// Returns whether the mark of an earlier version exists.
    pub(crate) fn has_earlier_mark(&self) -> bool {
        self.data_dir.join(MARK).exists()
    }

    pub(crate) fn has_fence(&self) -> bool {
        self.data_dir.join(FENCE).is_file()
    }

    /// Makes etcd refuse the data directory, durably.
    pub(crate) fn create_fence(&self) -> Result<(), Error> {
        let path = self.data_dir.join(FENCE);
        if !path.exists() {
            let mut file = File::create(&path).map_err(failure("open", &path))?;
            // Errors are ignored, because only the name of the file counts, and the disk may be
            // full.
            let _ = file.write_all(FENCE_TEXT.as_bytes());
        }
        // An existing file is synced too, because the process that created it may have been killed
        // before it did that.
        sync_parent(&path)
    }

    pub(crate) fn has_repair_fence(&self) -> bool {
        let path = self.data_dir.join(FENCE);
        self.has_fence()
            && metastore_files::read(path).is_ok_and(|text| text == REPAIR_FENCE_TEXT.as_bytes())
    }

    pub(crate) fn create_repair_fence(&self) -> io::Result<()> {
        let temporary = self.data_dir.join(WRITE_TEST_FILE);
        replace_file(
            &self.data_dir.join(FENCE),
            &temporary,
            REPAIR_FENCE_TEXT.as_bytes(),
        )
    }

    /// Returns whether a name in the data directory is left over from a `member` that no longer
    /// exists.
    pub(crate) fn is_leftover(&self, name: &Path) -> bool {
        (name == Path::new(SUBDIRECTORY) && self.has_placeholder())
            || (name == Path::new(FENCE) && self.has_fence())
            || name == Path::new(MARK)
    }

    /// Moves the data that an earlier version has imported into `member`, unless it is there
    /// already. Returns the directory of the import. That remains the one outside if it cannot be
    /// moved, for example because it is a mount or a link.
    pub(crate) fn move_inside(&self) -> Result<&Path, Error> {
        if !self.has_data_outside() {
            return Ok(&self.inside);
        }

        // This fails while a member runs on the data.
        let _stopped = DataDirectory::open_existing(&self.outside)?;

        let move_directory = || -> anyhow::Result<()> {
            anyhow::ensure!(!self.outside.is_symlink(), "it is a link");
            if !self.member.exists() {
                create_private_dir(&self.member)?;
            }
            Ok(fs::rename(&self.outside, &self.inside)?)
        };
        if let Err(error) = move_directory() {
            tracing::warn!(
                %error,
                directory = %self.outside.display(),
                "failed to move the imported data into member; delete it too whenever you delete or replace member"
            );
            return Ok(&self.outside);
        }

        tracing::info!(directory = %self.inside.display(), "moved the imported data into member, which must not be deleted");
        Ok(&self.inside)
    }

    /// Creates the placeholder as a link, without which an earlier version would import etcd's
    /// files again. If a file is in its place, that file stays. An administrator puts it there
    /// because `kubeadm upgrade` cannot copy the link, and it makes such a version fail instead of
    /// importing.
    pub(crate) fn create_placeholder(&self) -> io::Result<()> {
        if self.outside.is_symlink() || self.outside.is_file() {
            return Ok(());
        }
        symlink(LINK_TARGET, &self.outside)?;
        File::open(&self.data_dir)?.sync_all()
    }

    /// Creates the mark and the placeholder for an import in `member`, and removes the mark of
    /// earlier versions. Errors are only logged, because a member must start even if its disk is
    /// full.
    pub(crate) fn complete(&self) {
        let mark = self.member.join(MARK);
        let create_mark = || replace_file(&mark, &mark.with_extension("new"), b"");
        let marked = if mark.exists() { Ok(()) } else { create_mark() };
        let completed = marked.and(self.create_placeholder());
        if let Err(error) = completed.and_then(|()| remove_file(&self.data_dir.join(MARK))) {
            tracing::warn!(%error, "failed to mark the import; an earlier version of MetaStore must not be started here");
        }
    }

    /// Removes what is left of an import whose `member` was deleted or replaced. Imported data is
    /// never deleted, only renamed.
    pub(crate) fn remove_leftovers(&self) -> io::Result<()> {
        self.remove_leftovers_except_fence()?;
        self.remove_fence()
    }

    pub(crate) fn remove_fence(&self) -> io::Result<()> {
        if self.has_fence() {
            remove_file(&self.data_dir.join(FENCE))?;
        }
        Ok(())
    }

    pub(crate) fn remove_leftovers_except_fence(&self) -> io::Result<()> {
        if self.has_data_outside() {
            set_aside(&self.outside)?;
        }
        remove_file(&self.data_dir.join(MARK))?;
        if self.has_placeholder() {
            remove_file(&self.outside)?;
        }
        Ok(())
    }

    /// Removes the marks, the placeholder and the fence, so that etcd's files can be imported
    /// again.
    pub(crate) fn forget_import(&self) -> io::Result<()> {
        remove_file(&self.member.join(MARK))?;
        self.remove_leftovers()
    }
}

/// Renames a directory that belongs to a former member, and returns its new path.
pub(crate) fn set_aside(directory: &Path) -> io::Result<PathBuf> {
    let mut names =
        (1..=u32::MAX).map(|number| directory.with_extension(format!("former-{number}")));
    let former = names.find(|name| !name.exists());
    let former = former.ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(directory, &former)?;
    metastore_engine::sync_parent(&former)?;
    tracing::warn!(directory = %former.display(), "renamed the files of a former member; delete them if you do not need them");
    Ok(former)
}

/// Deletes a file or a link durably, if it exists.
fn remove_file(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    fs::remove_file(path)?;
    metastore_engine::sync_parent(path)
}

/// Returns the directory of MetaStore's log for a `--wal-dir` of etcd. That is normally a
/// subdirectory. It is the given directory itself if that contains such a log, which is the case if
/// the flag already names the subdirectory. Only etcd's segments have a `-` in their names.
pub(crate) fn log_directory(directory: &Path) -> Result<PathBuf, Error> {
    let is_metastore_log = |name: &String| name.ends_with(".wal") && !name.contains('-');
    Ok(if names(directory)?.iter().any(is_metastore_log) {
        directory.to_owned()
    } else {
        directory.join(SUBDIRECTORY)
    })
}
