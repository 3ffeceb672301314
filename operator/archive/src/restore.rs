//! The command `restore`, which the Job of a cluster with `bootstrap.restore` runs. It restores a
//! backup into the volume from which the new cluster is bootstrapped.
//!
//! This can be interrupted and repeated at any point: a volume is filled only once, and data of
//! another cluster is not changed.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::backup::BackupArgs;

/// The member's data directory on its volume.
pub(crate) const DATA_DIR: &str = "data";
/// File that exists as soon as the data directory is complete.
const IDENTITY_FILE: &str = "data/member/IDENTITY";
/// File with the volume's own ID, which `metastore-volume` has written.
const VOLUME_ID_FILE: &str = "VOLUME";
/// A file that says for which cluster the volume is being filled, and from which source. It
/// contains the argument `--cluster`. This crate calls it the marker; it is unrelated to the marker
/// files of the server.
const RESTORED_MARKER: &str = "RESTORED";

/// Restore a backup into the volume of a new cluster's first member.
#[derive(clap::Args)]
pub(crate) struct RestoreArgs {
    /// The volume.
    #[arg(long)]
    volume: PathBuf,
    /// UID of the new cluster, optionally followed by a slash and an ID of the source.
    #[arg(long)]
    cluster: String,
    #[command(flatten)]
    backup: BackupArgs,
}

/// Restores the backup. Returns the volume's ID.
pub(crate) async fn restore_into_volume(
    args: &RestoreArgs,
    scratch: &Path,
) -> anyhow::Result<String> {
    let volume = &args.volume;
    let id = volume_id(volume)?;
    if is_restored(volume, &args.cluster)? {
        return Ok(id);
    }
    write_marker(volume, &args.cluster).context("writing the volume's marker")?;
    args.backup.restore(&volume.join(DATA_DIR), scratch).await?;
    Ok(id)
}

/// Returns the random ID that the init container (`metastore-volume`) has given the volume. The
/// operator records it, in order to know which volume has the data.
pub(crate) fn volume_id(volume: &Path) -> anyhow::Result<String> {
    let id = fs::read_to_string(volume.join(VOLUME_ID_FILE)).context("the volume's id")?;
    Ok(id.trim().to_owned())
}

/// Returns whether the volume already contains the initial data of the cluster. `cluster` is
/// `<UID of the cluster>/<ID of the source>`, or only the UID. It is an error if the volume has
/// complete data of another cluster, or from another source.
pub(crate) fn is_restored(volume: &Path, cluster: &str) -> anyhow::Result<bool> {
    if !volume.join(IDENTITY_FILE).try_exists()? {
        return Ok(false);
    }

    let marker = match fs::read_to_string(volume.join(RESTORED_MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        marker => marker?,
    };

    // The first check rejects data of this cluster from another source, and the second one data of
    // another cluster. A marker with only the UID is accepted, because earlier operators name no
    // source.
    let uid = cluster.split('/').next().unwrap_or_default();
    ensure!(
        marker == cluster || !marker.starts_with(&format!("{uid}/")),
        "the volume contains the complete data of the source that `bootstrap` named before. To continue with it, name that source \
         again. If it is not needed, delete the volume's claim and this Job"
    );
    ensure!(
        marker == cluster || marker == uid,
        "the volume contains data of another cluster, perhaps a deleted one with the same name. To continue with it, delete the new \
         cluster, and create it without `bootstrap`. If it is not needed, delete the volume's claim"
    );
    Ok(true)
}

/// Writes the marker, and makes it durable. The caller does that before it writes any data.
pub(crate) fn write_marker(volume: &Path, cluster: &str) -> io::Result<()> {
    let mut file = File::create(volume.join(RESTORED_MARKER))?;
    file.write_all(cluster.as_bytes())?;
    file.sync_all()?;
    File::open(volume)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_are_restored_once_and_never_over_another_cluster() {
        let volume = tempfile::tempdir().unwrap();
        let volume = volume.path();
        assert!(!is_restored(volume, "new").unwrap());
        // Interrupted before the data was complete.
        write_marker(volume, "new").unwrap();
        assert!(!is_restored(volume, "new").unwrap());
        fs::create_dir_all(volume.join("data/member")).unwrap();
        fs::write(volume.join(IDENTITY_FILE), "{}").unwrap();
        assert!(is_restored(volume, "new").unwrap());
        assert!(is_restored(volume, "other").is_err());
        assert!(is_restored(volume, "new/monday").unwrap());
        write_marker(volume, "new/monday").unwrap();
        assert!(is_restored(volume, "new/monday").unwrap());
        let error = is_restored(volume, "new/friday").unwrap_err().to_string();
        assert!(error.contains("named before"), "{error}");
        fs::remove_file(volume.join(RESTORED_MARKER)).unwrap();
        assert!(is_restored(volume, "new").is_err());
    }
}
