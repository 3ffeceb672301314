//! The parts of `metastore snapshot status`, `restore` and `save` that read a directory of backups
//! instead of a single snapshot file. Such a directory is written by `--backup-dir` or by
//! `metastore backup`.

use std::path::Path;

use anyhow::ensure;
use metastore_backup::catalog::{Backup, Catalog, Verified, find_histories};
use metastore_change_archive::{Target, format_time};
use metastore_data_dir::snapshot::save_built;
use metastore_engine::Kind;
use metastore_snapshot::{Integrity, RevisionBump};
use serde::Serialize;
use serde_json::{Value, json};

use super::print::{self, Format, Printable};
use super::progress::ProgressPrinter;
use super::recovery::{Recovery, describe_reached, report_reached};

/// The default of `--bump-revision` for backups. It is more than the number of revisions that
/// clients can have seen after the last backup.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

/// A row of `snapshot status`: a range of times without a gap that one backup can restore.
#[derive(Serialize)]
struct WindowRow {
    backup: String,
    from: String,
    until: String,
    /// The revision at the end of the range.
    revision: i64,
    /// The number of the history to which the range belongs, from 1, as `--history` takes it.
    history: usize,
    /// Whether the printed row has a column for `history`. Scripts expect the revision in the last
    /// column, so the history is appended only if the backups have several histories.
    #[serde(skip)]
    has_history_column: bool,
}

impl Printable for WindowRow {
    fn row(&self) -> Vec<(&'static str, String)> {
        let mut row = vec![
            ("Backup", self.backup.clone()),
            ("From", self.from.clone()),
            ("Until", self.until.clone()),
            ("Revision", self.revision.to_string()),
        ];
        if self.has_history_column {
            row.push(("History", self.history.to_string()));
        }
        row
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        self.row()
    }
}

/// Prints the times that can be restored, and then fails if a backup is damaged.
pub(super) fn status(directory: &Path, format: Format) -> anyhow::Result<()> {
    let progress = ProgressPrinter::install()?;
    let report = |backup: &Backup| progress.report(|| format!("verifying {}", backup.name));
    let backups = Catalog::open(directory)?.verify(&report)?;
    let histories = find_histories(&backups);

    let mut rows = Vec::new();
    for (number, history) in (1..).zip(&histories) {
        rows.extend(history.windows().iter().map(|window| WindowRow {
            // Each backup has one change archive, and `part.archive` is its index in `backups`.
            backup: backups[window.part.archive].backup.name.clone(),
            from: format_time(window.from_ms),
            until: format_time(window.until_ms),
            revision: window.revision,
            history: number,
            has_history_column: histories.len() > 1,
        }));
    }

    print::print_list(format, &rows);
    if histories.len() > 1 {
        progress.print(&format!(
            "the backups have {} histories, as after a member has returned with older or no data: \
             the last column has the number for --history",
            histories.len()
        ));
    }

    let damage = Vec::from_iter(backups.iter().filter_map(Verified::describe_damage));
    ensure!(damage.is_empty(), "{}", damage.join("\n"));
    Ok(())
}

/// Selects the backup that can restore a target.
///
/// `bump` and `seen` are the values of `--bump-revision` and `--seen-revision`. Unless `bump` is 0,
/// the restore will raise the revision: it adds `bump` to `seen` or to the highest revision in any
/// of the backups, whichever is greater.
pub(super) fn select(
    directory: &Path,
    target: Target,
    bump: Option<u64>,
    seen: i64,
    progress: &ProgressPrinter,
) -> anyhow::Result<Recovery> {
    let catalog = Catalog::open(directory)?;
    let report = |backup: &Backup| progress.report(|| format!("verifying {}", backup.name));
    let selected = catalog.select(target, &report)?;

    let backup = selected.backup;
    progress.print(&format!("restoring the backup {}", backup.name));
    if selected.histories > 1 {
        progress.print(&format!(
            "warning: the backups have {} histories, and this is history {}; `metastore snapshot \
             status` shows all",
            selected.histories, selected.history
        ));
    }

    let by = bump.unwrap_or(DEFAULT_REVISION_BUMP);
    let seen = seen.max(catalog.highest_revision());
    Ok(Recovery {
        snapshot: backup.snapshot,
        // The selection has already verified the checksum of the snapshot.
        integrity: Integrity::Ignored,
        changes: Some(backup.changes),
        target: selected.target,
        bump: (by > 0).then_some(RevisionBump { by, seen }),
        _hold: Some(selected.hold),
    })
}

/// Writes the state at a target to a snapshot file, which all members of a cluster can restore.
/// Returns the report for `--write-out json`.
pub(super) fn save(
    directory: &Path,
    target: Target,
    bump: Option<u64>,
    file: &Path,
) -> anyhow::Result<Value> {
    let progress = ProgressPrinter::install()?;
    let recovery = select(directory, target, bump, 0, &progress)?;
    let (snapshot, archive) = recovery.open(&progress)?;

    let kind = if cfg!(feature = "rocksdb") {
        Kind::RocksDb
    } else {
        Kind::Memory
    };
    // `save_built` lets the closure fill a temporary engine, and saves that as the file.
    let restored = save_built(kind, file, snapshot.storage_version(), |engine| {
        recovery.restore(engine, &snapshot, archive, &progress)
    })?;

    let revision = restored.revision;
    progress.print(&describe_reached(restored.replayed, revision, file));
    progress.print(&format!("saved revision {revision} to {}", file.display()));
    Ok(json!({
        "file": file.to_string_lossy(),
        "revision": revision,
        "reached": restored.replayed.map(report_reached),
    }))
}
