//! The writer of the store and its write transactions. The state machine owns the [`Writer`], and
//! begins a [`Txn`] for each command that it applies.
//!
//! A transaction changes the index in place. Its commit moves its events to the *recent events*,
//! the list in memory from which watchers and the persister read, and raises the store's revision,
//! which makes the changes visible. The persister writes them to the engine after the next
//! [`Writer::set_applied`], which is called a *checkpoint*.
//!
//! The semantics are etcd's (`server/storage/mvcc/kvstore_txn.go`): all writes of a transaction
//! have the same main revision, and each has its own sub revision. Reads in the transaction see its
//! writes; other readers see all or none of them.

mod delete;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metastore_blocking::JoinHandle;
use metastore_engine::{Batch, Keyspace};
use metastore_proto::KeyRange;

use crate::index::deletion_run::DeletionRun;
use crate::index::{Index, KeyMeta, LeasedKeys, PutResult, ReplacedKv};
use crate::metrics::OperationCounts;
use crate::query::Direction;
use crate::read::scan::{Scan, ScanControl};
use crate::recent_events::RecentEvents;
use crate::record::KeyValue;
use crate::shared::StoreInner;
use crate::shared::checkpoints::{ChangeBytes, RunningRow, pending_cost};
use crate::{Error, PrevKv, Query, RangeResult, Revision, Store, system_rows};

/// The buffer for the changes of the open transaction is kept for the next one, unless it has room
/// for more than this number.
const OPEN_KEPT: usize = 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteResult {
    pub count: i64,
    /// The deleted key-values, if requested: encoded as field 3 of `DeleteRangeResponse` (tag 0x1a
    /// each), in several buffers.
    pub kvs: Vec<Vec<u8>>,
    /// The deleted keys that had a lease, and that lease.
    pub leased: LeasedKeys,
}

/// A key that [`Txn::visit`] has found. Its value is read only on request.
pub struct VisitedKey<'a> {
    pub key: &'a [u8],
    pub meta: KeyMeta,
    value: Option<&'a Arc<[u8]>>,
    shared: &'a StoreInner,
}

impl VisitedKey<'_> {
    /// Returns the encoded `mvccpb.KeyValue`. Reads it from the engine if it is not in memory.
    pub fn kv(&self) -> Result<Arc<[u8]>, Error> {
        match self.value {
            Some(kv) => Ok(Arc::clone(kv)),
            None => self.shared.fetch_existing(self.meta.mod_revision),
        }
    }

    /// Returns the value. Reads it from the engine if it is not in memory.
    pub fn value(&self) -> Result<Vec<u8>, Error> {
        let kv = self.kv()?;
        let decoded = KeyValue::decode(&kv);
        Ok(decoded.map_or_else(Vec::new, |kv| kv.value.to_vec()))
    }
}

/// The only writer of a store. The component that applies the raft log owns it. Its calls can
/// block. Dropping it stops the store's threads; data that was not flushed must be applied from the
/// log again.
pub struct Writer {
    store: Store,
    shared: Arc<StoreInner>,
    /// The changes of the keyspace `System` since the last checkpoint.
    system: Batch,
    running_row: RunningRow,
    uncheckpointed: UncheckpointedChanges,
    scratch: Vec<u8>,
    threads: Vec<JoinHandle>,
}

impl Writer {
    pub(crate) fn new(store: Store, shared: Arc<StoreInner>, threads: Vec<JoinHandle>) -> Self {
        Self {
            store,
            shared,
            system: Batch::new(),
            running_row: RunningRow::default(),
            uncheckpointed: UncheckpointedChanges::default(),
            scratch: Vec::new(),
            threads,
        }
    }

