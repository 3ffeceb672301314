//! The files of a waiting member: the record with what it knows about its cluster, and the fence in
//! etcd's log, which ends the wait. This module also discards the import of a waiting member that
//! has returned to etcd.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, anyhow};
use metastore_engine::{replace_file, sync_parent};
use metastore_etcd_wal::last_segment;
use metastore_switch::WaitRecord;

use super::EtcdFiles;
use crate::directory::create_private_dir;
use crate::directory::import_layout::{Layout, SUBDIRECTORY};

/// The file in the directory `member` of the import that contains the [`WaitRecord`].
const WAITING_FILE: &str = "WAITING";
/// The name of the fence, which is a directory among the segments of etcd's log. etcd takes it for
/// the last segment, and fails to read it with an error that shows this name (`parseWALName` in
/// `server/storage/wal/util.go`).
pub(super) const FENCE: &str = "ffffffffffffffff-ffffffffffffffff.wal.switched-to-metastore.wal";

/// Stores the record in the directory `member` of an import.
pub(super) fn save_record(member: &Path, record: &WaitRecord) -> anyhow::Result<()> {
    let path = member.join(WAITING_FILE);
    let text = serde_json::to_vec(record)?;
    replace_file(&path, &path.with_extension("new"), &text)
        .with_context(|| format!("write {}", path.display()))
}

pub(super) fn has_record(layout: &Layout) -> bool {
    record_path(layout).exists()
}

pub(super) fn load_record(layout: &Layout) -> anyhow::Result<WaitRecord> {
    let path = record_path(layout);
    let read = || anyhow::Ok(serde_json::from_slice(&metastore_files::read(&path)?)?);
    let advice = "to import again, run `metastore import revert` on this member";
    read().map_err(|error| anyhow!("read {}: {error}; {advice}", path.display()))
}

/// Deletes the record, durably.
pub(super) fn delete_record(layout: &Layout) -> anyhow::Result<()> {
    let path = record_path(layout);
    if !path.exists() {
        return Ok(());
    }
    let deleted = fs::remove_file(&path).and_then(|()| sync_parent(&path));
    deleted.with_context(|| format!("delete {}", path.display()))
}

/// Deletes the import of a waiting member, which contains nothing that etcd's files lack. Its
/// separate log is deleted first. The import itself, which has the record, disappears last and with
/// one rename, so the next start completes an interrupted deletion.
pub(super) fn discard_import(layout: &Layout, files: &EtcdFiles) -> anyhow::Result<()> {
    let discarded = discarded_path(layout);
    let discard = || -> io::Result<()> {
        remove_directory(&files.wal.join(SUBDIRECTORY))?;
        remove_discarded(layout)?;
        fs::rename(&layout.inside, &discarded)?;
        sync_parent(&discarded)?;
        remove_discarded(layout)
    };
    discard().with_context(|| format!("delete {}", layout.inside.display()))
}

/// Deletes what an interrupted [`discard_import`] has left.
pub(super) fn remove_discarded(layout: &Layout) -> io::Result<()> {
    remove_directory(&discarded_path(layout))
}

impl EtcdFiles {
    pub(super) fn has_fence(&self) -> bool {
        self.wal.join(FENCE).exists()
    }

    /// Makes etcd refuse its log, durably. A directory without a log of etcd is not changed,
    /// because it may have the log of MetaStore.
    pub(super) fn create_fence(&self) -> anyhow::Result<()> {
        if self.has_fence() || last_segment(&self.wal)?.is_none() {
            return Ok(());
        }
        let fence = self.wal.join(FENCE);
        create_private_dir(&fence)?;
        sync_parent(&fence).with_context(|| format!("sync {}", self.wal.display()))
    }

    pub(super) fn remove_fence(&self) -> anyhow::Result<()> {
        let fence = self.wal.join(FENCE);
        remove_directory(&fence).with_context(|| format!("delete {}", fence.display()))
    }
}

fn discarded_path(layout: &Layout) -> PathBuf {
    layout.inside.with_extension("discarded")
}

fn record_path(layout: &Layout) -> PathBuf {
    layout.inside.join("member").join(WAITING_FILE)
}

fn remove_directory(path: &Path) -> io::Result<()> {
    if path.exists() {
        fs::remove_dir_all(path)?;
        sync_parent(path)?;
    }
    Ok(())
}
