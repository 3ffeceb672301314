//! The directory of a member's engine, and its replacement by a received state.
//!
//! ```text
//! state/CURRENT   the number of the directory in use, in decimal
//! state/<n>/      an engine
//! ```
//!
//! A received state is written next to the one in use, and replaces it when `CURRENT` is renamed. At the start, all
//! directories that are not in use are deleted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metastore_engine::{Engine, Kind, Options, replace_file};
use parking_lot::Mutex;

const CURRENT: &str = "CURRENT";

/// Why the state could not be opened or replaced.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("state directory {}: {source}", path.display())]
    Directory { path: PathBuf, source: io::Error },
    /// `CURRENT` does not name a directory.
    #[error("state directory {}: CURRENT is corrupt: {content:?}", path.display())]
    Corrupt { path: PathBuf, content: String },
    #[error(transparent)]
    Engine(#[from] metastore_engine::Error),
}

impl StateError {
    /// Returns whether the state is corrupt, so that opening it again does not help.
    pub fn is_corruption(&self) -> bool {
        match self {
            // `CURRENT` is not valid UTF-8.
            Self::Directory { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::Corrupt { .. } => true,
            Self::Engine(error) => error.is_corruption(),
        }
    }
}

pub struct StateDirectory {
    path: PathBuf,
    kind: Kind,
    options: Options,
    number: Mutex<u64>,
}

impl StateDirectory {
    /// Opens the engine in use, or creates one.
    pub fn open(
        path: &Path,
        kind: Kind,
        options: Options,
    ) -> Result<(Self, Arc<dyn Engine>), StateError> {
        fs::create_dir_all(path).map_err(io_error(path))?;
        let number = match fs::read_to_string(path.join(CURRENT)) {
            Ok(content) => content.trim().parse().map_err(|_| StateError::Corrupt {
                path: path.to_owned(),
                content: content.clone(),
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                write_current(path, 1).map_err(io_error(path))?;
                1
            }
            Err(error) => return Err(io_error(path)(error)),
        };
        // If the writer of `CURRENT` was killed after the rename, the name may not be durable yet.
        let sync = |directory: File| directory.sync_all();
        File::open(path).and_then(sync).map_err(io_error(path))?;
        remove_others(path, number).map_err(io_error(path))?;
        let engine = metastore_engine::open(kind, &path.join(number.to_string()), options.clone())?;
        let directory = Self {
            path: path.to_owned(),
            kind,
            options,
            number: Mutex::new(number),
        };
        Ok((directory, engine))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Creates an empty engine beside the one in use.
    pub(crate) fn stage(&self) -> Result<StagedEngine, StateError> {
        let number = *self.number.lock() + 1;
        let path = self.path.join(number.to_string());
        if path.exists() {
            fs::remove_dir_all(&path).map_err(io_error(&path))?;
        }
        let engine = metastore_engine::open(self.kind, &path, self.options.clone())?;
        Ok(StagedEngine { number, engine })
    }

    /// Replaces the engine in use with a staged one, which must have been flushed.
    pub(crate) fn promote(&self, staged: &StagedEngine) -> Result<(), StateError> {
        write_current(&self.path, staged.number).map_err(io_error(&self.path))?;
        *self.number.lock() = staged.number;
        Ok(())
    }

    /// Deletes the directories that are not in use. The replaced engine is closed when its last reader is dropped; its
    /// open files stay readable until then.
    pub(crate) fn remove_unused(&self) -> io::Result<()> {
        remove_others(&self.path, *self.number.lock())
    }
}

/// An engine that is being filled.
pub(crate) struct StagedEngine {
    number: u64,
    pub(crate) engine: Arc<dyn Engine>,
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> StateError {
    let path = path.to_owned();
    |source| StateError::Directory { path, source }
}

fn write_current(path: &Path, number: u64) -> io::Result<()> {
    let (name, new) = (path.join(CURRENT), path.join("CURRENT.new"));
    replace_file(&name, &new, number.to_string().as_bytes())
}

fn remove_others(path: &Path, keep: u64) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.parse::<u64>().ok());
        if number.is_some_and(|number| number != keep) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_engine::{Batch, Keyspace};

    fn open(directory: &tempfile::TempDir) -> (StateDirectory, Arc<dyn Engine>) {
        StateDirectory::open(directory.path(), Kind::Memory, Options::default()).expect("open")
    }

    #[test]
    fn opens_the_promoted_state() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let (state, first) = open(&directory);
        let staged = state.stage().expect("stage");
        for (engine, value) in [(&first, "first"), (&staged.engine, "second")] {
            let mut batch = Batch::new();
            batch.put(Keyspace::System, b"which", value.as_bytes());
            engine.write(&batch).expect("write");
        }
        staged.engine.flush().expect("flush");
        state.promote(&staged).expect("promote");
        drop((first, staged, state));
        let (_, engine) = open(&directory);
        let value = engine.get(Keyspace::System, b"which").expect("get");
        assert_eq!(value.as_deref(), Some(b"second".as_slice()));
    }

    #[test]
    fn deletes_states_that_were_not_promoted() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let (state, engine) = open(&directory);
        let staged = state.stage().expect("stage");
        staged.engine.flush().expect("flush");
        drop((staged, engine, state));
        let _opened = open(&directory);
        assert!(!directory.path().join("2").exists());
    }
}
