//! `metastore backup --verify`: restores each finished backup into a scratch directory, on a thread
//! of its own, and logs one line with the result.
//!
//! A backup counts as verified only if the restored data has a hash that the cluster has computed.
//! No restore is begun that would use the reserve of the disk, which is the space that the backups
//! leave free.

use std::fs::{self, DirBuilder};
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Instant;

use anyhow::{Context, ensure};
use metastore_change_archive::{ArchiveReader, ArchivedChanges, Replayed, Target, restore};
use metastore_engine::Kind;
use metastore_files::Space;
use metastore_snapshot::{Integrity, SnapshotFile};

use crate::cluster::ClusterMetrics;
use crate::hold::Hold;
use crate::layout::{Backup, SCRATCH_DIRECTORY};
use crate::retention::{Disk, Limits};

const MAX_QUEUED_BACKUPS: usize = 8;
/// The engine needs this multiple of a backup's size while it merges its files.
const SPACE_FACTOR: u64 = 2;

pub(crate) struct Verifier {
    queue: SyncSender<(Backup, io::Result<Hold>)>,
    metrics: Arc<ClusterMetrics>,
}

impl Verifier {
    /// Starts the thread. A process that stops does not wait for it, and the next process deletes
    /// the scratch directory.
    pub(crate) fn start(
        engine: Kind,
        limits: Limits,
        metrics: Arc<ClusterMetrics>,
    ) -> io::Result<Self> {
        let (queue, backups) = sync_channel(MAX_QUEUED_BACKUPS);
        let verifier = Self {
            queue,
            metrics: metrics.clone(),
        };

        let thread = std::thread::Builder::new().name("backup-verify".into());
        thread.spawn(move || {
            for (backup, hold) in backups {
                let since = Instant::now();
                let result = hold.map_err(anyhow::Error::from);
                let result = result.and_then(|_hold| verify(&backup, engine, &limits));
                report(&metrics, &backup, result, since);
            }
        })?;
        Ok(verifier)
    }

    /// Queues a backup whose archive has ended. The backup is held, and so is not deleted, until it
    /// has been verified.
    pub(crate) fn add(&self, backup: &Backup) {
        let hold = Hold::acquire(&backup.snapshot);
        if self.queue.try_send((backup.clone(), hold)).is_err() {
            self.metrics.unverified.inc();
            tracing::warn!(
                backup = backup.name,
                "skipped the verification of a backup, because too many others wait for theirs"
            );
        }
    }
}

/// Restores a backup into the scratch directory, and deletes that directory again. The restore
/// compares the hashes that the archive has.
fn verify(backup: &Backup, engine: Kind, limits: &Limits) -> anyhow::Result<Replayed> {
    let snapshot = SnapshotFile::open(&backup.snapshot, Integrity::Required, &|_| {
        ControlFlow::Continue(())
    })?;
    let archive = ArchiveReader::open(&backup.changes)?;
    let bytes = snapshot.bytes() + archive.bytes;
    check_space(&backup.changes, bytes.saturating_mul(SPACE_FACTOR), limits)?;

    let scratch = backup.snapshot.with_file_name(SCRATCH_DIRECTORY);
    DirBuilder::new()
        .mode(0o700)
        .create(&scratch)
        .with_context(|| scratch.display().to_string())?;

    let restore_copy = || {
        let engine = metastore_engine::open(engine, &scratch, Default::default())?;
        let target = Target::default();
        let changes = Some(ArchivedChanges { archive, target });
        restore(&engine, &snapshot, changes, None, &mut |_| {
            ControlFlow::Continue(())
        })
    };
    let restored = restore_copy();
    let deleted = fs::remove_dir_all(&scratch);

    let replayed = restored?.replayed.context("no changes were restored")?;
    deleted.with_context(|| format!("delete {}", scratch.display()))?;
    Ok(replayed)
}

/// Fails unless the file system of `path` has `needed_bytes` free above the reserve.
fn check_space(path: &Path, needed_bytes: u64, limits: &Limits) -> anyhow::Result<()> {
    let Space { bytes, free_bytes } = Space::of_path(path)?;
    let disk = Disk {
        bytes,
        free_bytes,
        is_shared: false,
    };
    let available_bytes = free_bytes.saturating_sub(disk.reserve(limits));
    ensure!(
        needed_bytes <= available_bytes,
        "its copy needs {} MiB, and the disk has {} MiB above --backup-reserve-bytes",
        needed_bytes.div_ceil(1 << 20),
        available_bytes >> 20
    );
    Ok(())
}

/// Logs and counts the result of a verification that began at `since`.
fn report(
    metrics: &ClusterMetrics,
    backup: &Backup,
    result: anyhow::Result<Replayed>,
    since: Instant,
) {
    let backup = &backup.name;
    let replayed = match result {
        Ok(replayed) => replayed,
        Err(error) => {
            metrics.unverified.inc();
            let error = format!("{error:#}");
            tracing::error!(backup, error, "failed to verify a backup");
            return;
        }
    };

    let revision = replayed.revision;
    let replayed_revisions = revision - replayed.snapshot;
    let took = since.elapsed();
    if let Some(hash_revision) = replayed.hash_revision {
        metrics.verified.inc();
        tracing::info!(
            backup,
            replayed_revisions,
            revision,
            hash_revision,
            ?took,
            "verified a backup: restored, it has the hash of the cluster"
        );
    } else {
        metrics.unverified.inc();
        tracing::warn!(
            backup,
            replayed_revisions,
            revision,
            ?took,
            "restored a backup, but it has no hash of the cluster to compare"
        );
    }
}
