//! The temporary directory into which `history`, `undelete` and `snapshot serve` restore a past
//! state.
//!
//! Guarantees that only its owner can read the directory, and that a reserve of disk space stays
//! free for a member on the same disk. The directory is removed when the [`PrivateCopy`] is
//! dropped. If the process was killed, the next such command removes it. Closing the terminal does
//! not kill the process, but stops it as SIGTERM does.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use metastore_backup::default_reserve_bytes;
use metastore_files::Space;
use signal_hook::consts::{SIGHUP, SIGTERM};
use signal_hook::iterator::Signals;

use super::console::write_line;
use super::print::size;
use crate::flag::limits::parse_size;

const NAME_PREFIX: &str = "metastore-past-";
/// The number of hexadecimal digits after the prefix.
const NAME_DIGITS: usize = 16;
/// The default is not `/tmp`, because that is often in memory, which a member on this machine
/// needs.
const DEFAULT_PARENT: &str = "/var/tmp";
/// The disk space that a copy needs besides its data. `snapshot serve` runs a member on the copy,
/// which creates a raft log and would not start without some free space.
const FIXED_BYTES: u64 = 192 << 20;
/// How often the creation and the removal of the directory are tried. Another command, or a thread
/// of the engine, can be in the way for a moment.
const ATTEMPTS: usize = 5;

#[derive(Args)]
pub(super) struct CopyArgs {
    /// Directory for the private temporary copy of the data. By default $TMPDIR, or /var/tmp.
    #[arg(long, value_name = "DIRECTORY")]
    temp_dir: Option<PathBuf>,
    /// Space that the copy leaves free for a member on the same disk, such as 1Gi. By default 16 %
    /// of the disk, and at least 512Mi.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    reserve_bytes: Option<u64>,
}

impl CopyArgs {
    /// Returns the directory in which the copy is created.
    fn parent(&self) -> PathBuf {
        let variable = std::env::var_os("TMPDIR").filter(|path| !path.is_empty());
        match self.temp_dir.clone().or(variable.map(PathBuf::from)) {
            Some(path) => path,
            None if Path::new(DEFAULT_PARENT).is_dir() => DEFAULT_PARENT.into(),
            None => "/tmp".into(),
        }
    }
}

fn parse_bytes(text: &str) -> Result<u64, &'static str> {
    let bytes = text.parse().ok().or_else(|| parse_size(text));
    bytes.ok_or("expected a number of bytes, or a size such as 512Mi or 1.5Gi")
}

pub(super) struct PrivateCopy {
    path: PathBuf,
    reserve_bytes: Option<u64>,
    /// The opened directory. Its lock shows other commands that the copy is in use.
    lock: File,
}

