//! Observes what `retention` needs to know, and deletes the backups that it selects.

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
use crate::retention::marks::{self, Mark};
use crate::retention::{Candidate, Decision, LastCopy, Situation};
use crate::source::Position;

/// Timeout until the member has applied all that is committed. The next step tries again.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// In all methods, `continued` is the last backup that was up to date in this process.
pub(crate) struct Pruner<'c> {
    context: &'c Context,
    file_system: FileSystem,
    ages: Ages,
    free_space: FreeSpace,
    /// Whether the backups were compared with each other since the directory was opened.
    is_searched: bool,
    /// Whether the member was compared with its backups since the directory was opened.
    is_compared: bool,
    /// The backup that the member continued then, even if no archiver could run.
    continued_at_comparison: Option<Name>,
    /// Whether backups are intact, as far as they were verified since the last deletion, and since
    /// `was_damaged` has changed.
    intact: BTreeMap<Name, bool>,
    /// Whether the member reported damage at the last decision.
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

    /// Decides how to keep the limits. If there is an obstacle, the caller ends its archiver before
    /// it calls [`Self::carry_out`].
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

    /// Fails if a snapshot of this size may not be written.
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

        match decision.obstacle {
            Some(obstacle) => Err(obstacle.into()),
            None => Ok(()),
        }
    }

    /// Returns whether the newest backup has had its share of the age or of the size.
    pub(crate) fn is_snapshot_due(&mut self, directory: &BackupDirectory) -> anyhow::Result<bool> {
        Ok(self.observe(directory, None)?.is_snapshot_due())
    }

    /// Compares the store with its backups. Its position must be newer than their known ends.
    pub(crate) fn check_for_loss(&mut self, directory: &mut BackupDirectory, position: Position) {
        let store = self.context.source().terms().store;
        let member = marks::Member {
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

    /// Keeps a backup in which an archiver has found changes that the member lacks.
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

    /// Returns none unless the store has applied all that is committed.
    fn try_read_position(&self) -> Option<Position> {
        let source = self.context.source();
        if !source.has_leader() {
            return None;
        }
        let position = async { tokio::time::timeout(APPLY_TIMEOUT, source.read_position()).await };
        match self.context.run_until_stopped(position) {
            Ok(Ok(Ok(position))) => Some(position),
            _ => None,
        }
    }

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

        // The backups are opened only while they are at a limit.
        let decision = rule(&situation);
        let is_below_reserve = situation.disk.free_bytes < situation.reserve();
        if decision.deletions.is_empty() && decision.obstacle.is_none() && !is_below_reserve {
            return Ok(decision);
        }
        if is_damaged {
            self.spare_newest_intact(directory, &mut situation.backups)?;
        }
        for backup in &mut situation.backups {
            backup.is_held = directory.is_held(backup.name);
        }
        if !rule(&situation).deletions.is_empty() {
            spare_fallbacks(&mut situation.backups, |name| {
                self.is_intact(directory, name)
            })?;
        }
        Ok(rule(&situation))
    }

    /// Returns the situation, as far as it shows without opening a backup.
    fn observe(
        &mut self,
        directory: &BackupDirectory,
        continued: Option<Name>,
    ) -> anyhow::Result<Situation> {
        let now = Instant::now();
        let unix_time = unix_time();
        let names = Vec::from_iter(directory.backups.keys().copied());
        let ages = self.ages.observe(&names, now, unix_time);

        // A member without a quorum marks nothing, because it may only be behind.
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

    /// Spares the newest intact backup, and the later ones, of which parts may still be restored.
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

    /// Fails only if the member stops.
    fn is_intact(&mut self, directory: &BackupDirectory, name: Name) -> anyhow::Result<bool> {
        if let Some(is_intact) = self.intact.get(&name) {
            return Ok(*is_intact);
        }

        let stop = &self.context.stop;
        let unless_stopped = |_: &Backup| {
            if stop.is_cancelled() {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        let verified = catalog::verify(&directory.backup(name), &unless_stopped)?;
        let is_intact = verified.describe_damage().is_none();
        self.intact
            .retain(|name, _| directory.backups.contains_key(name));
        self.intact.insert(name, is_intact);
        Ok(is_intact)
    }
}

/// Only logs an error, because a full disk must not keep other backups from giving way.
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
