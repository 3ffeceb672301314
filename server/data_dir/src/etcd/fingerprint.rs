//! Detects whether etcd has run since its data was imported, or whether its files were replaced.
//! The import saves a fingerprint of etcd's files, and each start compares the files with it.
//!
//! Each entry that etcd applies raises the index in its database, and each change of raft's state
//! is appended to its log. Tools such as `etcdutl defrag` change neither. But all restores with the
//! same flags have the same index and the same log, so restores are told apart by the modification
//! time of the log's file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context;
use metastore_engine::replace_file;
use metastore_etcd_wal::{LogEnd, Position, RaftLog, last_segment};
use serde::{Deserialize, Serialize};

use super::EtcdFiles;
use super::import::open_database;
use super::state::EtcdData;
use crate::directory::import_layout::FINGERPRINT_FILE;

/// The number of bytes after the end of the log that are compared. If etcd appends a record, it
/// begins there.
const LOG_BYTES: usize = 512;
/// The term of files that etcdutl has restored. It rises as soon as etcd has elected a leader.
const RESTORED_TERM: u64 = 1;

/// The state of etcd's files when they were imported.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EtcdFingerprint {
    /// The last segment of the log.
    segment: String,
    /// The end of the log in that segment.
    offset: u64,
    /// The CRC-32C of what follows the end of the log.
    checksum: u32,
    /// The last log entry that the database includes.
    term: u64,
    index: u64,
    /// If etcdutl has restored the files and etcd has never used them, the modification time of the
    /// log, in nanoseconds since the Unix epoch. The fingerprint's own file gets the same time. If
    /// that file has another time later, the directory was copied without its times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored: Option<u64>,
}

impl EtcdFingerprint {
    /// Takes the fingerprint of files whose log ends at `end`. `applied` is the last entry that the
    /// database includes.
    pub(super) fn of(files: &EtcdFiles, end: LogEnd, applied: Position) -> anyhow::Result<Self> {
        let LogEnd { segment, offset } = end;
        Ok(Self {
            checksum: log_checksum(&files.wal.join(&segment), offset)?,
            restored: restore_time(&files.wal.join(&segment), applied.term),
            segment,
            offset,
            term: applied.term,
            index: applied.index,
        })
    }

    /// Stores the fingerprint in the directory `member`.
    pub(super) fn save(&self, member: &Path) -> anyhow::Result<()> {
        let path = member.join(FINGERPRINT_FILE);
        let temporary = member.join("ETCD.new");
        let text = serde_json::to_string(self)?;
        let set_time = |()| match self.restored {
            Some(nanos) => {
                File::open(&path)?.set_modified(UNIX_EPOCH + Duration::from_nanos(nanos))
            }
            None => Ok(()),
        };

        replace_file(&path, &temporary, text.as_bytes())
            .and_then(set_time)
            .with_context(|| format!("write {}", path.display()))
    }

    /// Loads what [`EtcdFingerprint::save`] has stored in the directory `member`.
    pub(super) fn load(member: &Path) -> anyhow::Result<Self> {
        let path = member.join(FINGERPRINT_FILE);
        let text = metastore_files::read_to_string(&path);
        let text = text.with_context(|| format!("read {}", path.display()))?;
        serde_json::from_str(&text).with_context(|| format!("read {}", path.display()))
    }

