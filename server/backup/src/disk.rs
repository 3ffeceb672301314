//! The file system of the backups: its space, and whether the member's files use the same.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use metastore_data_dir::Location;

use crate::retention::Disk;

const BTRFS_MAGIC: u32 = 0x9123_683e;
/// The free space of a file system that reports no size, like a tmpfs without a limit.
const UNLIMITED_BYTES: u64 = 1 << 60;

pub(crate) struct FileSystem {
    /// Whether the member's data or log is on it.
    is_shared: bool,
}

impl FileSystem {
    pub(crate) fn of(backups: &Path, member: &Location) -> Self {
        let mut others = member.log_directory.iter().chain([&member.directory]);
        Self {
            is_shared: others.any(|other| is_same_file_system(backups, other)),
        }
    }

    /// Reads the space through any file that is on this file system.
    pub(crate) fn measure(&self, file: &File) -> io::Result<Disk> {
        let status = rustix::fs::fstatvfs(file)?;
        let free_bytes = match status.f_blocks {
            0 => UNLIMITED_BYTES,
            _ => status.f_bavail.saturating_mul(status.f_frsize),
        };
        Ok(Disk {
            bytes: status.f_blocks.saturating_mul(status.f_frsize),
            free_bytes: free_bytes.min(UNLIMITED_BYTES),
            is_shared: self.is_shared,
        })
    }
}

/// Makes the space of deleted files available. btrfs would report it only with its next commit, and
/// until then one backup after the other would be deleted for the same shortage.
pub(crate) fn release_space(file: &File) -> io::Result<()> {
    if rustix::fs::fstatfs(file)?.f_type as u32 == BTRFS_MAGIC {
        rustix::fs::syncfs(file)?;
    }
    Ok(())
}

/// Each subvolume of btrfs gives its files another device number, but their mounts have the same.
fn is_same_file_system(one: &Path, other: &Path) -> bool {
    let (Ok(one), Ok(other)) = (File::open(one), File::open(other)) else {
        return false;
    };
    if let (Ok(one), Ok(other)) = (one.metadata(), other.metadata())
        && one.dev() == other.dev()
    {
        return true;
    }

    let mounts = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let mounts = String::from_utf8_lossy(&mounts);
    let device = mount_device(&one, &mounts);
    device.is_some() && device == mount_device(&other, &mounts)
}

/// Returns the device of the mount through which a file was opened, such as `0:43`.
fn mount_device<'m>(file: &File, mounts: &'m str) -> Option<&'m str> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd())).ok()?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;

    // A line begins with the id of the mount, that of its parent, and the device.
    let mut lines = mounts.lines();
    let line = lines.find(|line| line.split(' ').next() == Some(id.trim()))?;
    line.split(' ').nth(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mount_of_a_file_names_its_device() {
        let file = File::open("/proc/self/mountinfo").unwrap();
        let mounts = io::read_to_string(&file).unwrap();
        let device = file.metadata().unwrap().dev();
        let expected = format!(
            "{}:{}",
            rustix::fs::major(device),
            rustix::fs::minor(device)
        );
        assert_eq!(mount_device(&file, &mounts), Some(expected.as_str()));
    }

    #[test]
    fn other_and_missing_file_systems_are_not_shared() {
        assert!(is_same_file_system("/proc".as_ref(), "/proc/self".as_ref()));
        assert!(!is_same_file_system("/proc".as_ref(), "/".as_ref()));
        assert!(!is_same_file_system(
            "/proc".as_ref(),
            "/proc/missing".as_ref()
        ));
    }
}
