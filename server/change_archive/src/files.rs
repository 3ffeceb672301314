//! The directory of an archive, and the names of its files.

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

use crate::pieces::{PieceReader, TRUNCATED, encode_file, events, revision};

const COMPLETE_SUFFIX: &str = ".changes";
const PARTIAL_EXTENSION: &str = "part";
/// No piece is so long that it starts with these bytes.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The name of a file. Names sort in the order of the changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    /// The archive is complete up to this revision.
    pub(crate) revision: i64,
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

/// The end of the archived changes.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ArchiveEnd {
    pub(crate) file: FileName,
    /// The last change, if it is known. It identifies the cluster's history.
    pub(crate) newest: Option<Event>,
}

/// A directory to which files of changes are added. Only their owner can read them.
#[derive(Debug, Clone)]
pub struct ArchiveDirectory {
    /// Locked while a file is written.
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

    /// Returns a directory that must exist.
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

    /// Returns the disk space of the files that this value and its clones have added since the last call.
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
        let mut reader = FileReader::open(&path, Some(file)).with_context(advice)?;
        let mut newest = None;
        while let Some(piece) = reader.read().with_context(advice)? {
            newest = events(&piece).last().cloned().or(piece.newest).or(newest);
        }
        Ok(Some(ArchiveEnd { file, newest }))
    }

    /// Adds a file, atomically.
    pub(crate) fn write_file(&self, name: FileName, pieces: Vec<Piece>) -> anyhow::Result<()> {
        let name = format!(
            "{:020}-{:013}{COMPLETE_SUFFIX}",
            name.revision, name.written_ms
        );
        let directory = self.path();
        let path = directory.join(name);
        let part = path.with_extension(PARTIAL_EXTENSION);
        let write = || {
            let mut file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&part)?;
            file.write_all(&encode_file(pieces)?)?;
            file.sync_all()?;
            let bytes = disk_bytes(&file.metadata()?);
            fs::rename(&part, &path)?;
            self.added_bytes.fetch_add(bytes, Relaxed);
            anyhow::Ok(sync_parent(&path)?)
        };
        let result = write().inspect_err(|_| drop(fs::remove_file(&part)));
        result.with_context(|| path.display().to_string())
    }
}

/// Returns the disk space of a file, or its length if the file system compresses it.
pub fn disk_bytes(file: &fs::Metadata) -> u64 {
    file.len().max(file.blocks() * 512)
}

/// Returns the entries of a directory: first the foreign ones, then the files of changes in order.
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

/// Reads the pieces of an archive in order.
pub struct ArchiveReader {
    /// The files that have not been read completely, the next one last. One that the user has named has no `FileName`.
    files: Vec<(Option<FileName>, PathBuf)>,
    current: Option<FileReader>,
    /// The size of the files as they are stored.
    pub bytes: u64,
    /// The entries of the directory whose names are not those of changes.
    pub ignored: Vec<PathBuf>,
}

impl ArchiveReader {
    /// Opens the directory of an archive, or its concatenated files. Each file may be compressed with gzip.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let (mut files, mut ignored) = (vec![(None, path.to_owned())], Vec::new());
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
        files.reverse();
        let mut bytes = 0;
        for (_, path) in &files {
            bytes += fs::metadata(path)
                .with_context(|| path.display().to_string())?
                .len();
        }
        Ok(Self {
            files,
            current: None,
            bytes,
            ignored,
        })
    }

    fn read(&mut self) -> anyhow::Result<Option<Piece>> {
        while let Some((name, path)) = self.files.last() {
            let file = match &mut self.current {
                Some(file) => file,
                None => self.current.insert(FileReader::open(path, *name)?),
            };
            if let Some(piece) = file.read()? {
                return Ok(Some(piece));
            }
            self.current = None;
            self.files.pop();
        }
        Ok(None)
    }
}

impl Iterator for ArchiveReader {
    type Item = anyhow::Result<Piece>;

    fn next(&mut self) -> Option<Self::Item> {
        let piece = self.read().transpose()?;
        let Some((Some(_), path)) = self.files.last() else {
            return Some(piece);
        };
        Some(piece.with_context(|| path.file_name().unwrap_or_default().display().to_string()))
    }
}

struct FileReader {
    pieces: PieceReader<Box<dyn BufRead>>,
    name: Option<FileName>,
    /// The revision of the last change so far.
    revision: Option<i64>,
}

impl FileReader {
    fn open(path: &Path, name: Option<FileName>) -> anyhow::Result<Self> {
        let mut file = BufReader::new(File::open(path)?);
        let mut input: Box<dyn BufRead> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
            // Legacy pieces have only gzip's checksum, at the end of the file, and a replay may stop before it.
            if path.is_file() {
                io::copy(&mut MultiGzDecoder::new(&mut file), &mut io::sink())?;
                file.rewind()?;
            }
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
        let piece = self.pieces.next().transpose()?;
        if let Some(piece) = &piece {
            self.revision = events(piece).last().map(revision).or(self.revision);
        } else if let Some((name, revision)) = self.name.zip(self.revision) {
            // Only its name tells where a legacy file ends.
            ensure!(revision >= name.revision, TRUNCATED);
        }
        Ok(piece)
    }
}
