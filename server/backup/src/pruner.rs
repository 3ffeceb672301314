//! Keeps a directory of backups within its limits. The `writer` calls it every second, and before
//! each snapshot.
//!
//! The rules are in `retention`, which does no I/O. This module collects the facts for them, marks
//! the backups that the store does not continue, and deletes the backups that the rules select.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use metastore_change_archive::unix_time;
use metastore_snapshot::{Integrity, SnapshotFile, read_revision};

use crate::catalog;
use crate::context::Context;
use crate::directory::BackupDirectory;
use crate::disk::FileSystem;
use crate::errors::SparedLog;
use crate::layout::{Backup, Name};
use crate::retention::ages::Ages;
use crate::retention::fallbacks::spare_fallbacks;
use crate::retention::free_space::FreeSpace;
use crate::retention::marks;
use crate::retention::{Candidate, Decision, LastCopy, Situation};
use crate::source::Position;
use crate::usage::Mark;

/// How long the pruner waits until the store has applied all that is committed. After a timeout, it
/// tries again in the next step of the writer.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that the retention needs between its decisions.
///
/// In all methods, `continued` is the last backup whose archiver was up to date in this process, or
/// `None` if there was no such archiver yet. The store is known to continue that backup.
pub(crate) struct Pruner<'c> {
    context: &'c Context,
    file_system: FileSystem,
    ages: Ages,
    free_space: FreeSpace,
    /// Whether the backups were compared with each other since the directory was opened. That finds
    /// losses of data which earlier releases did not mark.
    is_searched: bool,
    /// Whether the store was compared with the backups since the directory was opened.
    is_compared: bool,
    /// The backup that the store continued at the last comparison, even if no archiver could run.
    continued_at_comparison: Option<Name>,
    /// For each backup that was verified, whether it is intact. The results are forgotten after a
    /// deletion, and when `was_damaged` changes.
    intact: BTreeMap<Name, bool>,
    /// Whether the store reported damage at the last decision.
    was_damaged: bool,
    spared_log: SparedLog,
}

impl<'c> Pruner<'c> {
    pub(crate) fn new(context: &'c Context) -> Self {
        Self {
            context,
            file_system: FileSystem::of(&context.setup.directory, context.setup.member.as_ref()),
            ages: Ages::default(),
            free_space: FreeSpace::default(),
            is_searched: false,
            is_compared: false,
            continued_at_comparison: None,
            intact: BTreeMap::new(),
            was_damaged: false,
            spared_log: SparedLog::default(),
        }
    }

    /// Decides how to keep the limits while changes are archived. Before its first decisions, it
    /// also marks the backups that the store does not continue.
    ///
    /// If the decision has reached a limit that allows no further changes, the caller must end its
    /// archiver before it calls [`Self::carry_out`].
    pub(crate) fn plan_for_changes(
        &mut self,
        directory: &mut BackupDirectory,
        continued: Option<Name>,
    ) -> anyhow::Result<Decision> {
        if !self.is_searched {
            self.is_searched = true;
            let read = |name| read_snapshot_revision(&directory.backup(name));
            for (name, mark) in marks::find_unmarked_losses(&directory.backups, read) {
                set_mark(directory, name, mark);
            }
        }

        if !self.is_compared
            && let Some(position) = self.try_read_position()
        {
            self.check_for_loss(directory, position);
        }

        self.decide(directory, continued, Situation::make_room_for_changes)
    }

    /// Logs the backups that a decision keeps beyond the limits, and deletes those that it selects.
    pub(crate) fn carry_out(
        &mut self,
        directory: &mut BackupDirectory,
        decision: &Decision,
    ) -> anyhow::Result<()> {
        let terms = self.context.source().terms();
        self.spared_log.report(terms, directory, &decision.spared);
        if !decision.deletions.is_empty() {
            self.intact.clear();
        }
        Ok(directory.delete(&decision.deletions)?)
    }

    /// Deletes backups to make room for a snapshot of this size. Fails if the snapshot may not be
    /// written.
    pub(crate) fn make_room_for_snapshot(
        &mut self,
        directory: &mut BackupDirectory,
        continued: Option<Name>,
        bytes: u64,
    ) -> anyhow::Result<()> {
        let decision = self.decide(directory, continued, |situation| {
            situation.make_room_for_snapshot(bytes)
        })?;
        self.carry_out(directory, &decision)?;

        match decision.reached_limit {
            Some(reached_limit) => Err(reached_limit.into()),
            None => Ok(()),
        }
    }

