//! The directory of an engine. Both engines open their directory through this module before they
//! touch any other file. The file `FORMAT` names the engine kind and the format version, and the
//! file `LOCK` is locked while the engine is open. The module also has helpers that change files
//! durably, which other crates use too.
//!
//! Opening a directory of another engine kind, of a newer format or with unexpected files fails
//! before anything in it is changed. Two engines never have the same directory open.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::num::NonZeroU32;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::{Error, Kind};

const FORMAT: &str = "FORMAT";
const FORMAT_TEMPORARY: &str = "FORMAT.tmp";
const LOCK: &str = "LOCK";

/// The first word of the FORMAT file. The engine kind and the format version follow.
const MAGIC: &str = "metastore-engine";

/// The format version that this build writes, for both engine kinds.
const VERSION: u32 = 1;

/// The format version of a directory whose files may contain only some parts of a large transaction
/// (see `Engine::write_part`). A binary that supports only version 1 would treat those parts as a
/// complete transaction.
#[cfg(feature = "rocksdb")]
const PARTIAL_VERSION: u32 = 2;

/// An engine's directory. It is locked until this value is dropped.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    lock: File,
    /// The open directory. While it is open, the file system cannot give its inode to another
    /// directory, so [`Directory::is_gone`] can compare inodes.
    handle: File,
}

impl Directory {
    /// Opens the directory of an engine of this `kind`, and creates it if necessary.
    pub(crate) fn open(path: &Path, kind: Kind) -> Result<Self, Error> {
        let is_new = match fs::read_dir(path) {
            Ok(_) => !check(path, kind)?,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                create(path)?;
                true
            }
            Err(error) => return Err(Error::io("read", path)(error)),
        };

        let lock = lock(path)?;
        // Another process may have created an engine between the first check and the lock.
        if is_new && !check(path, kind)? {
            write_format(path, kind, VERSION)?;
        }

        Ok(Self {
            path: path.to_owned(),
            lock,
            handle: File::open(path).map_err(Error::io("open", path))?,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the path no longer leads to this directory. If the check fails with a disk
    /// error, the result is false, because such an error does not prove that the directory is gone.
    pub(crate) fn is_gone(&self) -> bool {
        let inode = |file: fs::Metadata| (file.dev(), file.ino());
        match fs::metadata(&self.path).map(inode) {
            Ok(named) => self
                .handle
                .metadata()
                .is_ok_and(|open| inode(open) != named),
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }

    /// Returns whether the files may contain a part of a transaction.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn is_partial(&self) -> Result<bool, Error> {
        let file = self.path.join(FORMAT);
        let text = metastore_files::read_to_string(&file).map_err(Error::io("read", &file))?;
        Ok(text == format_text(Kind::RocksDb, PARTIAL_VERSION))
    }

    /// Records durably whether the files may contain a part of a transaction.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn set_partial(&self, is_partial: bool) -> Result<(), Error> {
        let version = if is_partial { PARTIAL_VERSION } else { VERSION };
        write_format(&self.path, Kind::RocksDb, version)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // Closing the file is not enough: a forked process that still has it open would keep the
        // lock.
        let _ = self.lock.unlock();
    }
}

/// Creates or replaces a file, atomically and durably. The content is first written to `temporary`,
/// which must be a path in the same directory.
///
/// # Errors
/// If writing or renaming fails, the file keeps its former content. The temporary file may be left.
pub fn replace_file(path: &Path, temporary: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create(temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    sync_parent(path)
}

/// Makes the creation, renaming or deletion of `path` durable.
///
/// # Errors
/// Fails if the directory that contains `path` cannot be opened or synced.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent_directory(path))?.sync_all()
}

/// Returns the directory that contains `path`: `.` for a single name.
pub fn parent_directory(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Makes the creation, renaming and deletion of files in `directory` durable.
pub(crate) fn sync(directory: &Path) -> Result<(), Error> {
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(Error::io("sync", directory))
}

/// Returns the total size of the files in `directory`, without subdirectories. Files that are
/// deleted meanwhile count as 0.
pub(crate) fn file_bytes(directory: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(directory) else {
        return 0;
    };
    entries
        .flatten()
        .filter_map(|entry| entry.metadata().ok())
        .filter(fs::Metadata::is_file)
        .map(|metadata| metadata.len())
        .sum()
}

/// Returns the names of the files in a directory. The list is empty if the directory does not
/// exist.
pub(crate) fn names(directory: &Path) -> Result<Vec<String>, Error> {
    let read = || -> io::Result<Vec<String>> {
        fs::read_dir(directory)?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    };
    match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(Error::io("read", directory)),
    }
}

/// Creates the directory and its missing parents durably.
fn create(path: &Path) -> Result<(), Error> {
    let is_missing = |directory: &&Path| !directory.as_os_str().is_empty() && !directory.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path).map_err(Error::io("create", path))?;
    let mut parents = missing.into_iter().map(parent_directory);
    parents.try_for_each(sync)
}

