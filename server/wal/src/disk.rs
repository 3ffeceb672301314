//! The log's directory and its segment files. The writer, the readers, recovery and the thread that
//! prepares segments do their I/O through this module.
//!
//! Guarantees that a segment file has its full length on disk, and reads as zeros, before it gets
//! its final name.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use metastore_files::Space;
use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, FallocateFlags, StatxFlags, statx};

use super::blocks;
use super::error::{Error, IoContext};

const SUFFIX: &str = ".wal";
const UNFINISHED_SUFFIX: &str = ".tmp";
const MARK_SUFFIX: &str = ".newest";
/// The number of zeros that are written between two syncs while a segment is created. More would
/// delay the log's own syncs; fewer would make the creation take longer.
const ZERO_FILL_SYNC_BYTES: usize = 256 << 10;

/// The directory of a log, locked for this process.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    handle: File,
}

impl Drop for Directory {
    fn drop(&mut self) {
        // Closing the file would not release the lock while a forked process has the file open.
        let _ = self.handle.unlock();
    }
}

/// How the creation of a segment continues. The caller decides that before each step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FillStep {
    /// More zeros are written, so that later syncs need not change the file's metadata.
    Continue,
    /// The rest of the file is only allocated, if the file system can do that.
    Finish,
    /// The file is deleted.
    Cancel,
}

/// The log's files in a directory.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// Ids of the segments, ascending.
    pub(super) segments: Vec<u64>,
    /// Segments whose creation was interrupted.
    pub(super) unfinished: Vec<PathBuf>,
    marks: Vec<SegmentMark>,
}

impl Listing {
    /// Returns the newest mark of the log with the number `log`. The log can have segments after
    /// the marked one, because an earlier version of MetaStore, which moves no mark, may have run
    /// since.
    pub(super) fn mark_of(&self, log: u64) -> Option<SegmentMark> {
        let marks = self.marks.iter().filter(|mark| mark.log == log);
        marks.max_by_key(|mark| mark.segment).copied()
    }
}

/// Records that a segment has a durable record. Without the mark, recovery could not tell a newest
/// segment that was lost or zeroed from one that was only prepared. The mark is the name of an
/// empty file, so it is moved to the next segment by a rename. That needs no file descriptor, and
/// there is no content that could be corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentMark {
    /// The random number that the log has got at its creation.
    pub(super) log: u64,
    pub(super) segment: u64,
}

impl SegmentMark {
    fn parse(name: &str) -> Option<Self> {
        let (log, segment) = name.strip_suffix(MARK_SUFFIX)?.split_once('.')?;
        let log = parse_id(log)?;
        let segment = parse_id(segment)?;
        Some(Self { log, segment })
    }

    fn name(self) -> String {
        format!("{:016x}.{:016x}{MARK_SUFFIX}", self.log, self.segment)
    }
}

