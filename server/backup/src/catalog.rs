//! Verifies the backups in a directory, and selects those that a restore needs. It changes no file.
//!
//! The commands that list, restore or search a directory of backups use a [`Catalog`]. The process
//! that writes the backups verifies single ones here, before it resumes one or relies on one.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use metastore_change_archive::{
    ArchiveDirectory, ArchiveReader, Coverage, History, Part, RecoveryTarget, Selection, Target,
    format_time, read_coverage, select,
};
use metastore_data_dir::BACKUPS_MARKER;
use metastore_snapshot::{Integrity, SnapshotFile, read_revision};

use crate::directory::read_mark;
use crate::histories::{BranchSummary, find_chains};
use crate::hold::Hold;
pub use crate::layout::Backup;
use crate::layout::{self, Name};
use crate::usage::Mark;

/// The maximum number of windows of each history that an error message lists.
const MAX_NAMED_WINDOWS: usize = 10;
/// The maximum number of backups that are held while a selection is made. Each hold needs a file
/// descriptor.
const MAX_HOLDS: usize = 100;
/// How far [`Since::Recently`] reaches back at least, if the last two backups cover that time.
const RECENT_MS: i64 = 3_600_000;

/// A function that is called regularly with the backup that is being read. It returns `Break` to
/// cancel the operation.
pub type ProgressCallback<'p> = &'p dyn Fn(&Backup) -> ControlFlow<()>;

/// A backup whose files have been read, with what they can restore and any damage in them.
pub struct Verified {
    pub backup: Backup,
    coverage: Coverage,
    mark: Option<Mark>,
}

impl Verified {
    /// Returns a line for the user if the backup is damaged.
    pub fn describe_damage(&self) -> Option<String> {
        let name = &self.backup.name;
        let damage = self.coverage.damage.as_ref()?;
        let text = format!("the backup {name} is damaged: {damage:#}");
        Some(metastore_files::printable_line(&text).into_owned())
    }
}

/// The backup from which a target is restored.
pub struct Selected {
    pub backup: Backup,
    /// The target for a restore of this backup alone. Its `history` counts only the branches of
    /// this backup, not the histories of the directory.
    pub target: Target,
    /// The number of the target's history among those of the directory, counted from 1.
    pub history: usize,
    /// The number of histories in the directory.
    pub histories: usize,
    pub hold: Hold,
}

/// The time from which the caller of [`Catalog::select_since`] wants the changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Since {
    /// Unix time in milliseconds.
    Time(i64),
    /// The beginning of the backup that has the target. If the target is within the first hour of
    /// that backup, it is the beginning of the backup before it. So at most two backups are
    /// replayed, however many there are.
    Recently,
}

impl Since {
    /// Returns the position of the first backup to read, or `None` if none is known to begin early
    /// enough, so that all are read. `begins_ms` has the first confirmed time of each backup, or
    /// `None` for one without such a time. `end_ms` is the time of the target, or `None` if the
    /// target is a revision.
    fn first_backup(self, begins_ms: &[Option<i64>], end_ms: Option<i64>) -> Option<usize> {
        let last_begun_by = |time_ms: i64| {
            let has_begun = |begin: &Option<i64>| begin.is_some_and(|begin| begin <= time_ms);
            begins_ms.iter().rposition(has_begun)
        };

        match self {
            Self::Time(time_ms) => last_begun_by(time_ms),
            Self::Recently => {
                let recent = end_ms.and_then(|end| last_begun_by(end.saturating_sub(RECENT_MS)));
                let second_to_last = begins_ms.len().checked_sub(2);
                // The result is never before the second to last backup, so that at most two are
                // read. `None` is less than any position.
                recent.max(second_to_last)
            }
        }
    }
}

/// Where the selected backups begin within their history. Times are Unix time in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SelectionStart {
    /// The first confirmed time of the selected backups.
    pub time_ms: Option<i64>,
    /// The number of backups of the same history that are older than the selected ones.
    pub older_backups: usize,
    /// The first confirmed time of the whole history.
    pub oldest_time_ms: Option<i64>,
}

/// Returns whether a path is a directory with backups, or one that a member has prepared for them.
/// A directory that the user may not read counts too, so that [`Catalog::open`] reports the missing
/// permission.
pub fn is_backup_directory(path: &Path) -> bool {
    let may_have_backups = || match layout::list(path) {
        Ok(backups) => !backups.is_empty(),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied && path.is_dir(),
    };
    path.join(BACKUPS_MARKER).exists() || may_have_backups()
}

