//! Archives the changes of one backup of a cluster that is reached through the network. The thread
//! of an archiver runs [`archive`].
//!
//! An archive has only one history. Changes are taken either from the connection that has delivered
//! the snapshot, or from a member whose hash equals that of the backup at the backup's last
//! revision. Less evidence would not do: a restore keeps the ids and revisions of a cluster, and
//! the restored cluster can repeat the last change.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use metastore_change_archive::{
    ArchiveProgress, ArchiveReader, ChangeSource, FailedSide, HistoryLost, LossKind,
    ProgressCallback, archive_changes, hash_archived,
};
use metastore_migration::SourceCluster;
use metastore_proto::etcdserverpb::{HashKvResponse, WatchResponse};
use metastore_snapshot::{Integrity, SnapshotFile};
use metastore_state_machine::Lease;
use metastore_throttle::Throttle;
use tokio::time::sleep;
use tonic::Streaming;

use super::connection::{Connection, REQUEST_TIMEOUT, is_out_of_range};
use crate::errors::LOG_INTERVAL;
use crate::retention::marks::MIN_RAISED_REVISIONS;
use crate::source::{ArchiveRequest, STOP_TIMEOUT, Start, WRITE_INTERVAL};

/// The timeout for a hash. It is long because a member reads all its keys to compute one.
const HASH_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout for the last hash of an archive. It is shorter, because the thread of the backups
/// waits for that hash.
const FINAL_HASH_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether an archive gets a hash at its end. It always gets one at its beginning, and once an
/// hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FinalHash {
    Never,
    /// The archive gets a hash when the next backup takes over, so that a verification covers all
    /// its changes.
    AtHandover,
}

/// Archives changes until `request.stop` is cancelled. Succeeds only if the archive has all changes
/// up to that moment.
pub(super) async fn archive(
    connection: Arc<Connection>,
    request: &ArchiveRequest,
    final_hash: FinalHash,
    observe: &mut ProgressCallback<'_>,
) -> anyhow::Result<()> {
    let mut changes = ClusterChanges {
        connection,
        request,
        final_hash,
        // A new backup uses the connection that delivers its snapshot, so only a resumed one needs
        // a comparison of hashes.
        is_confirmed: Cell::new(request.start != Start::Resume),
        revision_after_stop: Cell::new(None),
    };

    let mut throttle = Throttle::new(LOG_INTERVAL);
    let mut observe = |update| match update {
        // The caller would count this failure in the metric of errors, which is meant for failures
        // of the directory. So it is logged here, and the caller only sees `Idle`. A member that is
        // down shows in the metric of the lag.
        ArchiveProgress::Retrying(failure) if failure.side == FailedSide::Source => {
            if !request.stop.is_cancelled() && throttle.try_pass(Instant::now()) {
                tracing::warn!(
                    error = failure.message,
                    "failed to watch the cluster; trying the next endpoint"
                );
            }
            observe(ArchiveProgress::Idle)
        }
        update => observe(update),
    };

    let archive = &request.archive;
    archive_changes(
        &mut changes,
        archive,
        request.after(),
        WRITE_INTERVAL,
        &mut observe,
    )
    .await?;

    let archived = archive.last_revision()?;
    let revision = changes.revision_after_stop.get();
    ensure!(
        changes.is_confirmed.get() && revision.is_some_and(|revision| revision <= archived),
        "the archiver has stopped at revision {archived}, and the cluster may have later changes"
    );
    Ok(())
}

/// Returns the last part of the names of a cluster's backups: the low 32 bits of the cluster id.
pub(super) fn log_id_of(cluster_id: u64) -> u32 {
    cluster_id as u32
}

/// The cluster, as the source of changes for one archive.
struct ClusterChanges<'r> {
    connection: Arc<Connection>,
    request: &'r ArchiveRequest,
    final_hash: FinalHash,
    /// Whether the member of this connection is known to have the history of the backup.
    is_confirmed: Cell<bool>,
    /// The revision that the first linearizable read after the stop has returned. The archive is
    /// complete if it reaches this revision.
    revision_after_stop: Cell<Option<i64>>,
}

