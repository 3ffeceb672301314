//! Measures the file system of the backups for the retention: how much space it has, and whether
//! the member's own files are on it, too.

use std::fs::File;
use std::io;
use std::path::Path;

use metastore_data_dir::Location;
use metastore_files::{Space, is_same_file_system};

use crate::retention::Disk;

const BTRFS_MAGIC: u32 = 0x9123_683e;

pub(crate) struct FileSystem {
    /// Whether the member's data or log is on this file system.
    is_shared: bool,
}

impl FileSystem {
    pub(crate) fn of(backups: &Path, member: Option<&Location>) -> Self {
        // There is no `member` if the store is reached through the network, and so may be on
        // another machine. The disk then counts as not shared, so that no backup is deleted to make
        // room for the store's writes.
        let Some(member) = member else {
            return Self { is_shared: false };
        };
        let mut others = member.log_directory.iter().chain([&member.directory]);
        Self {
            is_shared: others.any(|other| is_same_file_system(backups, other)),
        }
    }

    /// Returns the size and the free space. `file` is any open file on this file system.
    pub(crate) fn measure(&self, file: &File) -> io::Result<Disk> {
        let Space { bytes, free_bytes } = Space::of_file(file)?;
        Ok(Disk {
            bytes,
            free_bytes,
            is_shared: self.is_shared,
        })
    }
}

/// Makes the space of deleted files show as free. btrfs would report that space only after its next
/// commit, and until then one backup after the other would be deleted for the same shortage.
pub(crate) fn release_space(file: &File) -> io::Result<()> {
    if rustix::fs::fstatfs(file)?.f_type as u32 == BTRFS_MAGIC {
        rustix::fs::syncfs(file)?;
    }
    Ok(())
}
