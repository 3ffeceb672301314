//! Restores a snapshot file, and optionally the archived changes after it, into an empty engine.
//! `metastore snapshot restore` builds a data directory from the result, and `metastore history`
//! reads it.

use std::ops::ControlFlow;
use std::sync::Arc;

use metastore_data_dir::state_of;
use metastore_engine::Engine;
use metastore_snapshot::{Imported, RevisionBump, SnapshotFile, bump_revision, import};

use crate::change_times::ChangeTimes;
use crate::files::ArchiveReader;
use crate::replay::{AllRevisions, Replayed, compact_replayed, replay, replay_with_revisions};
use crate::selection::Target;

/// The changes that a restore applies after its snapshot.
pub struct ArchivedChanges {
    pub archive: ArchiveReader,
    /// The state at which the restore stops.
    pub target: Target,
}

/// What a restore is currently doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStage {
    Importing(Imported),
    /// The restore applies the changes after the snapshot, and has reached this revision.
    Replaying(i64),
    /// The restore removes the old revisions that the cluster had compacted.
    Compacting,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restored {
    /// The number of records in the snapshot, plus the number of revisions after it.
    pub records: u64,
    /// The newest revision.
    pub revision: i64,
    pub replayed: Option<Replayed>,
}

/// Imports the snapshot `source`, and applies the archive in `changes` up to its target. With
/// `bump`, the revision is then raised, as `--bump-revision` asks. `observe` is called regularly,
/// and can cancel the restore.
///
/// # Errors
/// A file is corrupt, changes are missing, or the restore was cancelled.
pub fn restore(
    engine: &Arc<dyn Engine>,
    source: &SnapshotFile,
    changes: Option<ArchivedChanges>,
    bump: Option<RevisionBump>,
    observe: &mut dyn FnMut(RestoreStage) -> ControlFlow<()>,
) -> anyhow::Result<Restored> {
    // The archived changes continue the snapshot's own revision, so it is raised only after them.
    let bump_on_import = if changes.is_some() { None } else { bump };
    let imported = import(source, &**engine, bump_on_import, &mut |progress| {
        observe(RestoreStage::Importing(progress))
    })?;
    let snapshot = imported.revision;

    let Some(ArchivedChanges { archive, target }) = changes else {
        return Ok(Restored {
            records: imported.records,
            revision: snapshot,
            replayed: None,
        });
    };

    let read = || archive.pieces();
    let replayed = replay(engine, snapshot, read, target, &mut |revision| {
        observe(RestoreStage::Replaying(revision))
    })?;

    let newest = replayed.revision;
    let revision = match bump {
        Some(bump) => bump_revision(&**engine, &imported, newest, bump)?,
        None => newest,
    };
    compact_replayed(engine, &mut || observe(RestoreStage::Compacting))?;

    Ok(Restored {
        records: imported.records + newest.abs_diff(snapshot),
        revision,
        replayed: Some(replayed),
    })
}

/// Restores as [`restore`] does, and also returns all records, including those that the cluster has
/// compacted since the snapshot. The engine itself may lack those.
///
/// # Errors
/// As for [`restore`].
pub fn restore_all_revisions(
    engine: &Arc<dyn Engine>,
    source: &SnapshotFile,
    changes: Option<ArchivedChanges>,
    observe: &mut dyn FnMut(RestoreStage) -> ControlFlow<()>,
) -> anyhow::Result<(Restored, AllRevisions)> {
    let imported = restore(engine, source, None, None, observe)?;
    let Some(ArchivedChanges { archive, target }) = changes else {
        let state = state_of(engine)?;
        let times = ChangeTimes::default();
        return Ok((imported, AllRevisions { state, times }));
    };

    let snapshot = imported.revision;
    let read = || archive.pieces();
    let (replayed, all) = replay_with_revisions(engine, snapshot, read, target, &mut |revision| {
        observe(RestoreStage::Replaying(revision))
    })?;
    let restored = Restored {
        records: imported.records + replayed.revision.abs_diff(snapshot),
        revision: replayed.revision,
        replayed: Some(replayed),
    };
    Ok((restored, all))
}
