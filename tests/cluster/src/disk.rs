//! File systems that tests can fill: a small one on a loop device, and one in memory.

use std::ffi::OsStr;
use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tempfile::TempDir;

/// A mounted file system. It is unmounted when it is dropped; processes that use it must have exited before.
pub struct SmallDisk {
    directory: TempDir,
}

impl SmallDisk {
    /// Creates and mounts an ext4 file system of this size. Requires root.
    pub fn new(mebibytes: u64) -> Result<Self> {
        // No blocks are reserved for root, because the members of these tests run as root.
        Self::format(mebibytes, "mkfs.ext4", &["-q", "-F", "-m", "0"])
    }

    /// Creates and mounts a btrfs file system of this size. Requires root.
    pub fn btrfs(mebibytes: u64) -> Result<Self> {
        Self::format(mebibytes, "mkfs.btrfs", &["-q"])
    }

    fn format(mebibytes: u64, binary: &str, options: &[&str]) -> Result<Self> {
        crate::ensure_root()?;
        let directory = tempfile::Builder::new()
            .prefix("metastore-disk-")
            .tempdir()?;
        let image = directory.path().join("image");
        fs::File::create(&image)?.set_len(mebibytes << 20)?;
        run(binary, options, &[&image])?;
        let disk = Self { directory };
        fs::create_dir(disk.path())?;
        run("mount", &["-o", "loop"], &[&image, &disk.path()])?;
        Ok(disk)
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mounted")
    }

    /// Returns the number of free bytes.
    pub fn free(&self) -> Result<u64> {
        let stat = statvfs(self.path())?;
        Ok(stat.f_bavail * stat.f_frsize)
    }

    /// Uses all disk space except `leave_mebibytes`.
    pub fn fill(&self, leave_mebibytes: u64) -> Result<()> {
        let mut remaining = self.free()?.saturating_sub(leave_mebibytes << 20);
        let filler = fs::File::options()
            .create(true)
            .append(true)
            .open(self.filler_path())?;
        let mut end = filler.metadata()?.len();
        // The file system reserves a few blocks, so the last part can be too large.
        let mut part = remaining;
        while part >= 4096 {
            match fallocate(filler.as_fd(), FallocateFlags::empty(), end, part) {
                Ok(()) => {
                    end += part;
                    remaining -= part;
                }
                Err(rustix::io::Errno::NOSPC) => part /= 2,
                Err(error) => return Err(error).context("filling the disk"),
            }
            part = part.min(remaining);
        }
        Ok(())
    }

    /// Frees the space that [`Self::fill`] has used.
    pub fn free_space(&self) -> Result<()> {
        fs::remove_file(self.filler_path()).context("freeing disk space")
    }

    fn filler_path(&self) -> PathBuf {
        self.path().join("hog")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if let Err(error) = run("umount", &[], &[&self.path()]) {
            eprintln!("{} is still mounted: {error:#}", self.path().display());
        }
    }
}

/// A file system in memory whose size can change. It is unmounted when it is dropped.
pub struct MemoryDisk {
    directory: TempDir,
}

impl MemoryDisk {
    const SIZE: &str = "size=4g";

    /// Mounts a file system with plenty of free space. Requires root.
    pub fn new() -> Result<Self> {
        crate::ensure_root()?;
        let directory = tempfile::Builder::new()
            .prefix("metastore-disk-")
            .tempdir()?;
        let options = ["-t", "tmpfs", "-o", Self::SIZE, "tmpfs"];
        run("mount", &options, &[directory.path()])?;
        Ok(Self { directory })
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Shrinks the file system until only this much is free. Unlike a file, this needs no memory.
    pub fn shrink(&self, free_mebibytes: u64) -> Result<()> {
        let stat = statvfs(self.path())?;
        let used_bytes = (stat.f_blocks - stat.f_bfree) * stat.f_frsize;
        self.remount(&format!("size={}", used_bytes + (free_mebibytes << 20)))
    }

    /// Undoes [`Self::shrink`].
    pub fn grow(&self) -> Result<()> {
        self.remount(Self::SIZE)
    }

    fn remount(&self, size: &str) -> Result<()> {
        run("mount", &["-o", &format!("remount,{size}")], &[self.path()])
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        if let Err(error) = run("umount", &["--lazy"], &[self.path()]) {
            eprintln!("{} is still mounted: {error:#}", self.path().display());
        }
    }
}

fn run(binary: &str, options: &[&str], paths: &[&Path]) -> Result<()> {
    let paths = paths.iter().map(|path| path.as_os_str());
    let arguments = options.iter().map(OsStr::new).chain(paths);
    let output = Command::new(binary)
        .args(arguments)
        .output()
        .with_context(|| format!("{binary} (it is in Debian's e2fsprogs, btrfs-progs or mount)"))?;
    ensure!(
        output.status.success(),
        "{binary}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
