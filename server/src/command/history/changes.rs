//! Reads the changes for `metastore history`. It restores the backups of one history into a private
//! copy, one after another, and passes their puts and deletions to a [`Visitor`].
//!
//! Guarantees that each change is visited once, in order, and only after its backup is verified.

use std::fs;
use std::ops::{ControlFlow, RangeInclusive};

use anyhow::{Context, ensure};
use metastore_backup::catalog::{Backup, Catalog, SelectionStart, Since};
use metastore_change_archive::{
    ArchivedChanges, ChangeTimes, ReachedTime, RestoreStage, oldest_revision, restore_all_revisions,
};
use metastore_data_dir::state_of;
use metastore_mvcc::{KeyValue, Snapshot};
use metastore_past::{Change, Deletions, MAX_BURST_MS, Roots, Versions, When};
use metastore_snapshot::Integrity;

use crate::command::past_state::{ENGINE, PastArgs, open_files, reach_target};
use crate::command::private_copy::PrivateCopy;
use crate::command::progress::ProgressPrinter;
use crate::command::recovery::Recovery;
use crate::process;

/// The progress is reported, and an interruption is noticed, once for this many changes.
const CHANGES_PER_REPORT: u64 = 1024;

/// Collects the lines of the list from the changes.
pub(super) trait Visitor {
    /// Is called for each change. `roots` are the key prefixes below which API servers of
    /// Kubernetes have stored their objects.
    fn visit(&mut self, change: &Change<'_>, roots: &Roots) -> anyhow::Result<()>;

    /// Is called at each transition between changes that only a snapshot has and changes from an
    /// archive. The time that has passed there is unknown, so it counts as a pause, which ends
    /// bursts.
    fn pause(&mut self) {}
}

impl Visitor for Versions {
    fn visit(&mut self, change: &Change<'_>, roots: &Roots) -> anyhow::Result<()> {
        self.add(change, roots);
        Ok(())
    }
}

impl Visitor for Deletions {
    fn visit(&mut self, change: &Change<'_>, roots: &Roots) -> anyhow::Result<()> {
        Ok(self.add(change, roots)?)
    }

    fn pause(&mut self) {
        Self::pause(self);
    }
}

/// Where the changes that were read begin.
#[derive(Clone, Copy)]
pub(super) enum Beginning {
    /// The user has named a snapshot file. The changes begin at the oldest revision that
    /// compactions have left in it.
    Snapshot { oldest_revision: i64 },
    /// The changes begin with one of the backups in a directory.
    Backup(SelectionStart),
}

/// The times and revisions whose changes were read.
pub(super) struct Range {
    pub(super) beginning: Beginning,
    /// The time of the last state that was read. It is unknown without a change archive.
    pub(super) end: ReachedTime,
    /// The number of the history, if the files have several.
    pub(super) history: Option<usize>,
    /// The revisions that can be restored. Between two ranges, changes can be missing.
    pub(super) revisions: Vec<RangeInclusive<i64>>,
}

impl Range {
    /// Returns the revision if the files that were read can restore it, and otherwise `None`.
    pub(super) fn restorable(&self, revision: i64) -> Option<i64> {
        let is_kept = self.revisions.iter().any(|kept| kept.contains(&revision));
        is_kept.then_some(revision)
    }

    pub(super) fn last_revision(&self) -> i64 {
        self.revisions.last().map_or(0, |kept| *kept.end())
    }

    /// Adds the revisions of the next backup. They are joined with the last range if they overlap
    /// it.
    fn extend(&mut self, next: RangeInclusive<i64>) {
        match self.revisions.last_mut() {
            Some(last) if next.start() <= last.end() => {
                *last = *last.start()..=*last.end().max(next.end());
            }
            _ => self.revisions.push(next),
        }
    }
}

/// Visits the changes up to the target, and returns the range that was read. Changes before
/// `since_ms` may be left out. Without `since_ms`, only the most recent backups are read.
pub(super) fn read_changes(
    past: &PastArgs,
    since_ms: Option<i64>,
    visitor: &mut dyn Visitor,
    progress: &ProgressPrinter,
) -> anyhow::Result<Range> {
    // Each selected backup needs a file descriptor for its hold.
    let _ = process::raise_file_limit();
    let mut reader = Reader {
        copy: PrivateCopy::create(&past.copy)?,
        range: Range {
            beginning: Beginning::Backup(SelectionStart::default()),
            end: ReachedTime::Unknown,
            history: None,
            revisions: Vec::new(),
        },
        roots: Roots::default(),
        visitor,
        progress,
    };

    if !past.is_directory()? {
        let oldest_revision = reader.read(&past.select(progress)?)?;
        reader.range.beginning = Beginning::Snapshot { oldest_revision };
        return Ok(reader.range);
    }

    // A burst that ends after `since_ms` must be read from its beginning, which can be earlier.
    let since = match since_ms {
        Some(time) => Since::Time(time.saturating_sub(MAX_BURST_MS)),
        None => Since::Recently,
    };
    let report = |backup: &Backup| progress.report(|| format!("verifying {}", backup.name));
    let catalog = Catalog::open(&past.path)?;
    let (start, backups) = catalog.select_since(since, past.target.target(), &report)?;
    reader.range.beginning = Beginning::Backup(start);

    for selected in backups {
        progress.print(&format!("reading the backup {}", selected.backup.name));
        reader.read(&Recovery {
            snapshot: selected.backup.snapshot,
            // The selection has already verified the checksum of the snapshot.
            integrity: Integrity::Ignored,
            changes: Some(selected.backup.changes),
            target: selected.target,
            bump: None,
            _hold: Some(selected.hold),
        })?;
        reader.range.history = (selected.histories > 1).then_some(selected.history);
    }

    if let Some(history) = reader.range.history {
        progress.print(&format!(
            "warning: the backups have several histories, and this is history {history}; \
             `metastore snapshot status` shows all"
        ));
    }
    Ok(reader.range)
}

/// Reads one backup after another, and extends `range` by the revisions of each.
struct Reader<'a> {
    copy: PrivateCopy,
    range: Range,
    roots: Roots,
    visitor: &'a mut dyn Visitor,
    progress: &'a ProgressPrinter,
}

