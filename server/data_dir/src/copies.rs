//! A temporary directory beside a snapshot file that is being written. It holds what the snapshot
//! is made from, such as copies of a stopped member's files, so that the originals are not changed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::directory::create_private_dir;

/// The error number of a bad sector.
const EIO: i32 = 5;
const PAGE_BYTES: usize = 4096;

/// A directory that is deleted when this is dropped.
pub(crate) struct Copies(PathBuf);

impl Copies {
    /// Creates the temporary directory for a snapshot file. One that a killed process has left is
    /// deleted first.
    pub(crate) fn create(snapshot: &Path) -> anyhow::Result<Self> {
        let directory = snapshot.with_added_extension("metastore-copy");
        if directory.exists() {
            fs::remove_dir_all(&directory)
                .with_context(|| format!("clear {}", directory.display()))?;
        }
        create_private_dir(&directory)?;
        Ok(Self(directory))
    }

    /// Creates an empty subdirectory, which replaces any that has this name, and returns its path.
    pub(crate) fn empty(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.0.join(name);
        if path.exists() {
            fs::remove_dir_all(&path).with_context(|| format!("clear {}", path.display()))?;
        }
        fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(path)
    }

    /// Copies the directory `from` to the subdirectory `name`. Returns the path of the copy, and
    /// the original files that the disk could not read completely. Their copies have zeros in those
    /// places.
    pub(crate) fn copy(&self, from: &Path, name: &str) -> anyhow::Result<(PathBuf, Vec<PathBuf>)> {
        let to = self.empty(name)?;
        let mut unreadable = Vec::new();
        copy_directory(from, &to, &mut unreadable)
            .with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
        Ok((to, unreadable))
    }

    /// Returns the text of an error about the copy in the subdirectory `name`, with the path of
    /// that copy replaced by `original`.
    pub(crate) fn describe(
        &self,
        error: &impl std::fmt::Display,
        name: &str,
        original: &Path,
    ) -> String {
        let copy = self.0.join(name);
        format!("{error}").replace(&*copy.to_string_lossy(), &original.to_string_lossy())
    }
}

impl Drop for Copies {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, directory = %self.0.display(), "failed to delete the copy of the member");
        }
    }
}

/// Copies a directory with its subdirectories, and adds the files with bad sectors to `unreadable`.
/// RocksDB never changes its tables, so they are only linked, if the file system allows it.
fn copy_directory(from: &Path, to: &Path, unreadable: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let from = from.join(&name);
        let to = to.join(&name);
        let is_table = from.extension().is_some_and(|extension| extension == "sst");
        if from.is_file() {
            let is_linked = is_table && fs::hard_link(&from, &to).is_ok();
            if !is_linked && copy_file(&from, &to)? == Copied::WithGaps {
                unreadable.push(from);
            }
        } else if from.is_dir() && name != "lost+found" {
            fs::create_dir(&to)?;
            copy_directory(&from, &to, unreadable)?;
        }
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Copied {
    Completely,
    /// Zeros replace the pages that the disk could not read.
    WithGaps,
}

fn copy_file(from: &Path, to: &Path) -> io::Result<Copied> {
    let mut source = File::open(from)?;
    // `fs::copy` would also copy the permissions of a read-only file.
    match io::copy(&mut source, &mut File::create(to)?) {
        Err(error) if error.raw_os_error() == Some(EIO) => {}
        result => return result.map(|_| Copied::Completely),
    }

    // The file has a bad sector, so it is copied again, one page at a time.
    let mut target = File::create(to)?;
    let bytes = source.metadata()?.len();
    let mut copied = Copied::Completely;
    for offset in (0..bytes).step_by(PAGE_BYTES) {
        let page = &mut [0; PAGE_BYTES][..(bytes - offset).min(PAGE_BYTES as u64) as usize];
        if source.read_exact_at(page, offset).is_err() {
            copied = Copied::WithGaps;
        }
        target.write_all(page)?;
    }
    Ok(copied)
}
