//! The command `detach`, which the Job of the task `detachCopy` runs. It gives the data on a copied
//! volume a new identity, by saving a snapshot of it and restoring that. The result is written next
//! to the current data, as [`crate::prepare`] does for a backup. This needs no running member, so
//! nothing connects to the cluster from which the volume was copied.

use std::path::{Path, PathBuf};

use crate::metastore;
use crate::prepare::pending_directory;
use crate::restore::{DATA_DIR, volume_id};

/// Give the data of a stopped member a new identity, next to its current data.
#[derive(clap::Args)]
pub(crate) struct DetachArgs {
    /// The member's volume.
    #[arg(long)]
    volume: PathBuf,
    /// Incarnation of the new data.
    #[arg(long)]
    incarnation: i64,
    /// Flags of `metastore snapshot restore`.
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Creates the new data, unless an earlier attempt has completed it. Returns the volume's ID.
pub(crate) async fn detach(args: &DetachArgs, scratch: &Path) -> anyhow::Result<String> {
    // `pending_directory` returns the directory for the new data, or `None` if that data is
    // complete.
    if let Some(data) = pending_directory(&args.volume, args.incarnation)? {
        let snapshot = scratch.join("copy.db");
        metastore::save(&args.volume.join(DATA_DIR), &snapshot).await?;
        metastore::restore(&snapshot, &data, &args.flags).await?;
    }
    volume_id(&args.volume)
}
