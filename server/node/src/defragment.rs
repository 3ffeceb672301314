//! Serves etcd's request `Defragment`: releases the disk space of deleted rows in the engine, and
//! logs that with etcd's messages (`server/storage/backend/backend.go`).

use std::ops::ControlFlow;
use std::time::Instant;

use metastore_mvcc::{Store, human_size};

/// Defragments the engine, and blocks until that is done.
///
/// The fields that etcd has in these log lines contain the size that `Status` reports. Only a
/// compaction reduces that size, and a defragmentation does not. So the size on the disk is logged
/// too, to show the effect.
pub(crate) fn run(store: &Store) -> Result<(), metastore_engine::Error> {
    let engine = store.engine();
    let since = Instant::now();
    let before = store.logical_bytes();
    let disk_before = engine.disk_bytes();
    tracing::info!(
        current_db_size_bytes = before,
        current_db_size = human_size(before),
        current_db_size_in_use_bytes = before,
        current_db_size_in_use = human_size(before),
        disk_size_bytes = disk_before,
        "defragmenting"
    );

    engine.reclaim_space(&|progress| {
        tracing::debug!(
            done = progress.done,
            total = progress.total,
            "progress of the defragmentation"
        );
        ControlFlow::Continue(())
    })?;

    let after = store.logical_bytes();
    let disk_after = engine.disk_bytes();
    let difference = after.checked_signed_diff(before);
    tracing::info!(
        current_db_size_bytes_diff = difference,
        current_db_size_bytes = after,
        current_db_size = human_size(after),
        current_db_size_in_use_bytes_diff = difference,
        current_db_size_in_use_bytes = after,
        current_db_size_in_use = human_size(after),
        disk_size_bytes_diff = disk_after.checked_signed_diff(disk_before),
        disk_size_bytes = disk_after,
        took = ?since.elapsed(),
        "finished defragmenting directory"
    );
    Ok(())
}
