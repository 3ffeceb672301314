//! The marker file `METASTORE`, which identifies a member's data directory. It records the format,
//! the engine, and which log belongs to the member. It is the first file that is written there, and
//! each start checks it. It is unrelated to the marker of a member that has exited for good.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use metastore_engine::{Kind, replace_file};
use metastore_raft::StateDirectory;
use serde::{Deserialize, Serialize};

use super::log_path::{self, DEFAULT_LOG_DIR};
use super::{Error, LOCK, WRITE_TEST_FILE, failure, names};
use crate::{checked_json, identity};

/// The format that this build writes.
pub(super) const FORMAT: u32 = 1;
pub(super) const MARKER: &str = "METASTORE";
pub(super) const MARKER_TEMPORARY: &str = "METASTORE.tmp";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marker {
    format: u32,
    pub(super) engine: String,
    /// The path of the log when it was last opened, as
    /// [`relative_log_path`](super::log_path::relative_log_path) returns it. Earlier versions did
    /// not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log: Option<String>,
    /// The ID of that log, which is a random number, in hexadecimal. Earlier versions did not
    /// record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_id: Option<String>,
    /// If the log is not a plain directory in `member`, the directory `member` that has last used
    /// it. Earlier versions did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    log_user: Option<LogUser>,
    /// Whether the file is corrupt or missing, so that the other fields are only guessed.
    #[serde(skip)]
    pub(super) is_guessed: bool,
}

/// Identifies one directory `member`. It tells that directory from its copies, whose marker files
/// name the same log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct LogUser {
    path: String,
    device: u64,
    inode: u64,
    /// When the inode was created, if the file system records that. It is needed because the number
    /// of an inode can be used again.
    created_nanos: Option<u64>,
}

impl LogUser {
    fn of(member: &Path) -> Option<Self> {
        let metadata = member.metadata().ok()?;
        let created = metadata
            .created()
            .ok()
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Some(Self {
            path: member.canonicalize().ok()?.to_str()?.to_owned(),
            device: metadata.dev(),
            inode: metadata.ino(),
            created_nanos: created.and_then(|time| u64::try_from(time.as_nanos()).ok()),
        })
    }

    /// Returns whether `member` is this directory, in its place or renamed. The inode alone does
    /// not show that, because an image of a volume has the same inodes on another device. So the
    /// device must be the same, too, or else the path, because a reboot can give a device another
    /// number.
    fn is(&self, member: &Path) -> bool {
        let Some(actual) = Self::of(member) else {
            return false;
        };
        let is_same_inode =
            actual.inode == self.inode && actual.created_nanos == self.created_nanos;
        is_same_inode && (actual.path == self.path || actual.device == self.device)
    }
}

impl Marker {
    fn new(engine: Kind) -> Self {
        Self {
            format: FORMAT,
            engine: engine.name().to_owned(),
            log: None,
            log_id: None,
            log_user: None,
            is_guessed: false,
        }
    }

    /// Marks the directory of a new member, whose log has not been opened yet.
    pub(super) fn create(member: &Path, engine: Kind) -> Result<Self, Error> {
        let marker = Self::new(engine);
        write_marker(member, &marker)?;
        Ok(marker)
    }

    /// Reads the marker file as [`read_marker`] does. If it is corrupt, the engine is inferred from
    /// the files of the state.
    pub(super) fn read_or_guess(member: &Path) -> Result<Option<Self>, Error> {
        match read_marker(member) {
            Err(Error::CorruptMarker { .. }) => {
                let states = StateDirectory::candidates(&member.join("state"));
                let is_rocksdb = states.iter().any(|state| state.join("rocksdb").exists());
                let engine = if is_rocksdb {
                    Kind::RocksDb
                } else {
                    Kind::Memory
                };
                Ok(Some(Self {
                    is_guessed: true,
                    ..Self::new(engine)
                }))
            }
            marker => marker,
        }
    }

    /// Returns whether the member has started before, or was restored.
    pub(super) fn has_had_log(&self) -> bool {
        self.log.is_some() || self.log_id.is_some()
    }

    /// Returns the recorded directory of the log.
    pub(super) fn log(&self, member: &Path) -> Option<PathBuf> {
        self.log.as_ref().map(|log| member.join(log))
    }

    /// Returns whether the recorded path is the default one, without links or mounts.
    pub(super) fn has_log_inside(&self) -> bool {
        self.log.as_deref() == Some(DEFAULT_LOG_DIR)
    }

