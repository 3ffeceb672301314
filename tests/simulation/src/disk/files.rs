//! The real files of a disk, and their model.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use metastore_disk_model::{Content, Disk, Event, Loss, Number, ROOT};
use metastore_engine::parent_directory;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rustix::fs::{AtFlags, CWD, fstat, statat};

/// A change that a system call has made.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FileChange<'a> {
    /// A file or directory exists now, and may have existed before.
    Created {
        path: &'a Path,
        is_directory: bool,
    },
    /// A name was removed. Its path begins in the open directory.
    Removed(BorrowedFd<'a>, &'a Path),
    Renamed {
        from: &'a Path,
        to: &'a Path,
    },
    Written {
        file: BorrowedFd<'a>,
        offset: u64,
        bytes: &'a [u8],
    },
    /// A file may have another length.
    Resized(BorrowedFd<'a>),
    Synced(BorrowedFd<'a>),
}

/// A change of durable data.
pub(crate) enum Accident {
    Emptied,
    /// In a byte that is not zero, because most of a log segment is unused.
    FlippedBit,
    RolledBack(Disk),
}

pub(super) struct Files {
    root: PathBuf,
    model: Disk,
    /// The numbers of the model, by inode.
    numbers: BTreeMap<u64, Number>,
}

impl Files {
    /// Creates an empty directory, instead of an existing one.
    pub(super) fn create(root: &Path) -> Result<Self> {
        let mut files = Self {
            root: root.to_owned(),
            model: Disk::default(),
            numbers: BTreeMap::new(),
        };
        files.write_model()?;
        Ok(files)
    }

    /// Replaces the files with what a power failure leaves of them.
    pub(super) fn lose(&mut self, loss: Loss) -> Result<()> {
        let mut random = StdRng::seed_from_u64(rand::random());
        self.model = self.model.cut(loss, &mut random);
        self.write_model()
    }

    pub(super) fn copy(&self) -> Accident {
        Accident::RolledBack(self.model.clone())
    }

    pub(super) fn damage(&mut self, accident: Accident) -> Result<()> {
        match accident {
            Accident::Emptied => self.model = Disk::default(),
            Accident::RolledBack(copy) => self.model = copy,
            Accident::FlippedBit => self.flip_bit()?,
        }
        self.write_model()
    }

    fn flip_bit(&mut self) -> Result<()> {
        let places = self.paths().into_iter().filter_map(|(_, number)| {
            let content = self.model.content(number)?;
            let bytes = (0..).zip(content.read(0, content.bytes() as usize));
            Some((
                number,
                bytes
                    .filter(|(_, byte)| *byte != 0)
                    .choose(&mut rand::rng())?,
            ))
        });
        let (number, (offset, byte)) = places
            .choose(&mut rand::rng())
            .context("the disk has no data")?;
        let data = [byte ^ (1_u8 << rand::random_range(0..8_u8))].into();
        self.model.apply(&Event::Write {
            number,
            offset,
            data,
        });
        self.model.apply(&Event::SyncFile(number));
        Ok(())
    }

    fn write_model(&mut self) -> Result<()> {
        if self.root.exists() {
            fs::remove_dir_all(&self.root)?;
        }
        fs::create_dir(&self.root)?;
        self.model.lay_out(&self.root)?;
        self.numbers.clear();
        for (path, number) in self.paths() {
            self.numbers.insert(fs::metadata(path)?.ino(), number);
        }
        Ok(())
    }

    /// Returns all files and directories of the model.
    fn paths(&self) -> Vec<(PathBuf, Number)> {
        let (mut paths, mut unvisited) = (Vec::new(), vec![(self.root.clone(), ROOT)]);
        while let Some((path, number)) = unvisited.pop() {
            let names = self.model.names(number).into_iter().flatten();
            unvisited.extend(names.map(|(name, child)| (path.join(name), *child)));
            paths.push((path, number));
        }
        paths
    }

    /// Fails if the real files have other names or lengths than those of the model.
    pub(super) fn compare_with_model(&self) -> Result<()> {
        for (path, number) in self.paths() {
            let (expected, actual) = match self.model.names(number) {
                Some(names) => (names.len() as u64, fs::read_dir(&path)?.count() as u64),
                None => {
                    let bytes = self.model.content(number).map_or(0, Content::bytes);
                    (bytes, fs::metadata(&path)?.len())
                }
            };
            ensure!(
                expected == actual,
                "{path:?} has {actual} names or bytes instead of {expected}"
            );
        }
        Ok(())
    }

    /// Returns whether a file has these bytes.
    pub(super) fn contains(
        &self,
        file: BorrowedFd<'_>,
        offset: u64,
        bytes: &[u8],
    ) -> io::Result<bool> {
        let content = self.model.content(self.number(fstat(file)?.st_ino)?);
        Ok(content.is_some_and(|content| content.contains(offset, bytes)))
    }

    /// Applies a change to the model. Returns whether it affects a directory.
    pub(super) fn record(&mut self, change: FileChange<'_>) -> io::Result<bool> {
        let Some(event) = self.event(change)? else {
            return Ok(false);
        };
        self.model.apply(&event);
        if matches!(event, Event::SyncDirectory(_)) {
            self.model.remove_unreachable();
        }
        Ok(!matches!(
            event,
            Event::Write { .. } | Event::Resize { .. } | Event::SyncFile(_)
        ))
    }

    /// Returns the event for the model; none if nothing has changed.
    fn event(&mut self, change: FileChange<'_>) -> io::Result<Option<Event>> {
        Ok(Some(match change {
            FileChange::Created { path, is_directory } => {
                let (parent, name) = self.entry(CWD, path)?;
                if self.model.child(parent, &name).is_some() {
                    return Ok(None);
                }
                let number = self.model.next_number();
                self.numbers.insert(fs::metadata(path)?.ino(), number);
                Event::Create {
                    parent,
                    name,
                    number,
                    is_directory,
                }
            }
            FileChange::Removed(directory, path) => {
                let (parent, name) = self.entry(directory, path)?;
                Event::Remove { parent, name }
            }
            FileChange::Renamed { from, to } => Event::Rename {
                from: self.entry(CWD, from)?,
                to: self.entry(CWD, to)?,
            },
            FileChange::Written {
                file,
                offset,
                bytes,
            } => Event::Write {
                number: self.number(fstat(file)?.st_ino)?,
                offset,
                data: bytes.into(),
            },
            FileChange::Resized(file) => {
                let status = fstat(file)?;
                Event::Resize {
                    number: self.number(status.st_ino)?,
                    bytes: status.st_size.cast_unsigned(),
                }
            }
            FileChange::Synced(file) => {
                let number = self.number(fstat(file)?.st_ino)?;
                match self.model.names(number) {
                    Some(_) => Event::SyncDirectory(number),
                    None => Event::SyncFile(number),
                }
            }
        }))
    }

    /// Returns the directory that contains a path, and the name there.
    fn entry(&self, directory: BorrowedFd<'_>, path: &Path) -> io::Result<(Number, OsString)> {
        let parent = statat(directory, parent_directory(path), AtFlags::empty())?;
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        Ok((self.number(parent.st_ino)?, name.to_owned()))
    }

    fn number(&self, inode: u64) -> io::Result<Number> {
        let number = self.numbers.get(&inode).copied();
        number.ok_or_else(|| io::Error::other("the file is not on the disk of this process"))
    }
}
