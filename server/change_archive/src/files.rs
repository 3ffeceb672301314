//! The directory of an archive, and the names of its files. The archiver adds files with a
//! [`FileWriter`], and a restore reads them with an [`ArchiveReader`]. `pieces` has the format of
//! their content.

use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, ensure};
use flate2::bufread::MultiGzDecoder;
use metastore_engine::sync_parent;
use metastore_proto::changespb::Piece;
use metastore_proto::mvccpb::Event;

use crate::pieces::{PieceReader, TRUNCATED, encode_pieces, events, revision};
use crate::timestamp::unix_time;

const COMPLETE_SUFFIX: &str = ".changes";
const PARTIAL_EXTENSION: &str = "part";
/// The first bytes of a compressed file. An uncompressed file starts with the length of its first
/// piece, and no piece is so long that its length starts with these bytes.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The name of a file. Names sort in the order of the changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    /// The archive is complete up to this revision.
    pub(crate) revision: i64,
    /// The Unix time at which the file was written.
    pub(crate) written_ms: i64,
}

impl FileName {
    fn of(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let name = name.strip_suffix(".gz").unwrap_or(name);
        let (revision, time) = name.strip_suffix(COMPLETE_SUFFIX)?.split_once('-')?;
        Some(Self {
            revision: revision.parse().ok()?,
            written_ms: time.parse().ok()?,
        })
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:020}-{:013}{COMPLETE_SUFFIX}",
            self.revision, self.written_ms
        )
    }
}

/// The end of the archived changes.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ArchiveEnd {
    pub(crate) file: FileName,
    /// The last change, if it is known. A resuming archiver compares it with the cluster's change
    /// at that revision, to check that the history is the same.
    pub(crate) newest: Option<Event>,
}

/// A directory to which files of changes are added. Only their owner can read them.
#[derive(Debug, Clone)]
pub struct ArchiveDirectory {
    /// The lock is held while a file is written, so that [`Self::rename`] waits for that.
    path: Arc<Mutex<PathBuf>>,
    added_bytes: Arc<AtomicU64>,
}

impl ArchiveDirectory {
    /// Opens the directory, and creates it if it is missing.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        if !path.is_dir() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
            let synced = created.and_then(|()| sync_parent(path));
            synced.with_context(|| path.display().to_string())?;
        }
        Ok(Self::at(path))
    }

    /// Returns the archive in a directory that must already exist.
    pub fn at(path: &Path) -> Self {
        Self {
            path: Arc::new(Mutex::new(path.to_owned())),
            added_bytes: Arc::default(),
        }
    }

    fn path(&self) -> MutexGuard<'_, PathBuf> {
        self.path.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves the directory, also while an archiver writes to it through a clone.
    pub fn rename(&self, to: &Path) -> io::Result<()> {
        let mut path = self.path();
        fs::rename(&*path, to)?;
        to.clone_into(&mut path);
        sync_parent(to)
    }

    /// Returns the disk space of the files that this value and its clones have added since the last
    /// call.
    pub fn take_added_bytes(&self) -> u64 {
        self.added_bytes.swap(0, Relaxed)
    }

    /// Returns the revision at which the last file ends according to its name; 0 if there is none.
    pub fn last_revision(&self) -> io::Result<i64> {
        let last = list(&self.path())?.pop().and_then(|(name, _)| name);
        Ok(last.unwrap_or_default().revision)
    }

    /// Returns the end of the archived changes; `None` if there are none.
    pub(crate) fn archive_end(&self) -> anyhow::Result<Option<ArchiveEnd>> {
        let directory = self.path();
        let mut files = list(&directory).with_context(|| directory.display().to_string())?;
        let Some((Some(file), path)) = files.pop() else {
            return Ok(None);
        };

        let advice = || {
            format!(
                "cannot continue after {}; if it is damaged, remove it",
                path.display()
            )
        };
        let open = || FileReader::new(File::open(&path)?, Some(file));
        let mut reader = open().with_context(advice)?;

        // The last change is in this file's pieces. A file without changes repeats the last change
        // before it in `piece.newest`.
        let mut newest = None;
        while let Some(piece) = reader.read().with_context(advice)? {
            if let Some(event) = events(&piece).last() {
                newest = Some(event.clone());
            } else if piece.newest.is_some() {
                newest = piece.newest;
            }
        }
        Ok(Some(ArchiveEnd { file, newest }))
    }

    /// Deletes the unfinished files that a crash has left. They are of no use.
    pub(crate) fn delete_partial_files(&self) {
        let entries = fs::read_dir(&*self.path()).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()) {
            let is_partial = path.extension() == Some(PARTIAL_EXTENSION.as_ref());
            if is_partial && FileName::of(&path.with_extension("changes")).is_some() {
                // If this fails, the next start tries again.
                let _ = fs::remove_file(path);
            }
        }
    }
}

