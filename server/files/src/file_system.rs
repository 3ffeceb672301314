//! Measures the space of a file system, and finds out whether two files are on the same one. The
//! log, backups, imports and repairs use this to check the disk space before they need it.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::StatVfs;

/// The free space that is assumed for a file system that reports no size, like a tmpfs without a
/// limit.
const UNLIMITED_BYTES: u64 = 1 << 60;

/// The space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// The size; 0 if the file system reports none.
    pub bytes: u64,
    /// The bytes that a user other than root can still write. The value is capped, so that adding
    /// sizes of files to it does not overflow.
    pub free_bytes: u64,
}

impl Space {
    /// Measures the file system of a path.
    ///
    /// # Errors
    /// Fails if the path does not exist.
    pub fn of_path(path: &Path) -> io::Result<Self> {
        Ok(Self::new(&rustix::fs::statvfs(path)?))
    }

    /// Measures the file system of an open file or directory.
    ///
    /// # Errors
    /// Fails if the file system returns an error.
    pub fn of_file(file: &File) -> io::Result<Self> {
        Ok(Self::new(&rustix::fs::fstatvfs(file)?))
    }

    fn new(status: &StatVfs) -> Self {
        let free_bytes = match status.f_blocks {
            0 => UNLIMITED_BYTES,
            _ => status.f_bavail.saturating_mul(status.f_frsize),
        };
        Self {
            bytes: status.f_blocks.saturating_mul(status.f_frsize),
            free_bytes: free_bytes.min(UNLIMITED_BYTES),
        }
    }
}

/// Returns whether two files take their space from the same file system. Returns false if one of
/// them cannot be opened.
///
/// The device numbers of the files do not always show that: each subvolume of btrfs gives its files
/// another number. The mounts of such subvolumes have the same device, so these are compared too.
pub fn is_same_file_system(one: &Path, other: &Path) -> bool {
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

/// Returns the device of the mount through which a file was opened, such as `0:43`. `mounts` is the
/// content of `/proc/self/mountinfo`.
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

    /// `/proc` reports no blocks, as a tmpfs with `size=0` does.
    #[test]
    fn a_file_system_without_a_size_is_not_full() {
        let space = Space::of_path("/proc".as_ref()).unwrap();
        assert_eq!(space.bytes, 0);
        assert_eq!(space.free_bytes, UNLIMITED_BYTES);
    }
}
