//! The directory of a member's engine: opens the engine at the start, and replaces it by a snapshot
//! that the leader has sent.
//!
//! ```text
//! state/CURRENT   the number of the directory in use, in decimal
//! state/<n>/      an engine
//! ```
//!
//! A received state is written next to the one in use. It replaces that one at the moment when a
//! new `CURRENT` is renamed into place.
//!
//! Guarantees that a start deletes other states, tables and dumps only after it has read the
//! current state and the log that continues it. Until then these files may be the only copy of the
//! data.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metastore_engine::{Engine, Kind, Options, offline, replace_file};
use metastore_mvcc::Snapshot;
use metastore_proto::peerpb::{HistoryReport, LogId};
use metastore_state_machine::{AppliedState, FatalError};
use metastore_wal::{Position, Wal};
use parking_lot::Mutex;

use crate::error::{DataState, StartError};
use crate::history::marker::{self, Marker};
use crate::history::{chain, known::KnownHistory};
use crate::log::continuity;
use crate::log::store::LogEntry;

const CURRENT: &str = "CURRENT";

/// Why the state could not be opened or replaced.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("state directory {}: {source}", path.display())]
    Directory { path: PathBuf, source: io::Error },
    /// `CURRENT` does not name a directory.
    #[error("state directory {}: CURRENT is corrupt, or its state is missing: {content:?}", path.display())]
    Corrupt { path: PathBuf, content: String },
    #[error(transparent)]
    Engine(#[from] metastore_engine::Error),
    #[error(transparent)]
    Rows(#[from] FatalError),
    /// The log does not continue the state.
    #[error(transparent)]
    Log(#[from] StartError),
}

impl StateError {
    pub fn data_state(&self) -> DataState {
        let is_corruption = match self {
            // `CURRENT` is not valid UTF-8.
            Self::Directory { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::Corrupt { .. } => true,
            Self::Engine(error) => error.is_corruption(),
            Self::Rows(error) => error.is_corruption(),
            Self::Log(error) => error.data_state() == DataState::Corrupt,
        };
        DataState::of_storage_error(is_corruption)
    }
}

pub struct StateDirectory {
    path: PathBuf,
    kind: Kind,
    options: Options,
    /// The number of the directory in use.
    number: Mutex<u64>,
}

impl StateDirectory {
    /// Opens the engine in use, or creates one. `log` is the directory of the member's log, which
    /// must not be open.
    pub fn open(
        path: &Path,
        log: &Path,
        kind: Kind,
        options: Options,
    ) -> Result<(Self, Arc<dyn Engine>), StateError> {
        fs::create_dir_all(path).map_err(io_error(path))?;
        let numbers = list_states(path).map_err(io_error(path))?;
        let current = read_current(path, &numbers)?;
        let number = current.unwrap_or(1);
        let state = path.join(number.to_string());

        // The steps below delete files if there are several engines, or if the engine has files
        // that it considers obsolete. So the state must be shown to be complete first.
        if offline::needs_recovery(kind, &state)? || numbers.len() > 1 {
            check_complete(kind, &state, log)?;
        }

        if current.is_none() {
            write_current(path, number).map_err(io_error(path))?;
        }
        // If the writer of `CURRENT` was killed after the rename, the name may not be durable yet.
        let sync = |directory: File| directory.sync_all();
        File::open(path).and_then(sync).map_err(io_error(path))?;
        remove_others(path, number).map_err(io_error(path))?;

        let engine = metastore_engine::open(kind, &state, options.clone())?;
        let directory = Self {
            path: path.to_owned(),
            kind,
            options,
            number: Mutex::new(number),
        };
        Ok((directory, engine))
    }

    /// Returns the directories that can contain the engine in use, the most likely one first. This
    /// is for a member of which any file, including `CURRENT`, may be corrupt.
    pub fn candidates(path: &Path) -> Vec<PathBuf> {
        let mut numbers = list_states(path).unwrap_or_default();
        let current = read_current(path, &numbers).ok().flatten();
        numbers.sort_by_key(|number| (Some(*number) != current, *number));
        numbers
            .iter()
            .map(|number| path.join(number.to_string()))
            .collect()
    }

    /// Verifies that a member that does not run has a state, and a log that continues it. Changes
    /// nothing.
    pub fn verify(path: &Path, log: &Path, kind: Kind) -> Result<(), StateError> {
        let numbers = list_states(path).map_err(io_error(path))?;
        let state = path.join(read_current(path, &numbers)?.unwrap_or(1).to_string());
        // Only an error matters here, such as that for a missing file of the engine.
        offline::needs_recovery(kind, &state)?;
        check_complete(kind, &state, log)
    }

    /// Returns what can still be read of the history of a member that does not run. Changes
    /// nothing.
    pub fn read_history(path: &Path, log: &Path, kind: Kind) -> KnownHistory {
        let marker = marker::read(path);
        // This marker says that the member has founded its cluster a second time, and has accepted
        // no write. So its files have no history that a repair could lose.
        if marker == Some(Marker::LOST_EVERYTHING) {
            return KnownHistory::default();
        }

        let candidates = Self::candidates(path);
        let found = candidates
            .iter()
            .find_map(|state| read_state_history(kind, state));
        let committed = Wal::<LogEntry>::verify(log, u64::MAX)
            .ok()
            .and_then(|log| log.committed);
        KnownHistory {
            is_diverged: marker == Some(Marker::Diverged),
            committed: committed.map(|Position { term, index }| LogId { term, index }),
            ..found.unwrap_or_default()
        }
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

    /// Deletes the directories that are not in use. The replaced engine is closed only when its
    /// last reader is dropped, and its open files stay readable until then. Its background work can
    /// create more files while the directory is being deleted, so the deletion is tried twice.
    pub(crate) fn remove_unused(&self) {
        let keep = *self.number.lock();
        let remove = || remove_others(&self.path, keep);
        if let Err(error) = remove().or_else(|_| remove()) {
            tracing::warn!(%error, path = %self.path.display(), "failed to delete a replaced state; it is deleted at the next start");
        }
    }
}

/// An engine that is being filled with a received snapshot.
pub(crate) struct StagedEngine {
    number: u64,
    pub(crate) engine: Arc<dyn Engine>,
}

/// Returns what the engine in the directory `state` tells about its history; none if it cannot be
/// read, or has applied nothing.
fn read_state_history(kind: Kind, state: &Path) -> Option<KnownHistory> {
    let Ok(Some(rows)) = offline::read(kind, state) else {
        return None;
    };
    let rows = Snapshot::of(rows).ok()?;
    let applied = AppliedState::read_from(&rows).ok()?.applied?;
    let history = AppliedState::read_history(&rows).ok()?;

    let report = HistoryReport {
        applied: Some(chain::decode(history, Some(applied))),
        origin: AppliedState::read_origin(&rows).ok(),
        origin_content: AppliedState::read_origin_content(&rows).ok().flatten(),
        ..HistoryReport::default()
    };
    Some(KnownHistory {
        state: report,
        is_auth_enabled: AppliedState::read_auth_enabled(&rows).unwrap_or(false),
        ..KnownHistory::default()
    })
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> StateError {
    let path = path.to_owned();
    |source| StateError::Directory { path, source }
}

fn write_current(path: &Path, number: u64) -> io::Result<()> {
    let name = path.join(CURRENT);
    let new = path.join("CURRENT.new");
    replace_file(&name, &new, number.to_string().as_bytes())
}

/// Returns the number in `CURRENT`, which must be one of `states` unless the member is new. Returns
/// none if the file is missing and there is at most the first state, which needs no such file.
fn read_current(path: &Path, states: &[u64]) -> Result<Option<u64>, StateError> {
    let content = match metastore_files::read_to_string(path.join(CURRENT)) {
        Ok(content) => content,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(path)(error)),
        Err(_) if matches!(states, [] | [1]) => return Ok(None),
        Err(_) => String::new(),
    };

    match content.trim().parse() {
        Ok(number) if states.contains(&number) || (number == 1 && states.is_empty()) => {
            Ok(Some(number))
        }
        _ => Err(StateError::Corrupt {
            path: path.to_owned(),
            content,
        }),
    }
}

/// Verifies that a state and the log together have all entries, so that they supersede any other
/// file. Changes nothing.
fn check_complete(kind: Kind, state: &Path, log: &Path) -> Result<(), StateError> {
    let rows = offline::read(kind, state)?.map(Snapshot::of).transpose();
    let applied = match rows.map_err(FatalError::from)? {
        Some(rows) => AppliedState::read_from(&rows)?.applied,
        None => None,
    };
    let next = applied.map_or(0, |last| last.index + 1);
    let summary = Wal::<LogEntry>::verify(log, next).map_err(StartError::from)?;
    Ok(continuity::check_start(&summary, log, applied)?)
}

/// Returns the numbers of all engines in a state directory.
fn list_states(path: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.parse::<u64>().ok());
        numbers.extend(number.filter(|number| name == *number.to_string()));
    }
    Ok(numbers)
}

fn remove_others(path: &Path, keep: u64) -> io::Result<()> {
    let mut others = list_states(path)?
        .into_iter()
        .filter(|number| *number != keep);
    others.try_for_each(|number| fs::remove_dir_all(path.join(number.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_engine::{Batch, Keyspace};
    use metastore_member_id::MemberId;

    fn open(directory: &tempfile::TempDir) -> (StateDirectory, Arc<dyn Engine>) {
        try_open(directory.path()).expect("open")
    }

    fn try_open(path: &Path) -> Result<(StateDirectory, Arc<dyn Engine>), StateError> {
        StateDirectory::open(path, &path.join("log"), Kind::Memory, Options::default())
    }

    #[test]
    fn keeps_other_states_unless_the_log_continues_the_current_one() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path();
        drop(open(&directory).0.stage().expect("stage"));
        crate::log::initial::create_initial_log(path.join("log"), Some(MemberId::new(7)))
            .expect("a purged log");
        for current in [Some("1"), Some("2"), Some("3"), None] {
            match current {
                Some(number) => fs::write(path.join(CURRENT), number).expect("written"),
                None => fs::remove_file(path.join(CURRENT)).expect("removed"),
            }
            assert!(try_open(path).is_err_and(|error| error.data_state() == DataState::Corrupt));
            assert_eq!(list_states(path).expect("listed").len(), 2, "{current:?}");
        }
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