    /// Returns whether the newest backup is old enough or large enough for the next one to begin.
    pub(crate) fn is_snapshot_due(&mut self, directory: &BackupDirectory) -> anyhow::Result<bool> {
        Ok(self.observe(directory, None)?.is_snapshot_due())
    }

    /// Compares the store with its backups, and marks those that it does not continue. `position`
    /// must have been read after the last revisions of the backups were, because otherwise a backup
    /// could be ahead of it, and the store would seem to have lost changes.
    pub(crate) fn check_for_loss(&mut self, directory: &mut BackupDirectory, position: Position) {
        let store = self.context.source().terms().store;
        let member = marks::MemberPosition {
            log_id: position.log_id,
            revision: position.revision,
        };

        for (name, mark) in marks::find_changes(&directory.backups, member) {
            let backup = name.to_string();
            let revision = directory.backups[&name].revision;
            if revision > member.revision {
                tracing::warn!(
                    backup,
                    revision,
                    "{store} has a lower revision than its last backup; unless you have \
                     restored it, it has lost data"
                );
            }
            set_mark(directory, name, mark);
        }

        self.continued_at_comparison = marks::find_continued(&directory.backups, member);
        self.is_compared = true;
    }

    /// Marks a backup as lost, because its archiver has found changes in it that the store lacks.
    pub(crate) fn record_divergence(&mut self, directory: &mut BackupDirectory, name: Name) {
        let usage = directory.backups.get(&name);
        if usage.is_none_or(|usage| usage.mark == Some(Mark::Lost)) {
            return;
        }

        let store = self.context.source().terms().store;
        tracing::warn!(
            backup = name.to_string(),
            "{store} does not have the last change of its last backup; unless you have \
             restored it, it has lost data"
        );
        set_mark(directory, name, Mark::Lost);
        self.continued_at_comparison = None;
    }

    /// Returns the position of the store, or `None` unless the store has applied all that is
    /// committed.
    fn try_read_position(&self) -> Option<Position> {
        let source = self.context.source();
        if !source.has_leader() {
            return None;
        }

        let position = async { tokio::time::timeout(APPLY_TIMEOUT, source.read_position()).await };
        // The outer result is an error if the process stops, the middle one at the timeout, and the
        // inner one if the store fails.
        match self.context.run_until_stopped(position) {
            Ok(Ok(Ok(position))) => Some(position),
            _ => None,
        }
    }

    /// Applies a rule of the retention to the current situation. If the backups are at a limit,
    /// it first finds out which of them must be spared, and applies the rule again.
    fn decide(
        &mut self,
        directory: &BackupDirectory,
        continued: Option<Name>,
        rule: impl Fn(&Situation) -> Decision,
    ) -> anyhow::Result<Decision> {
        let mut situation = self.observe(directory, continued)?;
        let source = self.context.source();
        source.set_backup_bytes(situation.bytes());

        let is_damaged = source.may_be_damaged();
        if is_damaged != self.was_damaged {
            self.was_damaged = is_damaged;
            self.intact.clear();
        }

        // Opening the backups is expensive, so it is done only while they are at a limit: one is to
        // be deleted, nothing may be written, or the free space is below the reserve.
        let decision = rule(&situation);
        let is_below_reserve = situation.disk.free_bytes < situation.reserve();
        if decision.deletions.is_empty() && decision.reached_limit.is_none() && !is_below_reserve {
            return Ok(decision);
        }

        if is_damaged {
            self.spare_newest_intact(directory, &mut situation.backups)?;
        }
        for backup in &mut situation.backups {
            backup.is_held = directory.is_held(backup.name);
        }
        // If a last copy is itself damaged, its predecessors are spared in its place. To find that
        // out all its files are read, so it is done only before a deletion.
        if !rule(&situation).deletions.is_empty() {
            spare_fallbacks(&mut situation.backups, |name| {
                self.is_intact(directory, name)
            })?;
        }

        Ok(rule(&situation))
    }