/// Adds files to an archive. Each file gets its final name when it is complete and durable.
pub(crate) struct FileWriter<'d> {
    directory: &'d ArchiveDirectory,
    partial: Option<PartialFile>,
}

struct PartialFile {
    /// The name of the file without its directory, because the directory can be moved meanwhile.
    name: PathBuf,
    file: File,
    /// The number of pieces that were written so far.
    pieces: u32,
}

impl<'d> FileWriter<'d> {
    pub(crate) fn new(directory: &'d ArchiveDirectory) -> Self {
        Self {
            directory,
            partial: None,
        }
    }

    /// Adds pieces to the next file, which stays unfinished. An error discards the whole file.
    pub(crate) fn append(&mut self, name: FileName, pieces: Vec<Piece>) -> anyhow::Result<()> {
        self.write(name, pieces, |_, _| Ok(()))
    }

    /// Adds the last pieces to the next file, and gives the file its name. An error discards the
    /// whole file.
    pub(crate) fn finish(&mut self, name: FileName, mut pieces: Vec<Piece>) -> anyhow::Result<()> {
        if let Some(last) = pieces.last_mut() {
            last.is_last = true;
        }

        let added_bytes = &self.directory.added_bytes;
        self.write(name, pieces, |partial, path| {
            let bytes = disk_bytes(&partial.file.metadata()?);
            fs::rename(path.with_file_name(&partial.name), path)?;
            added_bytes.fetch_add(bytes, Relaxed);
            sync_parent(path)
        })?;
        self.partial = None;
        Ok(())
    }

    /// Writes and syncs pieces to the unfinished file, which it creates if there is none. Then it
    /// calls `complete` with the path that the file gets when it is finished.
    fn write(
        &mut self,
        name: FileName,
        pieces: Vec<Piece>,
        complete: impl FnOnce(&PartialFile, &Path) -> io::Result<()>,
    ) -> anyhow::Result<()> {
        let directory = self.directory.path();
        let path = directory.join(name.to_string());

        let slot = &mut self.partial;
        let write = || {
            let partial = match slot {
                Some(partial) => partial,
                None => slot.insert(PartialFile::create(&path)?),
            };
            let bytes = encode_pieces(pieces, &mut partial.pieces)?;
            partial.file.write_all(&bytes)?;
            // Each part is synced at once, because a sync of a member's log can have to wait for
            // the unsynced data of other files.
            partial.file.sync_all()?;
            anyhow::Ok(complete(partial, &path)?)
        };
        let result = write();
        drop(directory);

        if result.is_err() {
            self.discard();
        }
        result.with_context(|| path.display().to_string())
    }

    /// Deletes the unfinished file, if there is one.
    pub(crate) fn discard(&mut self) {
        if let Some(partial) = self.partial.take() {
            // If this fails, the next start tries again.
            let _ = fs::remove_file(self.directory.path().join(partial.name));
        }
    }
}

impl PartialFile {
    fn create(final_path: &Path) -> io::Result<Self> {
        let path = final_path.with_extension(PARTIAL_EXTENSION);
        Ok(Self {
            file: create_private(&path)?,
            name: path.file_name().unwrap_or_default().into(),
            pieces: 0,
        })
    }
}

fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create_new(true).mode(0o600);
    options.open(path)
}

/// Returns the disk space of a file, but at least its length, which is larger if the file system
/// compresses the file.
pub fn disk_bytes(file: &fs::Metadata) -> u64 {
    file.len().max(file.blocks() * 512)
}

/// Returns the entries of a directory, except for unfinished files. Entries with other names than
/// those of changes come first, and then the files of changes in order.
fn list(directory: &Path) -> io::Result<Vec<(Option<FileName>, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension() != Some(PARTIAL_EXTENSION.as_ref()) {
            files.push((FileName::of(&path), path));
        }
    }
    files.sort_unstable();
    Ok(files)
}

/// The files that an archive had when it was opened. They can be read several times.
pub struct ArchiveReader {
    /// The `FileName` is none if the user has named a single file instead of a directory.
    files: Vec<(Option<FileName>, PathBuf)>,
    /// If the user has named a pipe, this temporary file has its content, because a pipe can be
    /// read only once.
    copy: Option<File>,
    /// The size of the files as they are stored.
    pub bytes: u64,
    /// The entries of the directory whose names are not those of changes.
    pub ignored: Vec<PathBuf>,
}