/// What the file names in a directory of backups show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// The name of the backup that has the highest revision.
    pub backup: String,
    pub highest_revision: i64,
}

/// Finds the backup with the highest revision, without opening a file. Returns `None` if the
/// directory is missing, or has no complete backup.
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

/// The backups of a directory, in the order of their names. There is at least one.
pub struct Catalog {
    directory: PathBuf,
    backups: Vec<Backup>,
}

impl Catalog {
    /// Lists the backups of a directory. Fails if it has none.
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let backups = layout::list(directory).with_context(|| directory.display().to_string())?;
        ensure!(
            !backups.is_empty(),
            "{} has no complete backup, which is a file <name>.db beside a directory <name>.changes",
            directory.display()
        );
        Ok(Self {
            directory: directory.to_owned(),
            backups,
        })
    }

    /// Reads all files of all backups. A backup that its member has deleted meanwhile is left out.
    pub fn verify(&self, progress: ProgressCallback<'_>) -> anyhow::Result<Vec<Verified>> {
        let mut verified = Vec::new();
        for backup in &self.backups {
            let hold = Hold::acquire(&backup.snapshot);
            // A backup that cannot be held but is still listed was not deleted. It is verified, so
            // that a missing or unreadable snapshot shows as damage.
            if hold.is_ok() || layout::list(&self.directory)?.contains(backup) {
                verified.push(verify(backup, progress)?);
            }
        }
        Ok(verified)
    }

    /// Returns the highest revision in any backup. Clients may have seen that revision.
    pub fn highest_revision(&self) -> i64 {
        let revisions = self.backups.iter().map(last_revision);
        revisions.max().unwrap_or_default()
    }

    /// Returns the newest backup that can restore the target. All files are read, because any of
    /// them can show that there is another history, or that the clock has shown a time twice.
    pub fn select(
        &self,
        target: Target,
        progress: ProgressCallback<'_>,
    ) -> anyhow::Result<Selected> {
        let _holds = self.hold_oldest();
        let backups = self.verify(progress)?;
        let histories = find_histories(&backups);
        let selection = select_or_explain(&backups, &histories, target)?;
        Selected::hold(&backups, &histories, selection, target.point)
    }

    /// Returns the backups that have the changes from a time up to the target, oldest first. The
    /// target of each backup is the revision at which the next one begins.
    ///
    /// # Errors
    /// Fails like [`Self::select`], and also if a damaged backup may have some of these changes.
    pub fn select_since(
        &self,
        since: Since,
        target: Target,
        progress: ProgressCallback<'_>,
    ) -> anyhow::Result<(SelectionStart, Vec<Selected>)> {
        let _holds = self.hold_oldest();
        let backups = self.verify(progress)?;
        let histories = find_histories(&backups);
        let last = select_or_explain(&backups, &histories, target)?;

        // A part is what one backup has of one history. Find the first part to read, among the
        // parts of the target's history up to the one that has the target.
        let parts = &histories[last.history - 1].parts;
        let end = parts.iter().position(|it| it.archive == last.part.archive);
        let parts = &parts[..=end.unwrap_or_default()];
        let begin_ms = |part: &Part<'_>| part.branch().spans.first().map(|span| span.from_ms);
        let begins_ms = Vec::from_iter(parts.iter().map(begin_ms));

        let end_ms = match target.point {
            RecoveryTarget::End => Some(last.part.branch().end_ms),
            RecoveryTarget::Time(time_ms) => Some(time_ms),
            RecoveryTarget::Revision(_) => None,
        };

        let first = since.first_backup(&begins_ms, end_ms);
        let earliest = first.map(|first| &backups[parts[first].archive].backup);

        let older_backups = first.unwrap_or(0);
        let parts = &parts[older_backups..];
        let start = SelectionStart {
            time_ms: parts.iter().find_map(begin_ms),
            older_backups,
            oldest_time_ms: begins_ms.iter().flatten().copied().min(),
        };

        // Refuse the selection if damage could hide some of the wanted changes.
        let latest = &backups[last.part.archive].backup;
        for (position, other) in backups.iter().enumerate() {
            // A backup without an intact file belongs to no history. It may be needed unless its
            // name shows that it comes after the target's backup, or before the first one to read.
            let may_be_needed = other.coverage.branches.is_empty()
                && !is_older(latest, &other.backup)
                && earliest.is_none_or(|earliest| !is_older(&other.backup, earliest));
            // The target's own backup is exempt: the selection has found the target in its intact
            // part, so any damage in it comes after the wanted changes.
            let is_needed =
                position != last.part.archive && parts.iter().any(|it| it.archive == position);
            if let Some(damage) = other.describe_damage()
                && (is_needed || may_be_needed)
            {
                bail!("{damage}; use an intact copy, or leave it out with a later --since");
            }
        }

        // Each backup but the last is read up to the snapshot of the next one, or to its own end if
        // that comes first.
        let mut selected = Vec::new();
        for (part, next) in parts.iter().zip(&parts[1..]) {
            let end = next.coverage.snapshot.min(part.branch().last_revision);
            let point = RecoveryTarget::Revision(end.max(part.coverage.snapshot));
            let mut selection = last;
            selection.part = *part;
            selected.push(Selected::hold(&backups, &histories, selection, point)?);
        }
        selected.push(Selected::hold(&backups, &histories, last, target.point)?);
        Ok((start, selected))
    }

    /// Holds the oldest backups, because a member deletes those first. A backup that cannot be held
    /// is skipped.
    fn hold_oldest(&self) -> Vec<Hold> {
        let oldest = self.backups.iter().take(MAX_HOLDS);
        oldest
            .filter_map(|backup| Hold::acquire(&backup.snapshot).ok())
            .collect()
    }
}

