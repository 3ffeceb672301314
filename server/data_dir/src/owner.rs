//! If root builds a data directory, for example in a restore, this module gives the new files to
//! the user who owns the directory in which they lie. That user runs the member, and could not open
//! files of root.

use std::os::unix::fs::{MetadataExt, chown, lchown};
use std::path::{Path, PathBuf, absolute};
use std::{fs, io};

const ROOT: u32 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner {
    user: u32,
    group: u32,
}

impl Owner {
    /// Returns the owner of a directory, or of its nearest parent if it does not exist yet. Returns
    /// none unless this process runs as root, and that owner is another user.
    pub(crate) fn of_directory(directory: &Path) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }

        let directory = absolute(directory).ok()?;
        let metadata = directory
            .ancestors()
            .find_map(|path| path.metadata().ok())?;
        if metadata.uid() == ROOT {
            return None;
        }
        Some(Self {
            user: metadata.uid(),
            group: metadata.gid(),
        })
    }

    /// Makes this user the owner of one file or directory. Does not follow a link.
    fn take(self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.user), Some(self.group))
    }

    /// Makes this user the owner of a directory that a flag names. A link is followed only if it
    /// belongs to root, because the user could otherwise obtain any directory by creating a link to
    /// it.
    pub(crate) fn take_named(self, directory: &Path) -> io::Result<()> {
        if directory.symlink_metadata()?.uid() == ROOT {
            chown(directory, Some(self.user), Some(self.group))
        } else {
            self.take(directory)
        }
    }

    /// Makes this user the owner of everything in a directory, and then of the directory itself.
    pub(crate) fn take_tree(self, path: &Path) -> io::Result<()> {
        if path.symlink_metadata()?.is_dir() {
            for entry in fs::read_dir(path)? {
                self.take_tree(&entry?.path())?;
            }
        }
        self.take(path)
    }
}

/// Returns a directory and its parents, as far as they do not exist.
pub(crate) fn missing_directories(directory: &Path) -> Vec<PathBuf> {
    let named = directory
        .ancestors()
        .filter(|path| path.file_name().is_some());
    named
        .take_while(|path| !path.exists())
        .map(Path::to_owned)
        .collect()
}
