//! Restores a snapshot and the changes after it into an engine, for all commands that read backups.
//! This file has the flags that name the target, the selected files, and the report of the state
//! that was reached. The crate `change_archive` does the restore itself.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use metastore_backup::Hold;
use metastore_change_archive::{
    ArchiveReader, ArchivedChanges, ReachedTime, RecoveryTarget, Replayed, RestoreStage, Restored,
    Target, format_time, restore, unix_millis,
};
use metastore_engine::Engine;
use metastore_snapshot::{Integrity, RevisionBump, SnapshotFile};
use serde_json::{Value, json};

use super::print::size;
use super::progress::ProgressPrinter;
use super::{snapshot_file, values};

#[derive(Args)]
pub(super) struct TargetArgs {
    /// Restore the changes up to this revision.
    #[arg(long, value_name = "REVISION", conflicts_with = "until_time")]
    until_revision: Option<i64>,
    /// Restore the state at this time, such as 13:45, "2027-01-04 13:45" or 2027-01-04T12:45:06Z,
    /// or this long ago, such as 20m or 2d. A time without a zone is local.
    #[arg(long, value_name = "TIME", value_parser = values::time)]
    until_time: Option<i64>,
    /// The history to restore if the files have several, such as from before and after a machine
    /// returned from an image. `snapshot status` and the error of a restore print their numbers.
    #[arg(long, value_name = "NUMBER")]
    history: Option<usize>,
}

impl TargetArgs {
    pub(super) fn target(&self) -> Target {
        let point = match (self.until_revision, self.until_time) {
            (Some(revision), _) => RecoveryTarget::Revision(revision),
            (None, Some(time)) => RecoveryTarget::Time(time),
            (None, None) => RecoveryTarget::End,
        };
        Target {
            point,
            history: self.history,
        }
    }
}

/// The files that a command has selected for a restore, and the way in which they are restored.
pub(super) struct Recovery {
    pub(super) snapshot: PathBuf,
    /// Says whether the checksum of the snapshot is verified.
    pub(super) integrity: Integrity,
    /// The change archive, if changes are applied after the snapshot.
    pub(super) changes: Option<PathBuf>,
    pub(super) target: Target,
    /// Raises the revision of the restored state, if it is set.
    pub(super) bump: Option<RevisionBump>,
    /// As long as this hold exists, the retention of a member does not delete the files.
    pub(super) _hold: Option<Hold>,
}

impl Recovery {
    /// Opens the snapshot and the change archive, and warns of files in the archive that are
    /// ignored.
    pub(super) fn open(
        &self,
        progress: &ProgressPrinter,
    ) -> anyhow::Result<(SnapshotFile, Option<ArchiveReader>)> {
        let reading = progress.file_read_callback(&self.snapshot);
        let snapshot = snapshot_file::open(&self.snapshot, self.integrity, &reading)?;

        let archive = self
            .changes
            .as_deref()
            .map(ArchiveReader::open)
            .transpose()?;
        for path in archive.iter().flat_map(|archive| &archive.ignored) {
            progress.print(&format!(
                "ignoring {}: it is not named like a file of changes",
                path.display()
            ));
        }
        Ok((snapshot, archive))
    }

    /// Fills an empty engine from the opened files.
    pub(super) fn restore(
        &self,
        engine: &Arc<dyn Engine>,
        snapshot: &SnapshotFile,
        archive: Option<ArchiveReader>,
        progress: &ProgressPrinter,
    ) -> anyhow::Result<Restored> {
        let changes = archive.map(|archive| ArchivedChanges {
            archive,
            target: self.target,
        });
        let mut observe = |stage| progress.report(|| describe_stage(stage, snapshot.bytes()));
        let restored = restore(engine, snapshot, changes, self.bump, &mut observe);
        restored.map_err(|error| self.name_file(error))
    }

    /// Adds the name of the file that has caused the error, which is the snapshot or the change
    /// archive.
    fn name_file(&self, error: anyhow::Error) -> anyhow::Error {
        match (error.downcast::<metastore_snapshot::Error>(), &self.changes) {
            (Ok(error), _) => snapshot_file::add_name(error, &self.snapshot),
            (Err(error), Some(changes)) => error.context(changes.display().to_string()),
            (Err(error), None) => error,
        }
    }
}

/// Describes the progress for the user. `bytes` is the size of the snapshot.
fn describe_stage(stage: RestoreStage, bytes: u64) -> String {
    match stage {
        RestoreStage::Importing(imported) => {
            let done = size(imported.bytes);
            let total = size(bytes);
            format!("restored {} revisions, {done} of {total}", imported.records)
        }
        RestoreStage::Replaying(revision) => format!("restored changes up to {revision}"),
        RestoreStage::Compacting => "removing compacted revisions".to_owned(),
    }
}

/// Describes the revision and the time of the restored state, and what could not be verified.
/// `replayed` says how far the change archive was applied. It is `None` if only a snapshot was
/// restored, and then `revision` is described.
pub(super) fn describe_reached(
    replayed: Option<Replayed>,
    revision: i64,
    snapshot: &Path,
) -> String {
    let mut text = String::new();
    if let Some(replayed) = replayed {
        if replayed.has_legacy_files {
            text += "an earlier version has archived changes without checksums, so damage and short gaps may go unnoticed\n";
        }
        if let Some(history) = replayed.found_history {
            text += &format!(
                "warning: the archive has several histories; only history {history} has the target\n"
            );
        }
        if !replayed.is_history_compared {
            text += "the archive has no change or hash that shows whether it belongs to this snapshot\n";
        }
        text += &format!(
            "the snapshot has revision {}, and the applied changes go up to {}\n",
            replayed.snapshot, replayed.revision
        );
    }

    let revision = replayed.map_or(revision, |replayed| replayed.revision);
    let time = replayed.map_or(ReachedTime::Unknown, |replayed| replayed.time);
    let time = match time {
        ReachedTime::At(time) => format!("at {}", format_time(time)),
        ReachedTime::Before(time) => format!("at an unknown time before {}", format_time(time)),
        // A snapshot in etcd's format records no time, so only the time of its file can be given.
        ReachedTime::Unknown => match snapshot.metadata().and_then(|file| file.modified()) {
            Ok(time) => format!(
                "of the snapshot, whose file was last modified at {}",
                format_time(unix_millis(time))
            ),
            Err(_) => "of the snapshot".to_owned(),
        },
    };

    format!("{text}reached revision {revision}, the state {time}")
}

/// Returns the revision and the time that the changes have reached, for `--write-out json`. The
/// revision is the one before `--bump-revision` has raised it.
pub(super) fn report_reached(replayed: Replayed) -> Value {
    let time = match replayed.time {
        ReachedTime::At(time) => Some(format_time(time)),
        ReachedTime::Before(_) | ReachedTime::Unknown => None,
    };
    json!({ "revision": replayed.revision, "time": time })
}
