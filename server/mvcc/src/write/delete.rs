//! The deletions of a write transaction: of a range, and of the keys of a revoked lease. Either can
//! cover millions of keys.
//!
//! The index is locked only for short steps, so that reads at older revisions continue. Memory does
//! not grow with the number of deleted keys, except for their entries in the index: a large
//! deletion records runs instead of events, and lets the persister write its changes in parts.

use metastore_proto::KeyRange;
use parking_lot::RwLockWriteGuard;

use super::{DeleteResult, LeasedKeys, Txn};
use crate::index::{Deletion, Index};
use crate::shared::checkpoints::pending_cost;
use crate::{Error, Revision};

/// Number of keys after whose deletion the index is unlocked.
const KEYS_PER_LOCK: u32 = 128;

impl Txn<'_> {
    /// Deletes a range. `end` is encoded as in [`crate::Query::end`]. With `collect_prev`, the
    /// result contains the deleted key-values.
    pub fn delete_range(
        &mut self,
        key: impl AsRef<[u8]>,
        end: impl AsRef<[u8]>,
        collect_prev: bool,
    ) -> Result<DeleteResult, Error> {
        let mut leased = Vec::new();
        let key = key.as_ref();
        let end = end.as_ref();
        let deleted =
            self.delete_range_with(key, end, collect_prev, &mut |some| leased.append(some))?;
        Ok(DeleteResult { leased, ..deleted })
    }

    /// Does the same as [`Txn::delete_range`], but does not collect the deleted keys that had a
    /// lease. It passes them to `detach` instead, some at a time.
    pub fn delete_range_with(
        &mut self,
        key: &[u8],
        end: &[u8],
        collect_prev: bool,
        detach: &mut dyn FnMut(&mut LeasedKeys),
    ) -> Result<DeleteResult, Error> {
        self.operations.deletions += 1;
        let mut deleted = DeleteResult::default();
        if collect_prev {
            let shared = &self.writer.shared;
            deleted.kvs = shared.previous_kvs(key, end, self.revision())?;
        }

        let key_range = KeyRange::decode(key, end);
        let mut has_more = true;
        while has_more {
            has_more = self.delete_step(0, &mut deleted, &mut |index, deletion| {
                if key_range.is_single_key() {
                    index.delete_key(key, deletion);
                    return false;
                }
                index.delete_leaf(key_range, deletion)
            });
            if !deleted.leased.is_empty() {
                detach(&mut deleted.leased);
                deleted.leased.clear();
            }
        }
        Ok(deleted)
    }

    /// Deletes the keys of a lease that is being revoked, which must be in ascending order. Returns
    /// how many of them existed.
    pub fn delete_leased_keys<'k>(
        &mut self,
        lease: i64,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> i64 {
        let mut deleted = DeleteResult::default();
        let mut keys = keys.into_iter();
        loop {
            let chunk: Vec<&[u8]> = keys.by_ref().take(KEYS_PER_LOCK as usize).collect();
            if chunk.is_empty() {
                return deleted.count;
            }

            self.operations.deletions += chunk.len() as u64;
            let mut rest = &chunk[..];
            while !rest.is_empty() {
                self.delete_step(lease, &mut deleted, &mut |index, deletion| {
                    rest = index.delete_first_keys(rest, deletion);
                    !rest.is_empty()
                });
            }
        }
    }

    /// Deletes about [`KEYS_PER_LOCK`] keys while the index is locked once, and returns whether
    /// there may be more. `delete` deletes the keys of one leaf, and returns false if there are no
    /// more. `revoked` is the lease that is being revoked, or 0.
    fn delete_step(
        &mut self,
        revoked: i64,
        result: &mut DeleteResult,
        delete: &mut dyn FnMut(&mut Index, &mut Deletion<'_>) -> bool,
    ) -> bool {
        let writer = &mut *self.writer;
        let options = &writer.shared.options;
        let mut index = writer.shared.index.write();
        let first = self.writes;
        let mut has_more = true;

        while has_more && self.writes - first < KEYS_PER_LOCK {
            let events = index.open.len();
            let mut deletion = Deletion {
                next: Revision {
                    main: self.main,
                    sub: self.writes,
                },
                // Only the first deletions of a transaction get events. The later ones form runs.
                uses_runs: self.deleted >= options.deletion_events,
                run: None,
                revoked,
                leased: &mut result.leased,
                scratch: &mut writer.scratch,
            };
            has_more = delete(&mut index, &mut deletion);

            let end = deletion.next.sub;
            let run = deletion.run;
            let count = end - self.writes;
            self.writes = end;
            self.deleted += count as usize;
            result.count += i64::from(count);

            if let Some(run) = run {
                // A run goes directly to the recent events, the list from which watchers and the
                // persister read. The earlier events of the transaction are still in `index.open`,
                // and must be moved there first.
                let mut recent = writer.shared.recent.write();
                writer.uncheckpointed.append(&mut index, &mut recent);
                writer.uncheckpointed.append_run(run, &mut recent);
                self.part_bytes = 0;
            } else {
                let events = index.open[events..].iter();
                self.part_bytes += events.map(pending_cost).sum::<usize>();
            }
        }

        // The size of a request limits its puts, but not its deletions. So many deletions are
        // handed to the persister before the transaction ends.
        let is_part = self.part_bytes + writer.uncheckpointed.bytes.pending >= options.part_bytes;
        if is_part {
            self.part_bytes = 0;
            writer
                .uncheckpointed
                .append(&mut index, &mut writer.shared.recent.write());
        }

        // The lock is released fairly. Otherwise this thread could take it again before the waiting
        // readers.
        RwLockWriteGuard::unlock_fair(index);
        if is_part {
            writer.mark_part();
        }
        has_more
    }
}