    pub fn begin(&mut self) -> Txn<'_> {
        let main = self.shared.revision() + 1;
        Txn {
            writer: self,
            main,
            writes: 0,
            committed: false,
            part_bytes: 0,
            deleted: 0,
            operations: OperationCounts::default(),
        }
    }

    /// Lets the persister write the changes since the last checkpoint now, as an early part of the
    /// next checkpoint. Waits if the persister has not written the earlier parts yet.
    fn mark_part(&mut self) {
        let bytes = std::mem::take(&mut self.uncheckpointed.bytes.pending);
        let options = &self.shared.options;
        let persister = &self.shared.persister;
        persister.mark_part(
            self.uncheckpointed.end,
            bytes,
            options,
            self.shared.max_pending_bytes(),
        );
    }

    /// Sets the one row of `System` that changes with each checkpoint. If several checkpoints are
    /// written in one batch, the engine receives only the last value, whereas it receives every
    /// [`Txn::put_system`].
    pub fn set_running_row(&mut self, name: &'static [u8], value: &[u8]) {
        self.running_row.set(name, value);
    }

    /// Adds a checkpoint: all transactions so far belong to the *applied value* `applied`, and are
    /// written to the engine atomically with it. That value is a log position, which the store does
    /// not interpret. Before this call, the engine gets at most parts of large changes, which a
    /// crash undoes. Waits as long as more than `Options::pending_bytes` are not written yet.
    pub fn set_applied(&mut self, applied: &[u8]) {
        self.shared.persister.add_checkpoint(
            self.uncheckpointed.end,
            std::mem::take(&mut self.uncheckpointed.bytes),
            &mut self.system,
            &self.running_row,
            applied,
            self.shared.max_pending_bytes(),
        );
    }

    /// Compacts the store. Reads below `revision` are rejected immediately. The superseded versions
    /// are removed in the background, after the next `set_applied` is in the engine.
    pub fn compact(&mut self, revision: i64) -> Result<(), Error> {
        let shared = &self.shared;
        {
            let _index = shared.index.write();
            if revision <= shared.compact_revision() {
                return Err(shared.compacted_error());
            }
            let newest = shared.revision();
            if revision > newest {
                return Err(Error::FutureRevision { revision: newest });
            }
            shared.compact_revision.store(revision, Ordering::Release);
        }

        self.system.put(
            Keyspace::System,
            system_rows::SCHEDULED_REVISION_KEY,
            &revision.to_be_bytes(),
        );
        let checkpoint = shared.persister.next_checkpoint_number();
        shared.compaction.schedule(revision, checkpoint);
        Ok(())
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn stop_threads(&mut self) {
        self.shared.stop();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the store panicked");
            }
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

/// The recent events since the last checkpoint.
#[derive(Default)]
struct UncheckpointedChanges {
    /// The sequence number after the newest event.
    end: u64,
    bytes: ChangeBytes,
}

impl UncheckpointedChanges {
    /// Moves the changes of the open transaction to the recent events.
    fn append(&mut self, index: &mut Index, recent: &mut RecentEvents) {
        self.end += index.open.len() as u64;
        self.bytes.pending += index.open.iter().map(pending_cost).sum::<usize>();
        recent.append(&mut index.open);
    }

    /// Adds a run of deletions to the recent events.
    fn append_run(&mut self, run: DeletionRun, recent: &mut RecentEvents) {
        self.end += u64::from(run.count);
        self.bytes.runs += run.memory_cost();
        self.bytes.run_rows += run.row_bytes;
        recent.append_run(run);
    }
}

/// A write transaction. All of its writes have the same main revision, and its reads see them.
///
/// There is no rollback: dropping the transaction commits it too.
pub struct Txn<'w> {
    writer: &'w mut Writer,
    /// The main revision that the writes of this transaction get.
    main: i64,
    /// The number of changes so far, which is the next sub revision.
    writes: u32,
    /// Whether the transaction has ended, by a commit or by `abandon`.
    committed: bool,
    /// Size of the deletions that are not among the recent events yet.
    part_bytes: usize,
    /// The number of keys that were deleted so far.
    deleted: usize,
    operations: OperationCounts,
}

