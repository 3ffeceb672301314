//! What `metastore snapshot` does with the directory of a member's `--backup-dir`.

use std::path::Path;

use anyhow::ensure;
use metastore_backup::catalog::{Backup, Catalog, Verified};
use metastore_change_archive::{RecoveryTarget, format_time};
use metastore_data_dir::snapshot::save_built;
use metastore_engine::Kind;
use metastore_snapshot::{Integrity, RevisionBump};
use serde::Serialize;

use super::print::{self, Format, Printable};
use super::progress::ProgressPrinter;
use super::recovery::{Recovery, describe_reached};

/// More revisions than clients can have seen after the last backup.
const DEFAULT_REVISION_BUMP: u64 = 1_000_000_000;

/// Times that one backup can restore.
#[derive(Serialize)]
struct WindowRow {
    backup: String,
    from: String,
    until: String,
    revision: i64,
}

impl Printable for WindowRow {
    fn row(&self) -> Vec<(&'static str, String)> {
        vec![
            ("Backup", self.backup.clone()),
            ("From", self.from.clone()),
            ("Until", self.until.clone()),
            ("Revision", self.revision.to_string()),
        ]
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
    let rows = backups.iter().flat_map(|verified| {
        verified.coverage.windows.iter().map(|window| WindowRow {
            backup: verified.backup.name.clone(),
            from: format_time(window.from_ms),
            until: format_time(window.until_ms),
            revision: window.revision,
        })
    });
    print::print_list(format, &Vec::from_iter(rows));
    let damage = Vec::from_iter(backups.iter().filter_map(Verified::describe_damage));
    ensure!(damage.is_empty(), "{}", damage.join("\n"));
    Ok(())
}

/// Selects the files for a target. Unless `bump` is 0, the revision is raised above all that the backups have, and above `seen`.
pub(super) fn select(
    directory: &Path,
    target: RecoveryTarget,
    bump: Option<u64>,
    seen: i64,
    progress: &ProgressPrinter,
) -> anyhow::Result<Recovery> {
    let catalog = Catalog::open(directory)?;
    let report = |backup: &Backup| progress.report(|| format!("verifying {}", backup.name));
    let selected = catalog.select(target, &report)?;
    let other_history = catalog.find_other_history(&selected);
    let backup = selected.backup;
    progress.print(&format!("restoring the backup {}", backup.name));
    if let Some(Backup { name, .. }) = other_history {
        progress.print(&format!(
            "warning: the revision went back after the backup {name}, so the member has started with other or no data: for the \
             earlier data, pass a time of that backup to --until-time"
        ));
    }
    let by = bump.unwrap_or(DEFAULT_REVISION_BUMP);
    let seen = seen.max(catalog.highest_revision());
    Ok(Recovery {
        snapshot: backup.snapshot,
        // The selection has compared the checksum.
        integrity: Integrity::Ignored,
        changes: Some(backup.changes),
        target,
        bump: (by > 0).then_some(RevisionBump { by, seen }),
    })
}

/// Writes the state at a target to a snapshot file, which all members of a cluster can restore.
pub(super) fn save(
    directory: &Path,
    target: RecoveryTarget,
    bump: Option<u64>,
    file: &Path,
) -> anyhow::Result<()> {
    let progress = ProgressPrinter::install()?;
    let recovery = select(directory, target, bump, 0, &progress)?;
    let (snapshot, archive) = recovery.open(&progress)?;
    let kind = if cfg!(feature = "rocksdb") {
        Kind::RocksDb
    } else {
        Kind::Memory
    };
    let restored = save_built(kind, file, |engine| {
        recovery.restore(engine, &snapshot, archive, &progress)
    })?;
    let revision = restored.revision;
    progress.print(&describe_reached(restored.replayed, revision, file));
    progress.print(&format!("saved revision {revision} to {}", file.display()));
    Ok(())
}