impl ClusterChanges<'_> {
    /// Sends a small request. Once the archiver was told to stop, it waits for the response only
    /// for `STOP_TIMEOUT`.
    async fn call<T>(
        &self,
        send: impl AsyncFn(&SourceCluster) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let stopped = async {
            self.request.stop.cancelled().await;
            sleep(STOP_TIMEOUT).await;
        };
        tokio::select! {
            result = self.connection.call(REQUEST_TIMEOUT, send) => result,
            () = stopped => bail!("{} does not respond", self.connection.endpoint()),
        }
    }

    /// Returns the error for the case that the member's hash cannot be compared with that of the
    /// backup.
    ///
    /// Usually the error is `Unverifiable`, which only ends the archive. But a cluster with another
    /// id may never have had the backup's data. The error is then `Diverged`, so that the retention
    /// keeps the backup as a last copy. The error stays `Unverifiable` if the cluster's revision is
    /// so far ahead that a restore must have raised it.
    async fn judge_unverifiable(
        &self,
        archived: i64,
        cause: String,
    ) -> anyhow::Result<HistoryLost> {
        let status = self.call(async |client| client.status().await).await?;
        let header = status.header.context("a response without a header")?;
        let is_raised = header.revision.saturating_sub(archived) >= MIN_RAISED_REVISIONS;
        if log_id_of(header.cluster_id) == self.request.name.log_id || is_raised {
            return Ok(HistoryLost::new(LossKind::Unverifiable, cause));
        }

        tracing::warn!(
            backup = self.request.backup.name,
            "backup-cluster-id-suffix" = format!("{:08x}", self.request.name.log_id),
            "cluster-id" = format!("{:x}", header.cluster_id),
            endpoint = self.connection.endpoint(),
            "the last backup is of a cluster with another id, and is kept as another history; \
             unless you have restored the cluster, check --from and --into"
        );
        let message = "the cluster has another id".to_owned();
        Ok(HistoryLost::new(LossKind::Diverged, message))
    }

    /// Computes the hash of the backup's files for the same range of revisions as `other`, the hash
    /// of a member.
    fn hash_backup(&self, other: &HashKvResponse) -> anyhow::Result<u32> {
        let unless_exiting = |_| {
            if self.request.exit.is_cancelled() {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };

        // The checksum is required, because a damaged file would give another hash, and that would
        // look as if the cluster had lost data.
        let backup = &self.request.backup;
        let snapshot = SnapshotFile::open(&backup.snapshot, Integrity::Required, &unless_exiting)?;
        let archive = ArchiveReader::open(&backup.changes)?;
        hash_archived(&snapshot, &archive, other, &unless_exiting)
    }
}

impl ChangeSource for ClusterChanges<'_> {
    type Watch = Streaming<WatchResponse>;

    async fn watch(&self, revision: i64) -> anyhow::Result<Self::Watch> {
        self.call(async |client| client.watch(revision).await).await
    }

    async fn revision_range(&self, compacted: i64) -> anyhow::Result<(i64, i64)> {
        let is_after_stop = self.request.stop.is_cancelled();
        let (compacted, newest) = self
            .call(async |client| client.revision_range(compacted).await)
            .await?;
        if is_after_stop && self.revision_after_stop.get().is_none() {
            self.revision_after_stop.set(Some(newest));
        }
        Ok((compacted, newest))
    }

    async fn existing_leases(&self, ids: &[i64]) -> anyhow::Result<Vec<Lease>> {
        self.call(async |client| client.existing_leases(ids.iter().copied()).await)
            .await
    }

    async fn hash_kv(&self, revision: i64) -> anyhow::Result<HashKvResponse> {
        let send = async |client: &SourceCluster| client.hash_kv(revision).await;
        self.connection.call(HASH_TIMEOUT, send).await
    }

    /// Fails unless the member has the history of the backup, which ends at the revision
    /// `archived`. The hashes are compared once for each new connection.
    async fn confirm_history(&self, archived: i64) -> anyhow::Result<()> {
        if self.is_confirmed.get() {
            return Ok(());
        }
        let lost = |kind, message| Err(HistoryLost::new(kind, message).into());

        let hash = self
            .request
            .exit
            .run_until_cancelled(self.hash_kv(archived));
        let hash = match hash.await.context("the process stops")? {
            Err(error) if is_out_of_range(&error) => {
                // "Out of range" cannot mean a future revision here, because the archiver has
                // already checked that the cluster has reached `archived`.
                let message = format!("the cluster has compacted revision {archived}");
                return Err(self.judge_unverifiable(archived, message).await?.into());
            }
            result => result?,
        };

        match self.hash_backup(&hash) {
            Ok(own) if own == hash.hash => {}
            Ok(_) => {
                let endpoint = self.connection.endpoint();
                let message = format!("{endpoint} has another hash at revision {archived}");
                return lost(LossKind::Diverged, message);
            }
            Err(error) => {
                let message =
                    format!("the hash at revision {archived} cannot be compared: {error:#}");
                return Err(self.judge_unverifiable(archived, message).await?.into());
            }
        }

        // The cluster has the data. But if it has a new id, this backup still ends here. The name
        // of the next backup has the new id, and a restore accepts two backups whose changes
        // overlap only if their names have the same id.
        let log_id = hash.header.map(|header| log_id_of(header.cluster_id));
        if log_id != Some(self.request.name.log_id) {
            return lost(
                LossKind::Unverifiable,
                "the cluster has a new id".to_owned(),
            );
        }

        tracing::info!(
            backup = self.request.backup.name,
            endpoint = self.connection.endpoint(),
            revision = archived,
            "continuing a backup, because the member has its hash"
        );
        self.is_confirmed.set(true);
        Ok(())
    }

    async fn final_hash(&self) -> Option<HashKvResponse> {
        if self.final_hash == FinalHash::Never {
            return None;
        }
        // The revision 0 asks for the hash of the newest revision.
        let send = async |client: &SourceCluster| client.hash_kv(0).await;
        let hash = self.connection.call(FINAL_HASH_TIMEOUT, send);
        self.request.exit.run_until_cancelled(hash).await?.ok()
    }

    fn use_next_endpoint(&mut self) {
        self.connection = self.connection.next();
        self.is_confirmed.set(false);
    }
}