impl Directory {
    /// Opens and locks the directory. Creates it if it is missing.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        if !path.is_dir() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
            created.context("create", path)?;
            if let Some(parent) = path
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty())
            {
                let synced = File::open(parent).and_then(|parent| parent.sync_all());
                synced.context("sync", parent)?;
            }
        }

        let handle = File::open(path).context("open", path)?;
        match handle.try_lock() {
            Ok(()) => Ok(Self {
                path: path.to_owned(),
                handle,
            }),
            Err(TryLockError::WouldBlock) => Err(Error::Locked(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(Error::io("lock", path, error)),
        }
    }

    /// Lists the segments, the unfinished segments and the marks. Files with other names are
    /// ignored.
    pub(super) fn list(&self) -> Result<Listing, Error> {
        let mut listing = Listing::default();
        for item in fs::read_dir(&self.path).context("list", &self.path)? {
            let item = item.context("list", &self.path)?;
            let name = item.file_name();
            let Some(name) = name.to_str() else { continue };
            let id = |suffix| name.strip_suffix(suffix).and_then(parse_id);
            if let Some(id) = id(SUFFIX) {
                listing.segments.push(id);
            } else if id(UNFINISHED_SUFFIX).is_some() {
                listing.unfinished.push(item.path());
            } else {
                listing.marks.extend(SegmentMark::parse(name));
            }
        }

        listing.segments.sort_unstable();
        Ok(listing)
    }

    pub(super) fn path_of(&self, id: u64) -> PathBuf {
        self.path.join(format!("{id:016x}{SUFFIX}"))
    }

    /// Makes creations and removals durable.
    pub(super) fn sync(&self) -> Result<(), Error> {
        self.handle.sync_all().context("sync", &self.path)
    }

    /// Replaces the `old` mark durably by `new`. Creates the mark if there is no old one to rename.
    pub(super) fn move_mark(
        &self,
        old: Option<SegmentMark>,
        new: SegmentMark,
    ) -> Result<(), Error> {
        let path = self.path.join(new.name());
        let is_renamed = match old {
            Some(old) => fs::rename(self.path.join(old.name()), &path).is_ok(),
            None => false,
        };
        if !is_renamed {
            let mut options = OpenOptions::new();
            options.write(true).create(true).mode(0o600);
            options.open(&path).context("create", &path)?;
        }
        self.sync()
    }

    /// Deletes a segment durably.
    pub(super) fn remove(&self, id: u64) -> Result<(), Error> {
        self.remove_file(&self.path_of(id))
    }

    /// Deletes a file of the log durably.
    pub(super) fn remove_file(&self, path: &Path) -> Result<(), Error> {
        match fs::remove_file(path) {
            // The file is missing if an earlier call has failed after the deletion.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Error::io("remove", path, error))
            }
            _ => self.sync(),
        }
    }

    /// Returns the free bytes of the directory's file system.
    pub(super) fn free_bytes(&self) -> Result<u64, Error> {
        let space = Space::of_file(&self.handle).context("stat", &self.path)?;
        Ok(space.free_bytes)
    }

    pub(super) fn open_segment(&self, id: u64) -> Result<SegmentFile, Error> {
        let path = self.path_of(id);
        let file = OpenOptions::new().read(true).write(true).open(&path);
        let file = file.context("open", &path)?;
        let bytes = file.metadata().context("stat", &path)?.len();
        Ok(SegmentFile {
            id,
            path,
            file,
            inode: OnceLock::new(),
            bytes,
            zeros_due: bytes.into(),
        })
    }

    /// Creates a segment of `bytes` zeros that begins with `header`. The zeros are written in
    /// steps, and `step` is called before each of them; it may wait. If it cancels the creation,
    /// the result is none. A file that remains after a failure has another suffix than a segment.
    pub(super) fn create_segment(
        &self,
        id: u64,
        bytes: u64,
        header: &[u8],
        step: &mut dyn FnMut() -> FillStep,
    ) -> Result<Option<SegmentFile>, Error> {
        let unfinished = self.path.join(format!("{id:016x}{UNFINISHED_SUFFIX}"));
        let result = self.fill(&unfinished, bytes, header, step);
        if !matches!(result, Ok(Some(_))) {
            // This only releases disk space; a leftover file does no harm.
            let _ = fs::remove_file(&unfinished);
        }

        let Some((file, zeroed_bytes)) = result? else {
            return Ok(None);
        };

        let path = self.path_of(id);
        fs::rename(&unfinished, &path).context("rename", &unfinished)?;
        self.sync()?;
        Ok(Some(SegmentFile {
            id,
            path,
            file,
            inode: OnceLock::new(),
            bytes,
            zeros_due: zeroed_bytes.into(),
        }))
    }

    /// Creates the file of a segment, and returns it with the number of zeros that were written.
    /// Returns none if `step` cancels.
    fn fill(
        &self,
        path: &Path,
        bytes: u64,
        header: &[u8],
        step: &mut dyn FnMut() -> FillStep,
    ) -> Result<Option<(File, u64)>, Error> {
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600);
        let file = options.open(path).context("create", path)?;

        let is_allocated = match rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes) {
            Ok(()) => true,
            // Some file systems cannot preallocate. Writing the zeros then allocates the space.
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => false,
            Err(error) => return Err(Error::io("allocate", path, error)),
        };

        let zeros = vec![0; ZERO_FILL_SYNC_BYTES];
        let mut offset = 0;
        while offset < bytes {
            match step() {
                FillStep::Cancel => return Ok(None),
                FillStep::Finish if is_allocated => break,
                FillStep::Finish | FillStep::Continue => {}
            }
            let len = (bytes - offset).min(ZERO_FILL_SYNC_BYTES as u64);
            let chunk = &zeros[..usize::try_from(len).expect("a step fits memory")];
            file.write_all_at(chunk, offset).context("allocate", path)?;
            // Small writes keep the delay of the log's own syncs short.
            file.sync_data().context("sync", path)?;
            offset += len;
        }

        file.write_all_at(header, 0).context("write", path)?;
        file.sync_all().context("sync", path)?;
        Ok(Some((file, offset)))
    }
}

