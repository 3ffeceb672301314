//! What `metastore snapshot` does with the directory of a member's `--backup-dir`.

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

/// More revisions than clients can have seen after the last backup.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

/// Times that one backup can restore.
#[derive(Serialize)]
struct WindowRow {
    backup: String,
    from: String,
    until: String,
    revision: i64,
    history: usize,
    /// Scripts read the revision as the last column, so a single history has none.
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

/// Selects the files for a target. Unless `bump` is 0, the revision is raised above all that the
/// backups have, and above `seen`.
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
        // The selection has compared the checksum.
        integrity: Integrity::Ignored,
        changes: Some(backup.changes),
        target: selected.target,
        bump: (by > 0).then_some(RevisionBump { by, seen }),
        _hold: Some(selected.hold),
    })
}

/// Writes the state at a target to a snapshot file, which all members of a cluster can restore.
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
