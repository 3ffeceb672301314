//! Verifies the backups in a directory, and selects one for a restore. Changes nothing.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use metastore_change_archive::{
    ArchiveDirectory, ArchiveReader, Coverage, RecoveryTarget, format_time, read_coverage,
};
use metastore_data_dir::BACKUPS_MARKER;
use metastore_snapshot::{Integrity, SnapshotFile, read_revision};

pub use crate::layout::Backup;
use crate::layout::{self, Name};

/// Maximum number of windows in an error.
const MAX_NAMED_WINDOWS: usize = 10;

/// Called regularly with the backup that is being read. It can cancel the operation.
pub type ProgressCallback<'p> = &'p dyn Fn(&Backup) -> ControlFlow<()>;

/// What the files of a backup can restore.
pub struct Verified {
    pub backup: Backup,
    /// The revision of the snapshot, unless it is unreadable.
    snapshot: Option<i64>,
    pub coverage: Coverage,
}

impl Verified {
    fn can_restore(&self, target: RecoveryTarget) -> bool {
        let mut windows = self.coverage.windows.iter();
        match target {
            RecoveryTarget::End => self.coverage.damage.is_none(),
            RecoveryTarget::Revision(revision) => self
                .snapshot
                .is_some_and(|first| (first..=self.coverage.revision).contains(&revision)),
            RecoveryTarget::Time(time) => {
                windows.any(|window| (window.from_ms..=window.until_ms).contains(&time))
            }
        }
    }

    pub fn describe_damage(&self) -> Option<String> {
        let (name, damage) = (&self.backup.name, self.coverage.damage.as_ref()?);
        Some(format!("the backup {name} is damaged: {damage:#}"))
    }
}

/// Returns whether a path is a directory with backups, or one that a member has prepared for them.
pub fn is_backup_directory(path: &Path) -> bool {
    path.join(BACKUPS_MARKER).exists() || layout::list(path).is_ok_and(|list| !list.is_empty())
}

/// What the names in a directory of backups show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The name of the backup that has the highest revision.
    pub backup: String,
    pub highest_revision: i64,
}

/// Opens no file. Returns none if the directory is missing, or has no complete backup.
pub fn summarize(directory: &Path) -> io::Result<Option<Summary>> {
    let backups = match layout::list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };

    let complete = backups.into_iter().filter(Backup::is_complete);
    let summaries = complete.map(|backup| Summary {
        highest_revision: last_revision(&backup),
        backup: backup.name,
    });
    Ok(summaries.max_by_key(|summary| summary.highest_revision))
}

/// The backups of a directory, the oldest first. There is at least one.
pub struct Catalog(Vec<Backup>);

impl Catalog {
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let backups = layout::list(directory).with_context(|| directory.display().to_string())?;
        ensure!(
            !backups.is_empty(),
            "{} has no complete backup, which is a file <name>.db beside a directory <name>.changes",
            directory.display()
        );
        Ok(Self(backups))
    }

    /// Reads all files.
    pub fn verify(&self, progress: ProgressCallback<'_>) -> anyhow::Result<Vec<Verified>> {
        let backups = self.0.iter();
        backups.map(|backup| verify(backup, progress)).collect()
    }

    /// Returns the highest revision in any backup. Clients may have seen it.
    pub fn highest_revision(&self) -> i64 {
        self.0.iter().map(last_revision).max().unwrap_or_default()
    }

    /// Returns the last earlier backup after which the member got a new log and went back to a lower revision. The same revision
    /// can have other data in that backup.
    pub fn find_other_history(&self, selected: &Verified) -> Option<&Backup> {
        let log_id = |backup: &Backup| Name::of_file(&backup.name).map(|name| name.log_id);
        let first_revision = selected.snapshot?;
        self.0.iter().rfind(|backup| {
            backup.name < selected.backup.name
                && log_id(backup) != log_id(&selected.backup)
                && last_revision(backup) > first_revision
        })
    }

    /// Returns the newest backup that can restore the target.
    pub fn select(
        &self,
        target: RecoveryTarget,
        progress: ProgressCallback<'_>,
    ) -> anyhow::Result<Verified> {
        let is_end = target == RecoveryTarget::End;
        let is_highest = self.0.last().map(last_revision) == Some(self.highest_revision());
        let mut rejected = Vec::new();
        for backup in self.0.iter().rev() {
            let verified = verify(backup, progress)?;
            if verified.can_restore(target) && (!is_end || is_highest && rejected.is_empty()) {
                return Ok(verified);
            }
            rejected.push(verified);
        }
        let cause = match target {
            RecoveryTarget::End if is_highest => "the newest state cannot be restored: name a time with --until-time".to_owned(),
            RecoveryTarget::End => "an older backup has a higher revision than the newest, so the member has started with other or no data: name a time with --until-time".to_owned(),
            RecoveryTarget::Revision(revision) => format!("no backup has revision {revision}"),
            RecoveryTarget::Time(time) => format!("no backup has the state at {}: name another time, or use the directory of another member; a running member records idle time once a minute", format_time(time)),
        };
        bail!("{cause}{}", describe_choices(&rejected))
    }
}

fn last_revision(backup: &Backup) -> i64 {
    let archive = ArchiveDirectory::at(&backup.changes);
    archive.last_revision().unwrap_or_default()
}

/// Lists the damage, and the newest times that can be restored. The backups are the newest first.
fn describe_choices(backups: &[Verified]) -> String {
    let windows = backups.iter().map(|one| &one.coverage.windows);
    let windows = windows.flat_map(|windows| windows.iter().rev());
    let choices = windows.take(MAX_NAMED_WINDOWS).map(|window| {
        let [from, until] = [window.from_ms, window.until_ms].map(format_time);
        let revision = window.revision;
        format!("can be restored: from {from} until {until}, up to revision {revision}")
    });
    let lines = backups.iter().filter_map(Verified::describe_damage);
    lines
        .chain(choices)
        .map(|line| format!("\n{line}"))
        .collect()
}

/// Fails only if `progress` cancels it.
pub(crate) fn verify(backup: &Backup, progress: ProgressCallback<'_>) -> anyhow::Result<Verified> {
    let mut snapshot = None;
    let mut read = || {
        ensure!(
            backup.is_complete(),
            "its snapshot or its directory of changes is missing"
        );
        let file = SnapshotFile::open(&backup.snapshot, Integrity::Required, &|_| progress(backup));
        let revision = file.and_then(|file| read_revision(&file));
        let revision =
            revision.map_err(|error| anyhow!("{}: {error}", backup.snapshot.display()))?;
        let pieces = ArchiveReader::open(&backup.changes)?;
        snapshot = Some(revision);
        let pieces = pieces.take_while(|_| progress(backup).is_continue());
        anyhow::Ok(read_coverage(revision, pieces))
    };
    let coverage = read().unwrap_or_else(|error| Coverage {
        damage: Some(error),
        ..Coverage::default()
    });
    ensure!(progress(backup).is_continue(), "interrupted");
    Ok(Verified {
        backup: backup.clone(),
        snapshot,
        coverage,
    })
}