    /// Returns the situation, as far as it shows without opening a backup. It also records the
    /// current time and free space, from which later calls compute ages and lasting shortages.
    fn observe(
        &mut self,
        directory: &BackupDirectory,
        continued: Option<Name>,
    ) -> anyhow::Result<Situation> {
        let now = Instant::now();
        let unix_time = unix_time();
        let names = Vec::from_iter(directory.backups.keys().copied());
        let ages = self.ages.observe(&names, now, unix_time);

        // A member without a quorum marks no backup, because it may only be behind. Until it can
        // tell, the last backup with a higher revision than the member's (`beyond_member`) is kept
        // like a lost one. A store that is reached through the network reports no revision here,
        // and so has no such backup.
        //
        // The newest backup has a rule of its own. If it has no mark, it is kept as `Unconfirmed`
        // until the store is known to continue it, whatever its revision is.
        let revision = self.context.source().revision();
        let beyond_member =
            revision.and_then(|revision| marks::last_beyond(&directory.backups, revision));
        let newest = directory.newest();
        let is_newest_continued = newest == continued || newest == self.continued_at_comparison;

        let mut backups = Vec::new();
        for ((&name, &usage), age) in directory.backups.iter().zip(ages) {
            let is_newest = Some(name) == newest;
            let last_copy = match usage.mark {
                Some(Mark::Lost) => Some(LastCopy::Lost),
                _ if Some(name) == beyond_member && !is_newest => Some(LastCopy::Lost),
                Some(Mark::Replaced) => Some(LastCopy::Replaced),
                None if is_newest && !is_newest_continued => Some(LastCopy::Unconfirmed),
                None => None,
            };
            backups.push(Candidate {
                name,
                usage,
                age,
                last_copy,
                is_held: false,
            });
        }

        let limits = self.context.setup.limits;
        let disk = self.file_system.measure(directory.marker())?;
        let backup_bytes = backups.iter().map(|backup| backup.usage.bytes()).sum();
        let reserve = disk.reserve(&limits);
        let lasting_free_bytes =
            self.free_space
                .observe(now, disk.free_bytes, backup_bytes, reserve);
        Ok(Situation {
            limits,
            backups,
            disk,
            lasting_free_bytes,
            unix_time,
        })
    }

    /// Spares the newest intact backup of a store that may be damaged. The damaged backups after it
    /// are spared too, because parts of them may still be restored.
    fn spare_newest_intact(
        &mut self,
        directory: &BackupDirectory,
        backups: &mut [Candidate],
    ) -> anyhow::Result<()> {
        for backup in backups.iter_mut().rev() {
            if backup.last_copy != Some(LastCopy::Lost) {
                backup.last_copy = Some(LastCopy::Damage);
            }
            if self.is_intact(directory, backup.name)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether a backup is intact, and reads all its files unless that is known. Fails only
    /// if the process stops.
    fn is_intact(&mut self, directory: &BackupDirectory, name: Name) -> anyhow::Result<bool> {
        if let Some(is_intact) = self.intact.get(&name) {
            return Ok(*is_intact);
        }

        let unless_stopped = |_: &Backup| self.context.continue_unless_stopped();
        let verified = catalog::verify(&directory.backup(name), &unless_stopped)?;
        let is_intact = verified.describe_damage().is_none();

        self.intact
            .retain(|name, _| directory.backups.contains_key(name));
        self.intact.insert(name, is_intact);
        Ok(is_intact)
    }
}

/// Marks a backup. A failure is only logged, because on a full disk the pruner must still go on to
/// delete other backups.
fn set_mark(directory: &mut BackupDirectory, name: Name, mark: Mark) {
    if let Err(error) = directory.set_mark(name, mark) {
        tracing::warn!(
            backup = name.to_string(),
            %error,
            "failed to mark a backup that the member does not continue; after a restart it may be \
             deleted like others"
        );
    }
}

fn read_snapshot_revision(backup: &Backup) -> Option<i64> {
    let never_cancel = |_| ControlFlow::Continue(());
    let snapshot = SnapshotFile::open(&backup.snapshot, Integrity::Ignored, &never_cancel).ok()?;
    read_revision(&snapshot).ok()
}
