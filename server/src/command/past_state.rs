//! The arguments that name a past state of a cluster, and the steps that restore it into a private
//! copy. `history`, `undelete` and `snapshot serve` share them. These commands only read the past
//! state, and create no data directory for a cluster.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};
use clap::Args;
use metastore_backup::Hold;
use metastore_backup::catalog::is_backup_directory;
use metastore_change_archive::{ArchiveReader, RecoveryTarget, Restored, rewind};
use metastore_engine::{Engine, Kind};
use metastore_files::shell_word;
use metastore_snapshot::{Integrity, SnapshotFile};

use super::backups;
use super::private_copy::{CopyArgs, PrivateCopy};
use super::progress::ProgressPrinter;
use super::recovery::{Recovery, TargetArgs, describe_reached};

/// The engine of a private copy. It is RocksDB if the binary has it, because the memory of the
/// command must not grow with the data.
pub(super) const ENGINE: Kind = if cfg!(feature = "rocksdb") {
    Kind::RocksDb
} else {
    Kind::Memory
};

#[derive(Args)]
pub(super) struct PastArgs {
    /// A directory of backups, or a snapshot file, which has all revisions since its compaction.
    #[arg(value_name = "BACKUPS")]
    pub(super) path: PathBuf,
    /// The changes after a snapshot file: the directory of `metastore archive-changes`, or its
    /// files concatenated in the order of their names.
    #[arg(long, value_name = "PATH")]
    pub(super) changes: Option<PathBuf>,
    #[command(flatten)]
    pub(super) target: TargetArgs,
    #[command(flatten)]
    pub(super) copy: CopyArgs,
}

impl PastArgs {
    /// Returns whether the path is a directory of backups rather than a snapshot file. Fails for
    /// any other directory, and if `--changes` is given with a directory.
    pub(super) fn is_directory(&self) -> anyhow::Result<bool> {
        let is_directory = is_backup_directory(&self.path);
        ensure!(
            is_directory || !self.path.is_dir(),
            "{} is a directory without backups: name a snapshot file, or the --backup-dir of a member",
            self.path.display()
        );
        ensure!(
            !is_directory || self.changes.is_none(),
            "--changes needs the name of a snapshot file, not of its directory"
        );
        Ok(is_directory)
    }

    /// Selects the files that restore the target. Their restore does not raise the revision.
    pub(super) fn select(&self, progress: &ProgressPrinter) -> anyhow::Result<Recovery> {
        let target = self.target.target();
        if self.is_directory()? {
            // The arguments are a `--bump-revision` of 0, and no `--seen-revision`.
            return backups::select(&self.path, target, Some(0), 0, progress);
        }

        let needs_changes =
            target.history.is_some() || matches!(target.point, RecoveryTarget::Time(_));
        ensure!(
            self.changes.is_some() || !needs_changes,
            "{} is not a directory of backups, so --history and --until-time need --changes; a \
             snapshot alone has no times, and takes --until-revision",
            self.path.display()
        );

        // In a directory of backups, the change archive of a snapshot is beside it under this name.
        let archive = self.path.with_extension("changes");
        if self.changes.is_none() && archive.is_dir() {
            progress.print(&format!(
                "warning: the changes after this snapshot are not read: for them, add --changes {}",
                shell_word(&archive)
            ));
        }

        Ok(Recovery {
            snapshot: self.path.clone(),
            integrity: Integrity::Required,
            changes: self.changes.clone(),
            target,
            bump: None,
            // The hold is optional. If the file cannot be opened, the restore reports that.
            _hold: Hold::acquire(&self.path).ok(),
        })
    }
}

/// Opens the snapshot and the change archive, and fails unless the disk has space for their copy.
pub(super) fn open_files(
    recovery: &Recovery,
    copy: &PrivateCopy,
    progress: &ProgressPrinter,
) -> anyhow::Result<(SnapshotFile, Option<ArchiveReader>)> {
    let (snapshot, archive) = recovery.open(progress)?;
    let archive_bytes = archive.as_ref().map_or(0, |archive| archive.bytes);
    copy.check_space_for(snapshot.bytes() + archive_bytes)?;
    Ok((snapshot, archive))
}

/// Completes a restore. If only a snapshot was restored, so that `restored.replayed` is `None`, and
/// the target is another revision, this takes the engine back to that revision. Then it prints
/// which state the engine has, and returns the revision of that state.
pub(super) fn reach_target(
    recovery: &Recovery,
    engine: &Arc<dyn Engine>,
    restored: Restored,
    progress: &ProgressPrinter,
) -> anyhow::Result<i64> {
    let newest = restored.revision;
    match (recovery.target.point, restored.replayed) {
        (RecoveryTarget::Revision(revision), None) if revision != newest => {
            let rewound = rewind(engine, newest, revision);
            rewound.with_context(|| recovery.snapshot.display().to_string())?;
            progress.print(&format!(
                "reached revision {revision} of the snapshot, which ends at revision {newest}"
            ));
            Ok(revision)
        }
        (_, replayed) => {
            progress.print(&describe_reached(replayed, newest, &recovery.snapshot));
            Ok(newest)
        }
    }
}
