//! Downloads a backup, checks it, and restores it into a data directory. The commands `restore` and
//! `prepare` share this code and its arguments.

use std::path::Path;

use anyhow::ensure;

use crate::changes::ChangeArchive;
use crate::find::found_backup;
use crate::location::LocationArgs;
use crate::metastore;

/// The backup, and how to restore it.
#[derive(clap::Args)]
pub(crate) struct BackupArgs {
    /// SHA-256 of the file in hexadecimal, if known.
    #[arg(long)]
    sha256: Option<String>,
    /// Also restore the archived changes; the flags contain the recovery target.
    #[arg(long)]
    changes: bool,
    /// Restore the backup that `find` has found in the directory `--place`.
    #[arg(long)]
    found: bool,
    #[command(flatten)]
    location: LocationArgs,
    /// Flags of `metastore snapshot restore`.
    #[arg(last = true)]
    flags: Vec<String>,
}

impl BackupArgs {
    /// Creates a data directory from the backup.
    pub(crate) async fn restore(&self, data: &Path, scratch: &Path) -> anyhow::Result<()> {
        let copy = scratch.join("copy.db");
        let location = if self.found {
            found_backup(&self.location, scratch)?
        } else {
            self.location.clone()
        };
        let sha256 = location.open()?.read(&copy).await?;
        ensure!(
            self.sha256
                .as_ref()
                .is_none_or(|expected| *expected == sha256),
            "the backup has changed since it was written: its SHA-256 is {sha256}"
        );

        let mut flags = self.flags.clone();
        if self.changes {
            let changes = scratch.join("copy.changes");
            ChangeArchive::for_backup(&location)?
                .download_all(&changes)
                .await?;
            flags.push(format!("--changes={}", changes.display()));
        }
        metastore::restore(&copy, data, &flags).await
    }
}