impl Txn<'_> {
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, lease: i64) -> PutResult {
        let key = key.as_ref();
        let value = value.as_ref();
        let revision = self.next_revision();
        self.operations.puts += 1;
        self.operations.put_bytes += (key.len() + value.len()) as u64;
        let writer = &mut *self.writer;
        writer
            .shared
            .index
            .write()
            .put(key, value, lease, revision, &mut writer.scratch)
    }

    /// Executes a range request that sees the writes of this transaction.
    pub fn range(&mut self, query: &Query) -> Result<RangeResult, Error> {
        self.count_range();
        self.writer.shared.range(query, Some(self.revision()))
    }

    /// Counts, for the metrics, a range request that is executed without [`Txn::range`].
    pub fn count_range(&self) {
        self.operations.ranges.set(self.operations.ranges.get() + 1);
    }

    /// Counts the operations so far in the metrics as a separate transaction: etcd evaluates the
    /// compares in one transaction and executes the operations in another
    /// (`server/etcdserver/txn/txn.go`).
    pub fn finish_compare_phase(&mut self) {
        let counts = std::mem::take(&mut self.operations);
        self.writer.shared.metrics.count_transaction(&counts);
    }

    /// Returns the metadata of a key; `None` if it does not exist.
    pub fn meta(&self, key: &[u8]) -> Option<KeyMeta> {
        let index = self.writer.shared.index.read();
        let entry = index.tree.get(key)?;
        entry
            .is_live()
            .then(|| KeyMeta::of(&entry.current, entry.lease))
    }

    /// Returns the encoded `mvccpb.KeyValue` of a key; `None` if it does not exist.
    pub fn value(&self, key: &[u8]) -> Result<Option<Arc<[u8]>>, Error> {
        let shared = &self.writer.shared;
        let revision = {
            let index = shared.index.read();
            match index.tree.get(key).filter(|entry| entry.is_live()) {
                None => return Ok(None),
                Some(entry) => match &entry.value {
                    Some(kv) => return Ok(Some(Arc::clone(kv))),
                    None => entry.current.revision(),
                },
            }
        };
        shared.fetch_existing(revision).map(Some)
    }

    /// Returns the encoded `mvccpb.KeyValue` that a put of this transaction replaced; `None` if
    /// there was none.
    pub fn replaced_kv(&self, prev: &ReplacedKv) -> Result<Option<Arc<[u8]>>, Error> {
        let shared = &self.writer.shared;
        let prev = {
            let index = shared.index.read();
            // The put's event has the key-value from before the transaction. That is the replaced
            // one, unless this transaction has written the key earlier, at the sub revision
            // `txn_sub`.
            match (index.open_event(prev.by), prev.txn_sub) {
                (None, _) => PrevKv::None,
                (Some(event), None) => event.prev.clone(),
                (Some(_), Some(sub)) => PrevKv::Stored(Revision { sub, ..prev.by }),
            }
        };
        shared.resolve(&prev)
    }

    /// Visits the keys of a range in order until `visit` breaks.
    pub fn visit(
        &self,
        key: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(VisitedKey<'_>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let shared = &*self.writer.shared;
        let mut scan = Scan::new(
            KeyRange::decode(key, end),
            self.revision(),
            Direction::Ascending,
        );

        let mut flow = ControlFlow::Continue(());
        let mut key = Vec::new();
        while !scan.is_done() && flow.is_continue() {
            scan.step(shared, usize::MAX, &mut |scanned| {
                flow = visit(VisitedKey {
                    key: scanned.key.read_into(&mut key),
                    meta: KeyMeta::of(scanned.version, scanned.entry.lease),
                    value: scanned.value,
                    shared,
                });
                if flow.is_continue() {
                    ScanControl::Continue(0)
                } else {
                    ScanControl::Stop
                }
            })?;
        }
        Ok(())
    }

    /// Sets a row of the keyspace `System` in this transaction. This creates no revision. Names
    /// that start with `mvcc/` are reserved for the store.
    pub fn put_system(&mut self, name: &[u8], value: &[u8]) {
        self.writer.system.put(Keyspace::System, name, value);
    }

    pub fn delete_system(&mut self, name: &[u8]) {
        self.writer.system.delete(Keyspace::System, name);
    }

    /// Returns the revision that responses in this transaction report: the current one, or the next
    /// one after the first write.
    pub fn revision(&self) -> i64 {
        if self.writes == 0 {
            self.main - 1
        } else {
            self.main
        }
    }

    /// Commits the transaction and returns the newest revision. It is unchanged if the transaction
    /// wrote nothing.
    pub fn commit(mut self) -> i64 {
        self.finish();
        self.revision()
    }

    /// Ends a transaction that cannot be completed, so that no reader or watch sees a part of it.
    /// The writer must not be used afterwards.
    pub fn abandon(mut self) {
        self.committed = true;
    }

    fn next_revision(&mut self) -> Revision {
        let sub = self.writes;
        self.writes += 1;
        Revision {
            main: self.main,
            sub,
        }
    }

    /// Makes the writes visible, unless that has already happened or the transaction was abandoned.
    fn finish(&mut self) {
        // This counts the remaining operations for the metrics.
        self.finish_compare_phase();
        if self.committed || self.writes == 0 {
            return;
        }
        self.committed = true;

        let writer = &mut *self.writer;
        let shared = &writer.shared;
        {
            let mut index = shared.index.write();
            writer
                .uncheckpointed
                .append(&mut index, &mut shared.recent.write());
            if index.open.capacity() > OPEN_KEPT {
                index.open = Vec::new();
            }
            shared.publish_size(&index);
            shared.revision.store(self.main, Ordering::Release);
        }

        shared.notify_commit(self.main);
        // One log entry can have many transactions. If their changes are large, the persister
        // starts on them before the entry's checkpoint.
        if writer.uncheckpointed.bytes.pending >= shared.options.part_bytes {
            writer.mark_part();
        }
    }
}

impl Drop for Txn<'_> {
    fn drop(&mut self) {
        self.finish();
    }
}