    /// Returns the directory of which `member` is known to be a copy. That is only known if the
    /// original has its log outside itself.
    pub(super) fn find_original(&self, member: &Path) -> Option<PathBuf> {
        let user = self.log_user.as_ref()?;
        if user.is(member) {
            return None;
        }
        Some(PathBuf::from(&user.path))
    }

    /// Returns whether a directory contains a log that is known to be another one than this
    /// member's.
    pub(super) fn is_other_log(&self, log: &Path) -> bool {
        match (&self.log_id, read_log_id(log)) {
            (Some(recorded), Some(found)) => *recorded != found,
            _ => false,
        }
    }

    /// Records which log belongs to the member, but not its path.
    pub(super) fn update_log_id(&self, member: &Path, log: &Path) -> Result<(), Error> {
        let updated = Self {
            log_id: read_log_id(log),
            ..self.clone()
        };
        write_marker(member, &updated)
    }

    /// Records the path and the id of the log, which has been opened.
    pub(super) fn update_log_path(&self, member: &Path, log: &Path) -> Result<(), Error> {
        let path = log_path::relative_log_path(log, member).map_err(failure("stat", log))?;
        let log_user = if path == Path::new(DEFAULT_LOG_DIR) {
            None
        } else {
            LogUser::of(member)
        };
        let updated = Self {
            log_user,
            // A path that is not valid UTF-8 cannot be recorded.
            log: path.to_str().map(str::to_owned),
            log_id: read_log_id(log),
            ..self.clone()
        };

        if updated == *self {
            return Ok(());
        }

        match write_marker(member, &updated) {
            // The log has moved out of `member`. If the marker file still named the old path, a
            // later start without `--wal-dir` would report the log as lost.
            Err(error) if self.has_log_inside() && !updated.has_log_inside() => Err(error),
            // In all other cases a member must start even if the disk is full.
            Err(error) => {
                tracing::warn!(%error, "failed to record the path of the log in the data directory");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }
}

fn read_log_id(log: &Path) -> Option<String> {
    metastore_wal::log_id(log).map(|id| format!("{id:x}"))
}

/// Returns the marker file of `member`, or none if the directory is empty. Fails if the directory
/// has another engine, or files of another program.
pub(super) fn read_matching(member: &Path, engine: Kind) -> Result<Option<Marker>, Error> {
    let Some(marker) = read_marker(member)? else {
        // Apart from these files, the marker file is the first that a member writes.
        let mut unexpected = names(member)?;
        unexpected
            .retain(|name| ![LOCK, MARKER_TEMPORARY, WRITE_TEST_FILE].contains(&name.as_str()));
        if unexpected.is_empty() {
            return Ok(None);
        }
        return Err(Error::UnexpectedFiles {
            path: member.to_owned(),
            names: unexpected,
        });
    };

    if marker.engine != engine.name() {
        return Err(Error::EngineMismatch {
            path: member.to_owned(),
            recorded: marker.engine,
            requested: engine.name(),
        });
    }
    Ok(Some(marker))
}

/// Reads the marker file, if there is one. Fails if it is corrupt, or names a later format.
pub(super) fn read_marker(member: &Path) -> Result<Option<Marker>, Error> {
    let path = member.join(MARKER);
    let marker: Marker = match checked_json::read(&path) {
        Ok(Some(marker)) => marker,
        Ok(None) if has_later_files(member) => {
            let reason = "the file is missing".to_owned();
            return Err(Error::CorruptMarker { path, reason });
        }
        Ok(None) => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            let reason = error.to_string();
            return Err(Error::CorruptMarker { path, reason });
        }
        Err(error) => return Err(failure("open", &path)(error)),
    };

    if marker.format > FORMAT {
        return Err(Error::NewerFormat {
            path: member.to_owned(),
            format: marker.format,
        });
    }
    Ok(Some(marker))
}

/// Returns whether a member has files that are written after its marker file.
pub(super) fn has_later_files(member: &Path) -> bool {
    member.join(identity::FILE).exists()
        || !StateDirectory::candidates(&member.join("state")).is_empty()
}

/// Writes the marker file atomically and durably.
fn write_marker(member: &Path, marker: &Marker) -> Result<(), Error> {
    let text = checked_json::encode(marker).map_err(failure("write", member))?;
    let temporary = member.join(MARKER_TEMPORARY);
    replace_file(&member.join(MARKER), &temporary, text.as_bytes())
        .map_err(failure("write", &temporary))
}
