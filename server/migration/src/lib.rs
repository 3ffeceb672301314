//! Implements `metastore migrate`, which copies the data of a running etcd, the source. It imports
//! a snapshot, and then follows every change until the user has stopped the source's clients.
//!
//! Guarantees that the result equals the source, revision by revision: at the end both have the
//! same `HashKV`. The source is only read.

mod changes;
mod source;

use std::cell::RefCell;
use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use metastore_engine::{Batch, Engine};
use metastore_mvcc::{CompactionState, Store, put_compaction_state};
use metastore_proto::etcdserverpb::{HashKvResponse, SnapshotResponse};
use metastore_snapshot::{Imported, Integrity, SnapshotFile, import, read_auth};
use metastore_state_machine::exported_state::{AuthState, clear_leases, put_lease};
use metastore_transport::remote::explain;
use tokio::runtime::Runtime;
use tonic::{Code, Status};

pub use changes::{WatchedChanges, record_of};
use metastore_data_dir::check_free_space;
pub use source::{AuthStatus, SourceCluster};

/// Interval between two checks of whether to stop, while no change arrives.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause before the next request to the source after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// At the end of a migration, the source must have had no write for this time.
const REQUIRED_IDLE_TIME: Duration = Duration::from_secs(2);

/// The progress of the migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stage {
    /// The source's snapshot is being downloaded, and this many bytes have arrived.
    Downloading(u64),
    /// The snapshot is being imported into the engine.
    Importing(Imported),
    /// Changes are being copied, and this is the newest copied revision.
    Replicating(i64),
    /// The source does not respond, for this reason. The migration tries again.
    SourceUnreachable(String),
    /// The source is still being written to, although its clients should have been stopped. This is
    /// its newest revision.
    SourceStillWritten(i64),
}

/// What the caller wants the migration to do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MigrationControl {
    /// Continue to follow the source.
    Continue,
    /// The clients have been stopped: copy the rest and finish.
    Finish,
    Abort,
}

impl MigrationControl {
    /// Returns whether a step that cannot be finished early, such as the download, should continue.
    fn control_flow(self) -> ControlFlow<()> {
        match self {
            Self::Abort => ControlFlow::Break(()),
            Self::Continue | Self::Finish => ControlFlow::Continue(()),
        }
    }
}

/// Called regularly with the progress. Returns what to do.
pub type StageCallback<'o> = dyn FnMut(Stage) -> MigrationControl + 'o;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationResult {
    /// The source's newest revision.
    pub revision: i64,
    /// The `HashKV` that both the source and the copy have.
    pub hash: u32,
    /// The source's users and roles.
    pub users: AuthState,
}

/// Copies `source` into an empty engine and follows its changes, until `observe` requests the end
/// and everything has been copied. `scratch` is a directory for the downloaded snapshot.
///
/// # Errors
/// The source cannot be read, it has compacted changes that were not copied yet, or the hashes
/// differ.
pub fn migrate(
    runtime: &Runtime,
    source: &mut SourceCluster,
    scratch: &Path,
    engine: &Arc<dyn Engine>,
    observe: &mut StageCallback<'_>,
) -> anyhow::Result<MigrationResult> {
    // Try the requests of the end first, so that a problem with them shows before the user stops
    // the clients.
    try_each_member(source, observe, |source, _| {
        runtime.block_on(source.try_final_requests())
    })?;

    let file = scratch.join("source.db");
    // The disk needs space for two copies: the file, and the engine that is filled from it.
    let snapshot = try_each_member(source, observe, |source, observe| {
        fetch(runtime, source, &file, 2, observe)
    })?;
    let mut users = read_auth(&snapshot)?;
    let mut report_progress = |progress| observe(Stage::Importing(progress)).control_flow();
    let imported = import(&snapshot, &**engine, None, &mut report_progress)?;
    drop(snapshot);

    // Follow the changes until the source has been idle for a while.
    let mut changes = WatchedChanges::after(imported.revision);
    let (hash, leases) = loop {
        let target = catch_up(runtime, source, &mut changes, engine, observe)?;
        std::thread::sleep(REQUIRED_IDLE_TIME);
        // The leases are requested before the revision. If a lease with keys ends in between, their
        // deletion raises the revision, and the loop runs again.
        let leases = call_any_member(source, observe, |source, _| {
            runtime.block_on(source.leases())
        })?;
        let newest = call_any_member(source, observe, |source, _| {
            runtime.block_on(source.revision())
        })?;
        if newest == target.hash_revision {
            break (target, leases);
        }
        observe(Stage::SourceStillWritten(newest));
    };

    // Only a snapshot contains the password hashes, so a new one is needed if they may have changed
    // since the first. etcd 3.4 cannot report that (`None`), so it is always asked for a new one.
    let auth_status = call_any_member(source, observe, |source, _| {
        runtime.block_on(source.auth_status())
    })?;
    let in_snapshot = AuthStatus {
        is_enabled: users.enabled,
        revision: users.revision,
    };
    if auth_status != Some(in_snapshot) {
        users = call_any_member(source, observe, |source, observe| {
            Ok(read_auth(&fetch(runtime, source, &file, 1, observe)?)?)
        })?;
    }

    let mut batch = Batch::new();
    // A watch does not report leases, which are created and deleted without a new revision. So the
    // final list replaces those of the snapshot.
    clear_leases(&mut batch);
    for lease in leases {
        put_lease(&mut batch, lease);
    }
    users.put_into(&mut batch);
    engine.write(&batch)?;

    compare_hashes(engine, &hash)?;
    Ok(MigrationResult {
        revision: hash.hash_revision,
        hash: hash.hash,
        users,
    })
}

