//! Observes what `retention` needs to know, and deletes the backups that it selects.

use metastore_change_archive::unix_time;

use crate::directory::BackupDirectory;
use crate::layout::Name;
use crate::retention::{Decision, Situation};
use crate::writer::Context;

/// In all methods, `continued` is the last backup that was up to date in this process.
pub(crate) struct Pruner<'c> {
    context: &'c Context,
}

impl<'c> Pruner<'c> {
    pub(crate) fn new(context: &'c Context) -> Self {
        Self { context }
    }

    /// Decides how to keep the limits. If there is an obstacle, the caller ends its archiver before
    /// it calls [`Self::carry_out`].
    pub(crate) fn plan_for_changes(
        &mut self,
        directory: &BackupDirectory,
        continued: Option<Name>,
    ) -> anyhow::Result<Decision> {
        let situation = self.situation(directory, continued)?;
        let metrics = self.context.node.metrics();
        metrics.set_backup_bytes(situation.bytes());
        Ok(situation.make_room_for_changes())
    }

    pub(crate) fn carry_out(
        &mut self,
        directory: &mut BackupDirectory,
        decision: &Decision,
    ) -> anyhow::Result<()> {
        Ok(directory.delete_oldest(decision.deletions)?)
    }

    /// Fails if a snapshot of this size may not be written.
    pub(crate) fn make_room_for_snapshot(
        &mut self,
        directory: &mut BackupDirectory,
        continued: Option<Name>,
        bytes: u64,
    ) -> anyhow::Result<()> {
        let situation = self.situation(directory, continued)?;
        let decision = situation.make_room_for_snapshot(bytes);
        self.carry_out(directory, &decision)?;

        match decision.obstacle {
            Some(obstacle) => Err(obstacle.into()),
            None => Ok(()),
        }
    }

    /// Returns whether the newest backup has had its share of the age or of the size.
    pub(crate) fn is_snapshot_due(&mut self, directory: &BackupDirectory) -> anyhow::Result<bool> {
        Ok(self.situation(directory, None)?.is_snapshot_due())
    }

    /// Compares the member with its backups. The member must have applied all that is committed.
    pub(crate) fn check_for_loss(&mut self, directory: &BackupDirectory) {
        let Some((name, newest)) = directory.backups.last_key_value() else {
            return;
        };
        if newest.revision > self.context.node.store().revision() {
            tracing::warn!(
                backup = name.to_string(),
                revision = newest.revision,
                "this member has a lower revision than its last backup; unless you have restored it, it has lost data"
            );
        }
    }

    fn situation(
        &self,
        directory: &BackupDirectory,
        continued: Option<Name>,
    ) -> anyhow::Result<Situation> {
        let options = &self.context.options;
        Ok(Situation {
            limits: options.limits,
            backups: directory.backups.values().copied().collect(),
            disk: directory.disk(&options.member)?,
            unix_time: unix_time(),
            is_newest_continued: continued == directory.newest(),
        })
    }
}