impl Selected {
    /// Holds the backup of a selection, which is to be restored up to `point`.
    fn hold(
        backups: &[Verified],
        histories: &[History<'_>],
        selection: Selection<'_>,
        point: RecoveryTarget,
    ) -> anyhow::Result<Self> {
        let backup = backups[selection.part.archive].backup.clone();
        let hold = Hold::acquire(&backup.snapshot);
        Ok(Self {
            hold: hold.with_context(|| backup.snapshot.display().to_string())?,
            backup,
            target: Target {
                point,
                history: Some(selection.part.branch + 1),
            },
            history: selection.history,
            histories: histories.len(),
        })
    }
}

/// Selects the backup for a target. The error lists what can be restored instead.
fn select_or_explain<'b>(
    backups: &[Verified],
    histories: &[History<'b>],
    target: Target,
) -> anyhow::Result<Selection<'b>> {
    let selection = select_intact(backups, histories, target);
    selection.map_err(|cause| anyhow!("{cause}{}", describe_choices(backups, histories)))
}

/// Returns the histories in the order in which they end. `Part::archive` is a position in
/// `backups`.
pub fn find_histories(backups: &[Verified]) -> Vec<History<'_>> {
    // Each branch of each backup is described twice, at the same position of both lists: as a
    // `BranchSummary`, from which `find_chains` decides what continues what, and as a `Part` for
    // the result.
    let mut parts = Vec::new();
    let mut summaries = Vec::new();
    for (archive, verified) in backups.iter().enumerate() {
        let coverage = &verified.coverage;
        for (position, branch) in coverage.branches.iter().enumerate() {
            parts.push(Part {
                archive,
                coverage,
                branch: position,
            });

            let spans = branch.spans.iter();
            summaries.push(BranchSummary {
                name: Name::of_file(&verified.backup.name),
                is_fork: position > 0,
                is_lost: verified.mark == Some(Mark::Lost),
                snapshot: coverage.snapshot,
                last_revision: branch.last_revision,
                changed_ms: branch.changed_ms,
                observed_since_ms: branch.observed_since_ms,
                end_ms: branch.end_ms,
                times: spans.map(|span| span.from_ms..=span.until_ms).collect(),
            });
        }
    }

    let histories = find_chains(&summaries).into_iter().map(|chain| History {
        parts: chain.branches.iter().map(|at| parts[*at]).collect(),
        is_superseded: chain.is_superseded,
    });
    histories.collect()
}