impl ArchiveReader {
    /// Opens the directory of an archive, or its concatenated files. Each file may be compressed
    /// with gzip.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let mut files = vec![(None, path.to_owned())];
        let mut ignored = Vec::new();
        if path.is_dir() {
            files = list(path).with_context(|| path.display().to_string())?;
            let foreign = files.partition_point(|(name, _)| name.is_none());
            ignored.extend(files.drain(..foreign).map(|(_, path)| path));
            ensure!(
                !files.is_empty(),
                "{} has no files named <revision>-<time>.changes or .changes.gz: name the directory that `archive-changes` has written",
                path.display()
            );
        }

        let mut bytes = 0;
        for (_, path) in &files {
            bytes += fs::metadata(path)
                .with_context(|| path.display().to_string())?
                .len();
        }

        let mut copy = None;
        if !path.is_dir() && !path.is_file() {
            let file = copy_to_temporary_file(path);
            let file = file.with_context(|| format!("copy {} to $TMPDIR", path.display()))?;
            bytes = file.metadata()?.len();
            copy = Some(file);
        }
        Ok(Self {
            files,
            copy,
            bytes,
            ignored,
        })
    }

    /// Returns the pieces in order. Only one such iterator may be used at a time.
    pub fn pieces(&self) -> impl Iterator<Item = anyhow::Result<Piece>> {
        Pieces {
            archive: self,
            position: 0,
            current: None,
        }
    }
}

/// Copies the content of a pipe to a file that has no name, and so disappears when it is closed.
fn copy_to_temporary_file(pipe: &Path) -> io::Result<File> {
    let name = format!("metastore-{}-{}", std::process::id(), unix_time());
    let path = std::env::temp_dir().join(name);
    let mut file = create_private(&path)?;
    fs::remove_file(path)?;
    io::copy(&mut File::open(pipe)?, &mut file)?;
    Ok(file)
}

/// Iterates over the pieces of all files of an archive.
struct Pieces<'a> {
    archive: &'a ArchiveReader,
    /// The position of the file that is being read.
    position: usize,
    current: Option<FileReader>,
}

impl Pieces<'_> {
    fn read(&mut self) -> anyhow::Result<Option<Piece>> {
        while let Some((name, path)) = self.archive.files.get(self.position) {
            if self.current.is_none() {
                let file = match &self.archive.copy {
                    Some(copy) => copy.try_clone()?,
                    None => File::open(path)?,
                };
                self.current = Some(FileReader::new(file, *name)?);
            }

            if let Some(file) = &mut self.current
                && let Some(piece) = file.read()?
            {
                return Ok(Some(piece));
            }

            self.current = None;
            self.position += 1;
        }
        Ok(None)
    }
}

impl Iterator for Pieces<'_> {
    type Item = anyhow::Result<Piece>;

    fn next(&mut self) -> Option<Self::Item> {
        let piece = self.read().transpose()?;
        // An error is prefixed with the name of its file, unless the user has named that single
        // file instead of a directory.
        let Some((Some(_), path)) = self.archive.files.get(self.position) else {
            return Some(piece);
        };
        Some(piece.with_context(|| path.file_name().unwrap_or_default().display().to_string()))
    }
}

/// Reads the pieces of one file, which may be compressed.
struct FileReader {
    pieces: PieceReader<Box<dyn BufRead>>,
    name: Option<FileName>,
    /// The revision of the last change so far.
    revision: Option<i64>,
}

impl FileReader {
    fn new(mut file: File, name: Option<FileName>) -> anyhow::Result<Self> {
        file.rewind()?;
        let mut file = BufReader::new(file);

        let mut input: Box<dyn BufRead> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
            // The pieces of earlier versions have no checksum of their own. gzip's checksum is at
            // the end of the file, and a replay may stop before it, so the whole file is read once
            // first.
            io::copy(&mut MultiGzDecoder::new(&mut file), &mut io::sink())?;
            file.rewind()?;
            Box::new(BufReader::new(MultiGzDecoder::new(file)))
        } else {
            Box::new(file)
        };

        ensure!(!input.fill_buf()?.is_empty(), "the file is empty");
        Ok(Self {
            pieces: PieceReader::new(input),
            name,
            revision: None,
        })
    }

    fn read(&mut self) -> anyhow::Result<Option<Piece>> {
        let mut piece = self.pieces.next().transpose()?;
        if let Some(piece) = &mut piece {
            if let Some(name) = self.name {
                // Earlier versions have this time only in the name.
                piece.written_ms = name.written_ms;
            }
            if let Some(event) = events(piece).last() {
                self.revision = Some(revision(event));
            }
        } else if let Some((name, revision)) = self.name.zip(self.revision) {
            // The file has ended. For a file of an earlier version, only the name tells at which
            // revision it must end.
            ensure!(revision >= name.revision, TRUNCATED);
        }
        Ok(piece)
    }
}