impl Reader<'_> {
    /// Restores one snapshot with its changes, visits them, and deletes the restored state again.
    /// Returns the oldest revision that the snapshot has.
    fn read(&mut self, recovery: &Recovery) -> anyhow::Result<i64> {
        let progress = self.progress;
        let (file, archive) = open_files(recovery, &self.copy, progress)?;
        let directory = self.copy.path().join("state");
        let engine = metastore_engine::open(ENGINE, &directory, Default::default())?;

        let changes = archive.map(|archive| ArchivedChanges {
            archive,
            target: recovery.target,
        });
        let mut observe = |stage| progress.report(|| describe_stage(stage));
        // `all` has every record of the snapshot and the archive, including those that the cluster
        // has compacted since the snapshot. The engine itself may lack those.
        let restored = restore_all_revisions(&engine, &file, changes, &mut observe);
        let name = || recovery.snapshot.display().to_string();
        let (restored, mut all) = restored.with_context(name)?;
        self.copy.check_reserve()?;

        let revision = reach_target(recovery, &engine, restored, progress)?;
        // If `reach_target` has taken the engine back to an earlier revision, `all.state` still has
        // the later records, and must be read again.
        if revision < restored.revision {
            all.state = state_of(&engine)?;
        }

        // `replayed` is set if an archive was applied after the snapshot. `snapshot` is the
        // revision of the snapshot, and `last` the one at which the previous backup has ended,
        // or 0.
        let snapshot = restored.replayed.map_or(revision, |it| it.snapshot);
        let last = self.range.last_revision();
        if last > 0 && snapshot > last {
            progress.print(&format!(
                "warning: no archive has the changes after revision {last} up to {snapshot}: \
                 those that the cluster had compacted are not listed"
            ));
        }
        self.visit_records(&all.state, snapshot, &all.times)?;

        let oldest = oldest_revision(&all.state)?;
        // A restore with an archive starts at the snapshot's revision. Only a snapshot on its own
        // can be taken back to an older one.
        match restored.replayed {
            Some(replayed) => {
                self.range.extend(snapshot..=revision);
                self.range.end = replayed.time;
                self.range.history = replayed.found_history.or(self.range.history);
            }
            None => self.range.extend(oldest..=revision),
        }

        drop(all);
        drop(engine);
        fs::remove_dir_all(directory)?;
        Ok(oldest)
    }

    /// Visits the records that no earlier backup had. `snapshot` is the revision of the snapshot,
    /// so all later records come from the archive.
    fn visit_records(
        &mut self,
        state: &Snapshot,
        snapshot: i64,
        times: &ChangeTimes,
    ) -> anyhow::Result<()> {
        let last = self.range.last_revision();
        // The first pass learns the key prefixes of Kubernetes, because the record that reveals a
        // prefix can come after the records of its objects.
        for_each_record(state, last, self.progress, |_, record| {
            self.roots.learn(record.key, record.value);
            Ok(())
        })?;

        let mut was_archived = true;
        for_each_record(state, last, self.progress, |revision, record| {
            let is_archived = revision > snapshot;
            if is_archived != was_archived {
                was_archived = is_archived;
                self.visitor.pause();
            }
            let change = Change {
                revision,
                time: match times.of(revision) {
                    ReachedTime::At(time) => When::At(time),
                    ReachedTime::Before(time) => When::Before(time),
                    ReachedTime::Unknown => When::Unknown,
                },
                key: record.key,
                create_revision: record.create_revision,
                lease: record.lease,
                value: record.value,
            };
            self.visitor.visit(&change, &self.roots)
        })
    }
}

/// Visits the puts and deletions after a revision.
fn for_each_record(
    state: &Snapshot,
    after: i64,
    progress: &ProgressPrinter,
    mut visit: impl FnMut(i64, KeyValue<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut count = 0;
    let mut visit_record = |revision: i64, record: &[u8]| {
        count += 1;
        if count % CHANGES_PER_REPORT == 0 {
            let flow = progress.report(|| format!("read changes up to {revision}"));
            ensure!(flow.is_continue(), "interrupted");
        }
        // A restore that raises the revision writes an empty record.
        if revision <= after || record.is_empty() {
            return Ok(());
        }
        let decoded = KeyValue::decode(record);
        let cause = || format!("the record of revision {revision} is corrupt");
        visit(revision, decoded.with_context(cause)?)
    };

    let mut result = Ok(());
    state.records(&mut |revision, record| {
        result = visit_record(revision.main, record);
        match result {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    })?;
    result
}

fn describe_stage(stage: RestoreStage) -> String {
    match stage {
        RestoreStage::Importing(imported) => format!("restored {} revisions", imported.records),
        RestoreStage::Replaying(revision) => format!("restored changes up to {revision}"),
        RestoreStage::Compacting => "removing compacted revisions".to_owned(),
    }
}