/// Selects the backup for a target. Refuses the target "the newest state" if a damaged backup may
/// have a newer one. That is any damaged backup, including the selected one, unless it is known to
/// belong to another history or to end before the selected one.
fn select_intact<'b>(
    backups: &[Verified],
    histories: &[History<'b>],
    target: Target,
) -> anyhow::Result<Selection<'b>> {
    let selection = select(histories, target)?;
    if target.point != RecoveryTarget::End {
        return Ok(selection);
    }

    let selected = &backups[selection.part.archive].backup;
    let own_parts = &histories[selection.history - 1].parts;
    for (position, other) in backups.iter().enumerate() {
        let is_in_other_history = !other.coverage.branches.is_empty()
            && own_parts.iter().all(|part| part.archive != position);
        if other.coverage.damage.is_some()
            && !is_in_other_history
            && !is_older(&other.backup, selected)
        {
            bail!("the newest state cannot be restored: name a time with --until-time");
        }
    }
    Ok(selection)
}

/// Returns whether the file names show that the backup `one` ends before the backup `other`.
fn is_older(one: &Backup, other: &Backup) -> bool {
    let is_earlier = match (Name::of_file(&one.name), Name::of_file(&other.name)) {
        (Some(one), Some(other)) if one.log_id == other.log_id => one.number < other.number,
        (Some(one), Some(other)) => (one.unix_time, one.number) < (other.unix_time, other.number),
        _ => one.name < other.name,
    };
    is_earlier && last_revision(one) <= last_revision(other)
}

/// Returns the revision at which the file names of a backup's changes end; 0 if there are none, or
/// if they cannot be listed.
fn last_revision(backup: &Backup) -> i64 {
    let archive = ArchiveDirectory::at(&backup.changes);
    archive.last_revision().unwrap_or_default()
}

/// Lists the damage, and the newest times of each history that can be restored.
fn describe_choices(backups: &[Verified], histories: &[History<'_>]) -> String {
    let mut lines = Vec::from_iter(backups.iter().filter_map(Verified::describe_damage));

    for (number, history) in (1..).zip(histories) {
        let flag = match histories {
            [_] => String::new(),
            _ => format!(", with --history {number}"),
        };
        for window in history.windows().iter().rev().take(MAX_NAMED_WINDOWS) {
            let from = format_time(window.from_ms);
            let until = format_time(window.until_ms);
            let revision = window.revision;
            lines.push(format!(
                "can be restored: from {from} until {until}, up to revision {revision}{flag}"
            ));
        }
    }

    lines.iter().map(|line| format!("\n{line}")).collect()
}

/// Reads all files of a backup. Damage is part of the result, so this fails only if `progress`
/// cancels it.
pub(crate) fn verify(backup: &Backup, progress: ProgressCallback<'_>) -> anyhow::Result<Verified> {
    let coverage = read_backup(backup, progress).unwrap_or_else(Coverage::of_damaged);
    ensure!(progress(backup).is_continue(), "interrupted");
    Ok(Verified {
        backup: backup.clone(),
        coverage,
        mark: read_mark(backup),
    })
}

fn read_backup(backup: &Backup, progress: ProgressCallback<'_>) -> anyhow::Result<Coverage> {
    ensure!(
        backup.is_complete(),
        "its snapshot or its directory of changes is missing"
    );
    let file = SnapshotFile::open(&backup.snapshot, Integrity::Required, &|_| progress(backup));
    let revision = file.and_then(|file| read_revision(&file));
    let revision = revision.map_err(|error| anyhow!("{}: {error}", backup.snapshot.display()))?;

    let archive = ArchiveReader::open(&backup.changes)?;
    let pieces = archive.pieces();
    let pieces = pieces.take_while(|_| progress(backup).is_continue());
    Ok(read_coverage(revision, pieces))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_changes_need_the_previous_backup_only_in_the_first_hour_of_the_newest() {
        let first = |begins: &[i64], end: Option<i64>| {
            let to_ms = |minutes: i64| minutes * 60_000;
            let begins_ms = Vec::from_iter(begins.iter().map(|begin| Some(to_ms(*begin))));
            Since::Recently.first_backup(&begins_ms, end.map(to_ms))
        };
        assert_eq!(first(&[0, 1000, 2000], Some(2060)), Some(2));
        assert_eq!(first(&[0, 1000, 2000], Some(2010)), Some(1));
        assert_eq!(first(&[0, 1000, 2000], None), Some(1));
        // A third backup is not read, although the last hour has begun in it.
        assert_eq!(first(&[0, 1995, 2000], Some(2010)), Some(1));
        // A damaged backup before the only intact one can have recent changes.
        assert_eq!(first(&[2000], Some(2010)), None);
    }
}
