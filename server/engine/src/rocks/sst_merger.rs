//! Merges small SST files of the RocksDB engine and reclaims disk space, in a separate thread. The
//! engine reports each flush, and every few flushes wake the thread for a *check*, in which it
//! looks for such work.
//!
//! Each flush creates one SST file in each column family. The rows are appended in order, so
//! RocksDB moves these files to lower levels without ever merging them. This thread merges adjacent
//! small files, about one full-size file's worth at a time, and never rewrites files of full size.
//! If many rows were deleted, it also reclaims their disk space.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use rocksdb::{BottommostLevelCompaction, CompactOptions, DB, LiveFile};

use super::database::{Database, column_family, column_family_name};
use super::options::TARGET_SST_BYTES;
use super::reclaim;
use crate::Keyspace;

/// Number of flushes between two checks.
const FLUSHES_PER_CHECK: u32 = 16;

/// An SST file below this size counts as small.
const SMALL_SST_BYTES: usize = TARGET_SST_BYTES / 4;

/// Minimum number of adjacent small files that are merged.
const MIN_SSTS_PER_MERGE: usize = 8;

/// Counts flushes and wakes the thread. Dropping the merger waits until the thread has finished its
/// current step.
pub(super) struct SstMerger {
    flushes: AtomicU32,
    is_stopping: Arc<AtomicBool>,
    database: Arc<Database>,
    /// The channel that wakes the thread, and the thread. The thread is started only when the first
    /// check is due. A running member opens another engine for each raft snapshot that it receives,
    /// and that must succeed even if the process cannot start new threads.
    thread: Mutex<Option<(SyncSender<()>, JoinHandle<()>)>>,
}

/// Adjacent small files of one column family that are merged together. `from` and `to` are their
/// first and last key.
#[derive(Debug, PartialEq, Eq)]
struct SstRun {
    from: Vec<u8>,
    to: Vec<u8>,
    tables: usize,
    bytes: usize,
}

impl SstMerger {
    pub(super) fn new(database: Arc<Database>) -> Self {
        Self {
            flushes: AtomicU32::new(0),
            is_stopping: Arc::default(),
            database,
            thread: Mutex::default(),
        }
    }

    fn start_thread(&self) -> io::Result<(SyncSender<()>, JoinHandle<()>)> {
        let (sender, receiver) = sync_channel(1);
        let database = Arc::clone(&self.database);
        let stop = Arc::clone(&self.is_stopping);
        let thread = std::thread::Builder::new()
            .name("engine-gather".to_owned())
            .spawn(move || {
                while receiver.recv().is_ok() {
                    merge_once(&database.db, &stop);
                }
            })?;
        Ok((sender, thread))
    }

    /// Counts a flush, and wakes the thread if a check is due.
    pub(super) fn on_flush(&self) {
        let flushes = self.flushes.fetch_add(1, Ordering::Relaxed) + 1;
        if !flushes.is_multiple_of(FLUSHES_PER_CHECK) {
            return;
        }

        let mut thread = self.thread.lock();
        if thread.is_none() {
            // After a failure, the next check tries again.
            *thread = self.start_thread().ok();
        }
        if let Some((sender, _)) = &*thread {
            // If the channel is full, a check is already pending.
            let _ = sender.try_send(());
        }
    }
}

impl Drop for SstMerger {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        if let Some((sender, thread)) = self.thread.get_mut().take() {
            drop(sender);
            // The panic hook has already reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

/// Reclaims disk space and merges small files once. Errors are ignored here: RocksDB returns them
/// again at the next write or flush.
fn merge_once(db: &DB, is_stopping: &AtomicBool) {
    let Ok(files) = db.live_files() else {
        return;
    };
    if reclaim::has_enough_tombstones(&files) {
        let _ = reclaim::reclaim(db, &|_| {
            if is_stopping.load(Ordering::Relaxed) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
    }
    merge_small_ssts(db, &|| is_stopping.load(Ordering::Relaxed));
}

/// Merges the small files of all column families until `is_stopping` returns true.
pub(super) fn merge_small_ssts(db: &DB, is_stopping: &dyn Fn() -> bool) {
    let Ok(files) = db.live_files() else {
        return;
    };

    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // Without this option, RocksDB would not rewrite files that are already in the last level.
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    for space in Keyspace::ALL {
        for run in find_sst_runs(column_family_name(space), &files) {
            if is_stopping() {
                return;
            }
            let from = Some(&run.from);
            let to = Some(&run.to);
            db.compact_range_cf_opt(column_family(db, space), from, to, &options);
        }
    }
}

/// Returns the runs of small files in one column family that should be merged. Each has about the
/// size of one full file.
fn find_sst_runs(family: &str, files: &[LiveFile]) -> Vec<SstRun> {
    let mut tables: Vec<(&[u8], &[u8], usize)> = files
        .iter()
        // RocksDB compacts level 0 itself.
        .filter(|file| file.column_family_name == family && file.level > 0)
        .filter_map(|file| {
            Some((
                file.start_key.as_deref()?,
                file.end_key.as_deref()?,
                file.size,
            ))
        })
        .collect();
    tables.sort_unstable();

    let mut runs: Vec<SstRun> = Vec::new();
    // This is true while the previous file was small, so that the last run can be extended.
    let mut is_open = false;
    for (from, to, bytes) in tables {
        if bytes >= SMALL_SST_BYTES {
            is_open = false;
            continue;
        }
        match runs.last_mut().filter(|_| is_open) {
            Some(run) if run.bytes + bytes <= TARGET_SST_BYTES => {
                run.to = run.to.as_slice().max(to).to_vec();
                run.tables += 1;
                run.bytes += bytes;
            }
            _ => runs.push(SstRun {
                from: from.to_vec(),
                to: to.to_vec(),
                tables: 1,
                bytes,
            }),
        }
        is_open = true;
    }

    runs.retain(|run| run.tables >= MIN_SSTS_PER_MERGE);
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(number: u8, level: i32, size: usize) -> LiveFile {
        LiveFile {
            column_family_name: "record".to_owned(),
            name: String::new(),
            size,
            level,
            start_key: Some(vec![number, 0]),
            end_key: Some(vec![number, 9]),
            num_entries: 1,
            num_deletions: 0,
        }
    }

    fn bounds(files: &[LiveFile]) -> Vec<(u8, u8)> {
        let runs = find_sst_runs("record", files);
        runs.iter().map(|run| (run.from[0], run.to[0])).collect()
    }

    #[test]
    fn runs_consist_of_adjacent_small_ssts_below_level_0() {
        let small = |number| table(number, 6, 1000);
        assert_eq!(bounds(&[]), []);
        assert_eq!(bounds(&(0..7).map(small).collect::<Vec<_>>()), []);
        assert_eq!(
            bounds(&(0..8).rev().map(small).collect::<Vec<_>>()),
            [(0, 7)]
        );
        let mut files: Vec<_> = (0..20).map(small).collect();
        files[9].size = TARGET_SST_BYTES;
        files[19].level = 0;
        assert_eq!(bounds(&files), [(0, 8), (10, 18)]);
        assert_eq!(find_sst_runs("meta", &files), []);
    }

    #[test]
    fn runs_have_about_the_size_of_one_sst() {
        let size = SMALL_SST_BYTES / 4;
        let files: Vec<_> = (0..40).map(|number| table(number, 6, size)).collect();
        assert_eq!(bounds(&files), [(0, 15), (16, 31), (32, 39)]);
    }
}
