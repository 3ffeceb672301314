//! The command `prepare`, which the Jobs of an in-place restore run. It restores a backup next to
//! the first member's data, and does not change that data. When the member's pod starts with the
//! new incarnation, its init container (`metastore-volume`) moves the current data aside and puts
//! the restored data in its place.
//!
//! Without a volume the command only tests the backup, and the result is discarded.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::backup::BackupArgs;
use crate::restore;

/// Prefix of the directory with the restored data. The incarnation follows it.
/// `operator/volume/src/incarnation.rs` looks for the same name.
const RESTORED_DIR_PREFIX: &str = "data.restored-";
/// File that exists as soon as a data directory is complete.
const IDENTITY: &str = "member/IDENTITY";

/// Restore a backup next to the data of a cluster's first member.
#[derive(clap::Args)]
pub(crate) struct PrepareArgs {
    /// The member's volume.
    #[arg(long)]
    volume: Option<PathBuf>,
    /// Incarnation of the restored data.
    #[arg(long)]
    incarnation: i64,
    #[command(flatten)]
    backup: BackupArgs,
}

/// Restores the backup. Returns the volume's ID, if there is a volume.
pub(crate) async fn prepare_restore(args: &PrepareArgs, scratch: &Path) -> anyhow::Result<String> {
    let directory = args.volume.as_deref().unwrap_or(scratch);
    if let Some(data) = pending_directory(directory, args.incarnation)? {
        args.backup.restore(&data, scratch).await?;
    }
    match &args.volume {
        Some(volume) => restore::volume_id(volume),
        None => Ok("the backup can be restored".into()),
    }
}

/// Returns the directory into which the data of this incarnation has to be written, after deleting
/// the results of other restores to make room. Returns `None` if the data is complete already.
pub(crate) fn pending_directory(
    volume: &Path,
    incarnation: i64,
) -> anyhow::Result<Option<PathBuf>> {
    let name = format!("{RESTORED_DIR_PREFIX}{incarnation}");
    let data = volume.join(&name);
    if data.join(IDENTITY).try_exists()? {
        return Ok(None);
    }
    remove_abandoned(volume, &name).context("deleting the result of an earlier restore")?;
    Ok(Some(data))
}

/// Deletes the restored data of all other incarnations than `current`. Such data is left by
/// restores that were abandoned before a pod switched to it.
fn remove_abandoned(directory: &Path, current: &str) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(RESTORED_DIR_PREFIX) && name != current {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_earlier_restores_are_deleted() {
        let volume = tempfile::tempdir().unwrap();
        let directories = [
            "data",
            "data.before-7",
            "data.restored-7",
            "data.restored-8",
        ];
        for directory in directories {
            fs::create_dir_all(volume.path().join(directory).join("member")).unwrap();
        }
        remove_abandoned(volume.path(), "data.restored-8").unwrap();
        let remaining = directories.map(|directory| volume.path().join(directory).exists());
        assert_eq!(remaining, [true, true, false, true]);
    }
}