/// Downloads a snapshot to a file. Requires free disk space for `factor` times its size.
fn fetch(
    runtime: &Runtime,
    source: &mut SourceCluster,
    path: &Path,
    factor: u64,
    observe: &mut StageCallback<'_>,
) -> anyhow::Result<SnapshotFile> {
    let mut file = File::create(path)?;
    let mut fetched = 0;
    let stream = runtime.block_on(source.snapshot());
    let mut stream = stream.context("fetch a snapshot")?;

    while let Some(response) = runtime.block_on(stream.message())? {
        if fetched == 0 {
            let bytes = required_bytes(&response, factor);
            check_free_space(path.parent().unwrap_or(path), bytes)?;
        }
        file.write_all(&response.blob)?;
        fetched += response.blob.len() as u64;
        ensure!(
            observe(Stage::Downloading(fetched)) != MigrationControl::Abort,
            "interrupted"
        );
    }

    file.sync_all()?;
    // The download is complete, but the user can still cancel while the file is verified.
    let observe = RefCell::new(observe);
    let report = |_| (observe.borrow_mut())(Stage::Downloading(fetched)).control_flow();
    Ok(SnapshotFile::open(path, Integrity::Required, &report)?)
}

/// Returns the disk space for `factor` times the snapshot that begins with `first`.
fn required_bytes(first: &SnapshotResponse, factor: u64) -> u64 {
    let bytes = first
        .remaining_bytes
        .saturating_add(first.blob.len() as u64);
    bytes.saturating_mul(factor)
}

/// Applies changes until the caller requests the end. It then asks the source for its hash, applies
/// the changes up to the revision of that hash, and returns the hash.
fn catch_up(
    runtime: &Runtime,
    source: &mut SourceCluster,
    changes: &mut WatchedChanges,
    engine: &Arc<dyn Engine>,
    observe: &mut StageCallback<'_>,
) -> anyhow::Result<HashKvResponse> {
    let mut watch = None;
    let mut target: Option<HashKvResponse> = None;
    let mut retries = Retries::default();

    loop {
        match observe(Stage::Replicating(changes.complete_through())) {
            MigrationControl::Abort => bail!("interrupted"),
            MigrationControl::Finish if target.is_none() => {
                // The revision 0 asks for the hash of the newest revision.
                match runtime.block_on(source.hash_kv(0)) {
                    Ok(hash) => target = Some(hash),
                    Err(error) => retries.next_member(source, error, observe)?,
                }
            }
            MigrationControl::Finish | MigrationControl::Continue => {}
        }

        if let Some(target) = &target
            && changes.complete_through() >= target.hash_revision
        {
            return Ok(*target);
        }

        let stream = match &mut watch {
            Some(stream) => stream,
            none => match runtime.block_on(source.watch(changes.complete_through() + 1)) {
                Ok(stream) => none.insert(stream),
                Err(error) => {
                    retries.next_member(source, error, observe)?;
                    continue;
                }
            },
        };

        let next =
            runtime.block_on(async { tokio::time::timeout(POLL_INTERVAL, stream.message()).await });
        match next {
            // No response has arrived within the interval.
            Err(_) => {}
            Ok(Ok(Some(response))) => {
                let mut batch = Batch::new();
                changes.apply_response(&response, &mut batch)?;
                engine.write(&batch)?;
                // The watch makes progress, so earlier errors no longer count.
                if !response.events.is_empty() {
                    retries = Retries::default();
                }
            }
            Ok(result) => {
                let error = match result {
                    Ok(_) => Status::unavailable("the watch has ended").into(),
                    Err(status) => status.into(),
                };
                changes.watch_restarted();
                watch = None;
                retries.next_member(source, error, observe)?;
            }
        }
    }
}