impl PrivateCopy {
    /// Removes the copies of killed processes, and creates an empty directory.
    pub(super) fn create(arguments: &CopyArgs) -> anyhow::Result<Self> {
        terminate_on_hangup().context("handle SIGHUP")?;

        let parent = arguments.parent();
        let advice = || {
            let parent = parent.display();
            format!("cannot create a copy in {parent}: name another directory with --temp-dir")
        };
        let absolute = std::path::absolute(&parent).with_context(advice)?;
        remove_abandoned(&absolute);

        for _ in 0..ATTEMPTS {
            let number: u64 = rand::random();
            let path = absolute.join(format!("{NAME_PREFIX}{number:0NAME_DIGITS$x}"));
            let created = DirBuilder::new().mode(0o700).create(&path);
            created.with_context(advice)?;
            // Until the directory is locked, another command can mistake it for an abandoned one
            // and remove it. Then a new name is tried.
            if let Some(lock) = lock(&path) {
                return Ok(Self {
                    path,
                    reserve_bytes: arguments.reserve_bytes,
                    lock,
                });
            }
            let _ = fs::remove_dir(&path);
        }
        bail!("{}, whose file system has locks", advice())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails unless the reserve stays free while files of this size are restored. The size counts
    /// twice, because the engine can have its data twice for a while.
    pub(super) fn check_space_for(&self, file_bytes: u64) -> anyhow::Result<()> {
        self.check_space(file_bytes.saturating_mul(2).saturating_add(FIXED_BYTES))
    }

    /// Fails if less than the reserve is free. That can happen after a restore, if compressed files
    /// have needed more space than expected.
    pub(super) fn check_reserve(&self) -> anyhow::Result<()> {
        self.check_space(0)
    }

    fn check_space(&self, needed_bytes: u64) -> anyhow::Result<()> {
        let space = Space::of_file(&self.lock).context("measure the free disk space")?;
        let reserve = self.reserve_bytes;
        let reserve = reserve.unwrap_or_else(|| default_reserve_bytes(space.bytes));
        ensure!(
            space.free_bytes >= needed_bytes.saturating_add(reserve),
            "the copy could endanger a member on the disk of {}: {} are free, the copy needs up to \
             {} more, and {} must stay free; name a directory on another disk with --temp-dir, or \
             lower --reserve-bytes if no member uses this one",
            self.path.parent().unwrap_or(&self.path).display(),
            size(space.free_bytes),
            size(needed_bytes),
            size(reserve)
        );
        Ok(())
    }
}

impl Drop for PrivateCopy {
    fn drop(&mut self) {
        // The removal is repeated, because threads of the engine can still create a file.
        let mut result = Ok(());
        for _ in 0..ATTEMPTS {
            result = fs::remove_dir_all(&self.path);
            if !self.path.exists() {
                return;
            }
        }
        if let Err(error) = result {
            warn_not_removed(&self.path, &error);
        }
    }
}

/// Turns each SIGHUP into SIGTERM, unless the process ignores it, as under `nohup`.
fn terminate_on_hangup() -> io::Result<()> {
    if is_hangup_ignored() {
        return Ok(());
    }

    let mut hangups = Signals::new([SIGHUP])?;
    // The thread ends with the process.
    std::thread::Builder::new().spawn(move || {
        for _ in hangups.forever() {
            // `raise` fails only for an unknown signal.
            let _ = signal_hook::low_level::raise(SIGTERM);
        }
    })?;
    Ok(())
}

/// Returns whether the process ignores SIGHUP. This reads the kernel's mask of the ignored signals,
/// because `sigaction` would need unsafe code.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}

/// Locks a directory that this user owns. Returns `None` if the path is already locked, is gone, or
/// is anything else than such a directory.
fn lock(path: &Path) -> Option<File> {
    let found = fs::symlink_metadata(path).ok()?;
    if !found.is_dir() || found.uid() != rustix::process::geteuid().as_raw() {
        return None;
    }

    let file = File::open(path).ok()?;
    file.try_lock().ok()?;
    // Another command may have removed the directory before the lock was taken.
    path.exists().then_some(file)
}

/// Removes the copies that no process has locked, which killed commands have left behind.
fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_name().to_str().is_some_and(is_name_of_copy)
            && let Some(_lock) = lock(&path)
            && let Err(error) = fs::remove_dir_all(&path)
        {
            warn_not_removed(&path, &error);
        }
    }
}

fn is_name_of_copy(name: &str) -> bool {
    name.strip_prefix(NAME_PREFIX).is_some_and(|digits| {
        digits.len() == NAME_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
    })
}

fn warn_not_removed(path: &Path, error: &io::Error) {
    let path = path.display();
    let text =
        format!("warning: failed to remove the copy {path}, which has all values: {error}\n");
    write_line(io::stderr(), &text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_copies_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = |name: &str| parent.path().join(name);
        let arguments = CopyArgs {
            temp_dir: Some(parent.path().into()),
            reserve_bytes: None,
        };
        let used = PrivateCopy::create(&arguments).unwrap();
        let abandoned = path("metastore-past-0123456789abcdef");
        let foreign = path("metastore-past-notes");
        fs::create_dir_all(abandoned.join("member")).unwrap();
        fs::create_dir_all(foreign.join("member")).unwrap();
        std::os::unix::fs::symlink(&foreign, path("metastore-past-0000000000000000")).unwrap();

        let next = PrivateCopy::create(&arguments).unwrap();
        assert!(!abandoned.exists());
        assert!(foreign.join("member").exists() && used.path().exists());
        assert_eq!(next.path().metadata().unwrap().mode() & 0o777, 0o700);

        drop((used, next));
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 2);
    }
}