/// Returns true if the directory contains an engine of this kind, and false if it has no engine
/// yet. Any other content is an error.
pub(crate) fn check(path: &Path, kind: Kind) -> Result<bool, Error> {
    let file = path.join(FORMAT);
    // `is_engine` says that the files are those of another engine kind or of a newer version.
    // Otherwise the error counts as corruption.
    let unexpected = |found: String, is_engine| Error::NotAnEngineDirectory {
        path: path.to_owned(),
        found,
        expected: format!("a {} engine of format {VERSION}", kind.name()),
        is_engine,
    };

    let text = match metastore_files::read(&file) {
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return match find_unexpected_file(path)? {
                None => Ok(false),
                Some(name) => Err(unexpected(format!("{name:?} and no FORMAT file"), false)),
            };
        }
        Err(error) => return Err(Error::io("read", &file)(error)),
    };

    // A text that starts with `MAGIC` and has more than three words is taken to be of a newer
    // version.
    let words: Vec<&str> = text.split_whitespace().collect();
    let [MAGIC, found_kind, version] = words[..] else {
        let found = format!("an unknown format {:?}", text.trim());
        return Err(unexpected(found, words.len() > 3 && words[0] == MAGIC));
    };

    let is_supported = version
        .parse::<u32>()
        .is_ok_and(|version| (1..=newest_version(kind)).contains(&version));
    if found_kind == kind.name() && is_supported {
        return Ok(true);
    }

    let found = format!("a {found_kind} engine of format {version}");
    let is_engine = found_kind.parse::<Kind>().is_ok() && version.parse::<NonZeroU32>().is_ok();
    Err(unexpected(found, is_engine))
}

/// Returns the name of a file that no engine creates before it writes FORMAT, if there is one.
fn find_unexpected_file(path: &Path) -> Result<Option<String>, Error> {
    for entry in fs::read_dir(path).map_err(Error::io("read", path))? {
        let name = entry.map_err(Error::io("read", path))?.file_name();
        if name != LOCK && name != FORMAT_TEMPORARY && name != "lost+found" {
            return Ok(Some(name.to_string_lossy().into_owned()));
        }
    }
    Ok(None)
}

fn lock(path: &Path) -> Result<File, Error> {
    let name = path.join(LOCK);
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&name)
        .map_err(Error::io("open", &name))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::Locked {
            path: path.to_owned(),
        }),
        Err(TryLockError::Error(error)) => Err(Error::io("lock", &name)(error)),
    }
}

/// Returns the newest format version that this build can read.
fn newest_version(kind: Kind) -> u32 {
    match kind {
        #[cfg(feature = "rocksdb")]
        Kind::RocksDb => PARTIAL_VERSION,
        _ => VERSION,
    }
}

/// Returns whether `FORMAT` is readable, and says that the files contain no part of a transaction.
#[cfg(feature = "rocksdb")]
pub(crate) fn has_only_whole_transactions(path: &Path) -> bool {
    metastore_files::read_to_string(path.join(FORMAT))
        .is_ok_and(|text| text == format_text(Kind::RocksDb, VERSION))
}

fn format_text(kind: Kind, version: u32) -> String {
    format!("{MAGIC} {} {version}\n", kind.name())
}

fn write_format(path: &Path, kind: Kind, version: u32) -> Result<(), Error> {
    let temporary = path.join(FORMAT_TEMPORARY);
    let name = path.join(FORMAT);
    let text = format_text(kind, version);
    replace_file(&name, &temporary, text.as_bytes()).map_err(Error::io("write", &name))
}