/// Calls each member of the source at most once, until one call succeeds. It does not retry for
/// longer, because the cause may be a wrong password, or the local disk.
fn try_each_member<T>(
    source: &mut SourceCluster,
    observe: &mut StageCallback<'_>,
    mut call: impl FnMut(&mut SourceCluster, &mut StageCallback<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    for _ in 1..source.members() {
        match call(source, observe) {
            Ok(value) => return Ok(value),
            Err(error) => retry_next_member(source, &error, observe)?,
        }
    }
    call(source, observe)
}

/// Tries one member of the source after another until one responds, the error is permanent, or the
/// caller cancels.
fn call_any_member<T>(
    source: &mut SourceCluster,
    observe: &mut StageCallback<'_>,
    mut call: impl FnMut(&mut SourceCluster, &mut StageCallback<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut retries = Retries::default();
    loop {
        match call(source, observe) {
            Ok(value) => return Ok(value),
            Err(error) => retries.next_member(source, error, observe)?,
        }
    }
}

/// Counts the errors of one request that a retry cannot fix.
#[derive(Default)]
struct Retries {
    permanent_errors: usize,
}

impl Retries {
    /// Continues with the next member. Returns the error instead if there have been as many
    /// permanent errors as the source has members.
    fn next_member(
        &mut self,
        source: &mut SourceCluster,
        error: anyhow::Error,
        observe: &mut StageCallback<'_>,
    ) -> anyhow::Result<()> {
        if !is_transient(&error) {
            self.permanent_errors += 1;
        }
        if self.permanent_errors >= source.members() {
            return Err(error);
        }
        retry_next_member(source, &error, observe)
    }
}

/// Returns whether an error can end by itself, as when the source is unreachable, overloaded or
/// without a leader. Errors of the local disk, of permissions and of unsupported requests cannot.
fn is_transient(error: &anyhow::Error) -> bool {
    let status = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<Status>());
    status.is_some_and(|status| {
        !matches!(
            status.code(),
            Code::Unimplemented
                | Code::PermissionDenied
                | Code::InvalidArgument
                | Code::FailedPrecondition
                | Code::OutOfRange
                | Code::DataLoss
        )
    })
}

/// Continues with the next member of the source after a pause, unless the caller cancels.
fn retry_next_member(
    source: &mut SourceCluster,
    error: &anyhow::Error,
    observe: &mut StageCallback<'_>,
) -> anyhow::Result<()> {
    let control = observe(Stage::SourceUnreachable(explain(error)));
    ensure!(control != MigrationControl::Abort, "interrupted");
    std::thread::sleep(RETRY_INTERVAL);
    source.use_next_endpoint();
    Ok(())
}

/// Schedules a compaction of the engine at the source's compact revision, and returns an error
/// unless the engine then has the source's hash.
pub fn compare_hashes(
    engine: &Arc<dyn Engine>,
    source_hash: &HashKvResponse,
) -> anyhow::Result<()> {
    let mut batch = Batch::new();
    put_compaction_state(
        &mut batch,
        CompactionState {
            scheduled: source_hash.compact_revision,
            // -1 leaves the engine's own record of the finished compaction as it is, however far
            // the source has got with its compaction.
            finished: -1,
        },
    );
    engine.write(&batch)?;

    let (store, writer) = Store::open(engine.clone(), metastore_mvcc::Options::default())?;
    let local_hash = store.hash_kv(source_hash.hash_revision)?;
    drop((store, writer));

    ensure!(
        (local_hash.hash, local_hash.compact_revision)
            == (source_hash.hash, source_hash.compact_revision),
        "the hash at revision {} is {} and the source's is {}",
        source_hash.hash_revision,
        local_hash.hash,
        source_hash.hash
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_of_an_unavailable_source_are_retried_without_a_limit() {
        for (code, expected) in [
            (Code::Unavailable, true),
            (Code::Unimplemented, false),
            (Code::PermissionDenied, false),
        ] {
            let error = anyhow::Error::new(Status::new(code, "")).context("fetch a snapshot");
            assert_eq!(is_transient(&error), expected, "{code:?}");
        }
        let full_disk = std::io::Error::from(std::io::ErrorKind::StorageFull);
        assert!(!is_transient(&full_disk.into()));
    }

    #[test]
    fn any_size_of_a_snapshot_is_accepted() {
        let first = |remaining_bytes| SnapshotResponse {
            remaining_bytes,
            blob: vec![7; 10].into(),
            ..SnapshotResponse::default()
        };
        assert_eq!(required_bytes(&first(20), 2), 60);
        assert_eq!(required_bytes(&first(u64::MAX), 2), u64::MAX);
    }
}