/// Parses an id as [`Directory::path_of`] writes it. Other spellings, such as one with capitals,
/// belong to other files.
fn parse_id(name: &str) -> Option<u64> {
    let id = u64::from_str_radix(name, 16).ok()?;
    if format!("{id:016x}") != name {
        return None;
    }
    Some(id)
}

/// An open segment.
#[derive(Debug)]
pub(super) struct SegmentFile {
    /// The number of the segment, from which its name is made.
    pub(super) id: u64,
    pub(super) path: PathBuf,
    file: File,
    /// The major and minor number of the file's device, and its inode, once [`Self::is_gone`] has
    /// verified them.
    inode: OnceLock<(u32, u32, u64)>,
    /// The length of the file, which never changes.
    pub(super) bytes: u64,
    /// The offset from which on the file is only allocated, so that zeros are due there. For a file
    /// of an earlier process that is unknown, and this is the file's length.
    zeros_due: Mutex<u64>,
}

impl SegmentFile {
    pub(super) fn corrupt(&self, offset: u64, what: impl Into<String>) -> Error {
        Error::corrupt(&self.path, offset, what)
    }

    /// Returns whether the path no longer leads to this file. An error of the disk proves nothing,
    /// so the result is false then.
    ///
    /// Usually this takes one system call. That call asks for no timestamps, because Linux would
    /// then update them at the next write.
    pub(super) fn is_gone(&self) -> bool {
        let named = statx(CWD, &self.path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok();
        let named = named.map(|file| (file.stx_dev_major, file.stx_dev_minor, file.stx_ino));
        if named.is_some() && named.as_ref() == self.inode.get() {
            return false;
        }

        // At the first call, or after a difference, the path is compared with the open file.
        let inode = |file: fs::Metadata| (file.dev(), file.ino());
        match (
            fs::metadata(&self.path).map(inode),
            self.file.metadata().map(inode),
        ) {
            (Ok(found), Ok(open)) if found == open => {
                if let Some(named) = named {
                    let _ = self.inode.set(named);
                }
                false
            }
            // The path leads to another file. That is proof only if the open file could be
            // examined, too.
            (Ok(_), open) => open.is_ok(),
            (Err(error), _) => matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ),
        }
    }

    pub(super) fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<(), Error> {
        self.file
            .read_exact_at(out, offset)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => self.corrupt(offset, "the file is truncated"),
                _ => Error::io("read", &self.path, error),
            })
    }

    /// Writes `bytes` at `offset`; durable only after [`Self::sync`].
    pub(super) fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        self.file
            .write_all_at(bytes, offset)
            .context("write", &self.path)
    }

    /// Writes some of the zeros that [`FillStep::Finish`] has left out. They go after `record`,
    /// which has the offsets of the last record of the log.
    pub(super) fn zero_ahead(&self, record: Range<u64>) {
        let zeros = blocks::zeros_ahead(record, &mut self.zeros_due.lock(), self.bytes);
        if let Some(zeros) = zeros {
            // The error is ignored, because this part reads as zeros even if the write fails.
            let _ = self.write_at(zeros.start, &vec![0; (zeros.end - zeros.start) as usize]);
        }
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().context("sync", &self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_is_idempotent() {
        let path = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(path.path()).expect("opened");
        fs::write(directory.path_of(1), "").expect("written");
        directory.remove(1).expect("deleted");
        assert!(!directory.path_of(1).exists());
        directory.remove(1).expect("repeated");
    }

    #[test]
    fn a_segment_that_is_finished_early_has_its_full_length_of_zeros() {
        let path = tempfile::tempdir().expect("a directory");
        let directory = Directory::open(path.path()).expect("opened");
        let bytes = 8 * ZERO_FILL_SYNC_BYTES;
        let mut steps = 0;
        let mut step = || {
            steps += 1;
            match steps {
                1 => FillStep::Continue,
                _ => FillStep::Finish,
            }
        };
        let created = directory.create_segment(1, bytes as u64, b"header", &mut step);
        let segment = created.expect("no error").expect("not cancelled");
        assert_eq!(steps, 2);
        assert_eq!(*segment.zeros_due.lock(), ZERO_FILL_SYNC_BYTES as u64);
        let last_block = segment.bytes - 4096;
        segment.zero_ahead(last_block - 512..last_block);
        assert_eq!(*segment.zeros_due.lock(), segment.bytes);
        let content = fs::read(directory.path_of(1)).expect("the final name");
        assert_eq!(content.len(), bytes);
        let rest = content.strip_prefix(b"header").expect("the header");
        assert!(rest.iter().all(|byte| *byte == 0));
    }
}
