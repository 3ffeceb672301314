//! Keeps a member that has lost its data from founding a new, empty cluster although its backups
//! show that it has had data. The module `member` calls [`detect`] at each start, after it has
//! opened the data directory.
//!
//! If a cluster has several founders, an emptied member learns from the others that it has run
//! before. A member that founds its cluster alone can learn that only from its backups.

use std::path::{Path, PathBuf};
use std::time::Duration;

use metastore_backup::catalog::{Summary, summarize};
use metastore_data_dir::{self as data_dir, DataDirectory};
use metastore_files::shell_word;

use crate::config::{ClusterState, Config, parse_members};

/// Reading the backups has a timeout, because their directory may be on a file system that hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
#[error(
    "this member has lost its data, and does not serve an empty store: {data_dir} has none, but {backups} has its backups up \
     to revision {revision}. If its volume is not mounted, mount it. If its cluster has other members, replace this one. \
     Otherwise run `metastore snapshot restore {} --data-dir {}` with its flags --name, --initial-*, \
     --wal-dir and --storage-engine. To begin with an empty store, move the backups away",
    shell_word(.backups),
    shell_word(.data_dir)
)]
pub(super) struct LostData {
    data_dir: PathBuf,
    backups: PathBuf,
    revision: i64,
}

/// Returns the error with which the member must stop if it is the only founder and has no data,
/// although `--backup-dir` has backups. Returns none if the member may start.
pub(super) async fn detect(
    config: &Config,
    data: &DataDirectory,
) -> Result<Option<LostData>, data_dir::Error> {
    let Some(backups) = &config.backups else {
        return Ok(None);
    };
    if !is_sole_founder(config) || !data.is_empty(config.data.location.engine)? {
        return Ok(None);
    }
    let Some(summary) = read_backups(&backups.directory).await else {
        return Ok(None);
    };

    Ok(Some(LostData {
        data_dir: config.data.location.directory.clone(),
        backups: backups.directory.clone(),
        revision: summary.highest_revision,
    }))
}

/// Closes the empty data directory, and removes the folder `member` that opening it has created.
/// The restore that [`LostData`] recommends needs a directory without that folder.
pub(super) fn prepare_restore(config: &Config, data: DataDirectory) {
    let data_dir = &config.data.location.directory;
    drop(data);

    if let Err(error) = DataDirectory::remove_if_unused(data_dir) {
        tracing::warn!(%error, "failed to empty the data directory; move its folder `member` away before a restore");
    }
    // This deletes no data, because it fails if the folder has files.
    let _ = std::fs::remove_dir(data_dir.join("member"));
}

fn is_sole_founder(config: &Config) -> bool {
    if config.cluster.state != ClusterState::New {
        return false;
    }
    let members = parse_members(&config.cluster.initial);
    members.is_ok_and(|members| members.len() == 1)
}

/// Returns a summary of the backups. Returns none if the directory has no backup or cannot be read,
/// because neither case proves that data was lost.
async fn read_backups(directory: &Path) -> Option<Summary> {
    let path = directory.to_owned();
    let reading = tokio::task::spawn_blocking(move || summarize(&path));
    let error = match tokio::time::timeout(READ_TIMEOUT, reading).await {
        Ok(Ok(Ok(summary))) => return summary,
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the directory does not respond".to_owned(),
    };

    tracing::warn!(
        error,
        path = %directory.display(),
        "failed to read the backups, so it is unknown whether this member has had data; it begins with an empty store"
    );
    None
}