    /// Compares etcd's files with those that were imported to `directory`.
    pub(super) fn compare(directory: &Path, files: &EtcdFiles) -> anyhow::Result<EtcdData> {
        let member = directory.join("member");
        let imported = Self::load(&member)?;

        // A second restore has the same log, but another modification time. That is only evidence
        // if the directory has not been copied without its times.
        let restored = restore_time(&files.wal.join(&imported.segment), imported.term);
        let is_replaced =
            imported.has_times(&member) && restored.is_some() && restored != imported.restored;
        let has_same_log = !is_replaced && imported.has_log_of(files)?;

        let cluster = match open_database(&files.database()) {
            Ok((_, cluster)) => cluster,
            Err(error) if has_same_log => return Err(error),
            // The log has changed, so etcd may be running. It can then reuse a page of the database
            // while that page is read here, so the error does not show damage.
            Err(_) => return Ok(EtcdData::Other),
        };

        let has_same_position =
            cluster.term == imported.term && cluster.consistent_index == imported.index;
        let data = if has_same_log && has_same_position {
            EtcdData::Unchanged
        } else if cluster.term == RESTORED_TERM {
            EtcdData::Restored
        } else if cluster.consistent_index > imported.index {
            EtcdData::Newer
        } else {
            EtcdData::Other
        };
        Ok(data)
    }

    /// Records the time of an unchanged, restored log again if `directory` was copied without its
    /// times.
    pub(super) fn update_time(directory: &Path, files: &EtcdFiles) -> anyhow::Result<()> {
        let member = directory.join("member");
        let mut imported = Self::load(&member)?;
        let restored = restore_time(&files.wal.join(&imported.segment), imported.term);
        if restored.is_none() || imported.has_times(&member) {
            return Ok(());
        }

        imported.restored = restored;
        imported.save(&member)
    }

    /// Returns whether the fingerprint has the time of a restore, and its file still has that time
    /// too. Then the directory has kept its modification times.
    fn has_times(&self, member: &Path) -> bool {
        self.restored.is_some() && modified(&member.join(FINGERPRINT_FILE)) == self.restored
    }

    /// Returns whether etcd's log ends where it did at the import. A missing log counts as
    /// unchanged. It has been deleted, or `--wal-dir` is another directory now, which is noticed
    /// when the log of MetaStore is opened.
    pub(super) fn has_log_of(&self, files: &EtcdFiles) -> anyhow::Result<bool> {
        let Some(segment) = last_segment(&files.wal)? else {
            return Ok(true);
        };
        Ok(segment == self.segment
            && log_checksum(&files.wal.join(&segment), self.offset)? == self.checksum)
    }
}

/// Returns whether etcdutl has written the files, and etcd has not begun an election since.
pub(super) fn is_restored(files: &EtcdFiles) -> bool {
    let Ok((_, cluster)) = open_database(&files.database()) else {
        return false;
    };
    if cluster.term != RESTORED_TERM {
        return false;
    }

    // etcd commits to its database only every 100 ms. If it has ended before its first commit as
    // the member of a working cluster, only the log shows the later term.
    let log = RaftLog::read(&files.wal, cluster.consistent_index);
    log.is_ok_and(|log| log.hard_state.term == RESTORED_TERM)
}

/// Returns when a segment was written, if `term` shows that etcd has not elected a leader since a
/// restore.
fn restore_time(segment: &Path, term: u64) -> Option<u64> {
    if term != RESTORED_TERM {
        return None;
    }
    modified(segment)
}

fn modified(path: &Path) -> Option<u64> {
    let time = path.metadata().ok()?.modified().ok()?;
    time.duration_since(UNIX_EPOCH)
        .ok()?
        .as_nanos()
        .try_into()
        .ok()
}

/// Returns the checksum of [`LOG_BYTES`] from `offset` on. Bytes after the end of the file count as
/// zeros, like preallocated space, because etcd truncates its log after a torn record.
fn log_checksum(path: &Path, offset: u64) -> anyhow::Result<u32> {
    let next = read_at(path, offset).with_context(|| format!("read {}", path.display()))?;
    Ok(crc32c::crc32c(&next))
}

fn read_at(path: &Path, offset: u64) -> io::Result<[u8; LOG_BYTES]> {
    let file = File::open(path)?;
    let mut bytes = [0; LOG_BYTES];
    let mut filled = 0;
    while filled < LOG_BYTES {
        match file.read_at(&mut bytes[filled..], offset + filled as u64)? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(bytes)
}
