//! [`Store`], the handle through which all code but the writer uses the store: for ranges, events,
//! hashes, snapshots, sizes and metrics. Most methods only pass the call to the store's current
//! *content*, a [`StoreInner`]. That is the engine with its index, and is replaced when the member
//! installs a snapshot.

mod memory;
mod usage;

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use arc_swap::{ArcSwap, Guard};
use metastore_engine::{Engine, EngineSnapshot, Keyspace, RowVisitor};
use metastore_metrics::{Collect, Scrape, report};
use metastore_proto::{KeyRange, RangeEnd};

use crate::persister::unwritten;
use crate::read::count::count_from_index;
use crate::revision_pins::{CompactionWaiter, Pin};
use crate::shared::StoreInner;
use crate::shared::open_snapshots::Retention;
use crate::size::reclaimable_bytes;
use crate::system_rows::scan_prefix;
use crate::{
    Error, Event, EventLimits, Events, HashKv, Health, IndexSize, PrevKv, Query, RangeCursor,
    RangeResult, Revision,
};

/// Number of keys that are visited per lock while the leases are rebuilt.
const KEYS_PER_LOCK: usize = 256;
/// Size of the keys that are copied per lock while the leases are rebuilt.
const KEY_BYTES_PER_LOCK: usize = 1 << 20;

/// The whole store at one point in time: all revisions that are not compacted, and the rows of the
/// keyspace `System`, which has leases, users and members.
pub struct Snapshot {
    pub view: Box<dyn EngineSnapshot>,
    /// The *applied value*: the position in the raft log to which the rows belong (see
    /// [`crate::Writer::set_applied`]).
    pub applied: Option<Vec<u8>>,
    /// Counts this snapshot among the store's open ones, for the estimate of the old data that they
    /// retain. It is `None` if the rows belong to no open store.
    pub(crate) _retention: Option<Arc<Retention>>,
}

impl Snapshot {
    fn new(shared: &StoreInner, view: Box<dyn EngineSnapshot>) -> Result<Self, Error> {
        let bytes = shared.committed_bytes.load(Ordering::Acquire);
        Ok(Self {
            _retention: Some(shared.snapshots.add(&shared.engine, bytes)),
            ..Self::of(view)?
        })
    }
}

/// A cheap, cloneable handle for reads from any thread. Reads can block on the engine's disk, but
/// on nothing else.
#[derive(Clone)]
pub struct Store {
    /// The content, shared by all clones. It can be replaced as a whole.
    pub(crate) slot: Arc<ArcSwap<StoreInner>>,
}

impl Store {
    pub(crate) fn shared(&self) -> Guard<Arc<StoreInner>> {
        self.slot.load()
    }

    /// Returns the newest committed revision; 1 if nothing was written.
    pub fn revision(&self) -> i64 {
        self.shared().revision()
    }

    /// Returns the compaction revision; -1 if never compacted, as in etcd.
    pub fn compact_revision(&self) -> i64 {
        self.shared().compact_revision()
    }

    /// Returns the applied value (see [`crate::Writer::set_applied`]) that the engine contained
    /// when the store was opened.
    pub fn applied(&self) -> Option<Vec<u8>> {
        self.shared().opened_applied.clone()
    }

    pub fn range(&self, query: &Query) -> Result<RangeResult, Error> {
        let shared = self.shared();
        shared.metrics.ranges.inc();
        shared.range(query, None)
    }

    /// Executes a range request and returns its result in parts, all at one revision.
    pub fn range_cursor(&self, query: Query) -> Result<RangeCursor, Error> {
        let shared = self.slot.load_full();
        shared.metrics.ranges.inc();
        RangeCursor::new(shared, query)
    }

    /// Returns whether slow cursors and snapshots should be dropped. That is the case if they delay
    /// a compaction, if they keep a replaced content alive, or if they retain more than
    /// [`Options::retained_memory_bytes`](crate::Options::retained_memory_bytes).
    pub fn is_retaining_too_much(&self) -> bool {
        let shared = self.shared();
        shared.cursors.is_at_limit.load(Ordering::Relaxed)
            || shared.replaced.iter().any(|old| old.strong_count() > 0)
            || shared
                .snapshots
                .retain_too_much(&shared.engine, shared.options.retained_memory_bytes)
    }

    /// Returns an upper bound for the memory that [`Store::range`] would need for `query` now,
    /// without reading values. Returns `None` if the request visits more than about `max_entries`
    /// keys.
    pub fn range_memory(&self, query: &Query, max_entries: usize) -> Result<Option<u64>, Error> {
        self.shared().range_memory(query, max_entries)
    }

    /// Returns the number of keys in a range in O(log n). It includes the writes of an open
    /// transaction.
    pub fn count_keys(&self, key: &[u8], end: &[u8]) -> u64 {
        // `i64::MAX` selects the newest state, for which the index always has a count.
        let count = count_from_index(
            &self.shared().index.read(),
            KeyRange::decode(key, end),
            i64::MAX,
        );
        count.map_or(0, i64::unsigned_abs)
    }

    /// Returns the events of some ranges from revision `from` on, without a scan of the other
    /// events. Returns `None` if the caller must use [`Store::events`]: the ranges have too many
    /// keys, the first revision is too large, or it is compacted. The result has at most
    /// `limits.events` events.
    pub fn key_events(
        &self,
        ranges: &[KeyRange<&[u8]>],
        from: i64,
        limits: &EventLimits,
    ) -> Result<Option<Events>, Error> {
        self.shared().key_events(ranges, from, limits)
    }

    /// Returns the events from revision `from` on: from memory, or from the engine if they are
    /// older.
    pub fn events(&self, from: i64, limits: &EventLimits) -> Result<Events, Error> {
        self.shared().events(from, limits)
    }

    /// Returns the next events of one main revision, starting at `from`. Also returns the revision
    /// of the first event after them, if there may be more. At least one event is returned if there
    /// is any; the limits apply to the others.
    pub fn revision_events(
        &self,
        from: Revision,
        limits: &EventLimits,
    ) -> Result<(Vec<Event>, Option<Revision>), Error> {
        self.shared().revision_events(from, limits)
    }

    /// Delays the removal of the events from revision `from` on, so that reads with
    /// [`EventLimits::compacted`] find them after a compaction. Each compaction waits at most for
    /// [`Options::pin_timeout`], and then ignores the pin.
    pub fn pin_events(&self, from: i64) -> Pin {
        self.shared().pins.pin_events(from)
    }

    /// Reports that a request waits for a compaction. A compaction then waits only briefly for the
    /// existing pins of events.
    pub fn hurry_compactions(&self, waiter: CompactionWaiter) {
        self.shared().pins.hurry(waiter, self.revision());
    }

    /// Returns the encoded `mvccpb.KeyValue` that was written at a revision. Returns `None` for a
    /// deletion or a compacted revision.
    pub fn value_at(&self, revision: Revision) -> Result<Option<Arc<[u8]>>, Error> {
        Ok(self.shared().fetch_one(revision)?.map(Arc::from))
    }

    /// Returns the encoded `mvccpb.KeyValue` of a [`PrevKv`].
    pub fn resolve(&self, prev: &PrevKv) -> Result<Option<Arc<[u8]>>, Error> {
        self.shared().resolve(prev)
    }

    /// Registers a callback for new revisions. It is called after a revision is visible, and must
    /// not block.
    pub fn on_commit(&self, callback: Arc<dyn Fn(i64) + Send + Sync>) {
        self.shared().listeners.commit.write().push(callback);
    }

    /// Returns etcd's hash of all data up to `revision`. 0 stands for the newest revision; a
    /// negative revision includes no data.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let shared = self.slot.load_full();
        let since = Instant::now();
        let hash = shared.hash_kv(revision)?;
        shared.metrics.hash_kv.observe_duration(since.elapsed());
        Ok(hash)
    }

    /// Returns the revisions of the last compactions for which [`Store::hash_kv`] is available,
    /// newest first.
    pub fn compactions_with_hash(&self) -> Vec<i64> {
        self.shared().compaction.hashed_revisions()
    }

    /// Returns the size that counts towards the quota: all revisions that are not compacted, and a
    /// fixed overhead.
    pub fn logical_bytes(&self) -> u64 {
        self.shared().index.read().logical_bytes()
    }

    /// Returns [`Store::logical_bytes`] without taking a lock. The writes of an open transaction
    /// may be missing.
    pub fn committed_bytes(&self) -> u64 {
        self.shared().committed_bytes.load(Ordering::Acquire)
    }

    /// Registers a callback that is called after each step and at the end of a compaction, and when
    /// the content is replaced. It must not block.
    pub fn on_space_freed(&self, callback: Arc<dyn Fn() + Send + Sync>) {
        self.shared().listeners.space_freed.write().push(callback);
    }

    /// Returns the size without the revisions that a compaction could remove.
    pub fn in_use_bytes(&self) -> u64 {
        self.shared().index.read().in_use_bytes()
    }

    pub fn index_size(&self) -> IndexSize {
        self.shared().index.read().size()
    }

    pub fn key_count(&self) -> i64 {
        self.shared().index.read().tree.live() as i64
    }

    /// Returns a row of the keyspace `System` from the engine.
    pub fn read_system(&self, name: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.shared().engine.get(Keyspace::System, name)?)
    }

    /// Visits the rows of the keyspace `System` in the engine whose name starts with `prefix`, in
    /// order.
    pub fn scan_system(&self, prefix: &[u8], visit: RowVisitor<'_>) -> Result<(), Error> {
        scan_prefix(&*self.shared().engine, prefix, visit)
    }

    /// Calls `visit` with each key that has a lease and with that lease, in the order of the keys.
    /// The state machine rebuilds its leases from this after a restart.
    pub fn leased_keys(&self, visit: &mut dyn FnMut(&[u8], i64)) {
        let mut from: Vec<u8> = Vec::new();
        loop {
            let mut leased: Vec<(Box<[u8]>, i64)> = Vec::new();
            let mut keys = 0;
            let mut bytes = 0;
            let mut next = None;
            let key_range = KeyRange {
                from: from.as_slice(),
                to: RangeEnd::Unbounded,
            };
            self.shared()
                .index
                .read()
                .visit_live(key_range, &mut |key, entry| {
                    if keys == KEYS_PER_LOCK || bytes >= KEY_BYTES_PER_LOCK {
                        next = Some(key.to_vec());
                        return ControlFlow::Break(());
                    }
                    keys += 1;
                    if entry.lease != 0 {
                        bytes += key.len();
                        leased.push((key.to_boxed(), entry.lease));
                    }
                    ControlFlow::Continue(())
                });

            for (key, lease) in &leased {
                visit(key, *lease);
            }
            match next {
                Some(next) => from = next,
                None => return,
            }
        }
    }

    /// Makes everything up to the last `set_applied` durable and returns its applied value.
    pub fn flush(&self) -> Result<Option<Vec<u8>>, Error> {
        let shared = self.slot.load_full();
        let applied = shared.persister.wait_until_persisted()?;
        let since = Instant::now();
        shared.engine.flush()?;
        shared.metrics.flush.observe_duration(since.elapsed());
        Ok(applied)
    }

    /// Returns a snapshot that contains everything that was applied before the call.
    pub fn snapshot(&self) -> Result<Snapshot, Error> {
        let shared = self.slot.load_full();
        shared.persister.wait_until_persisted()?;
        drop(shared);
        self.persisted_snapshot()
    }

    /// Does the same as [`Store::snapshot`], but also works after the store has stopped or its
    /// engine has failed. The snapshot then has a copy of the changes that the engine lacks.
    pub fn snapshot_for_backup(&self) -> Result<Snapshot, Error> {
        self.snapshot().or_else(|error| {
            let shared = self.slot.load_full();
            // `unwritten` returns `None` if the persister is still running, as with a full disk.
            // The error of `snapshot` is then returned.
            let checkpoint = shared.persister.unwritten().ok_or(error)?;
            Snapshot::new(&shared, unwritten::view_after(&shared, checkpoint)?)
        })
    }

    /// Returns whether [`Store::snapshot`] would wait long for the engine.
    pub fn has_backlog(&self) -> bool {
        let shared = self.shared();
        shared.persister.has_backlog(shared.options.part_bytes)
    }

    /// Returns a snapshot of the data that is already in the engine. A caller uses this if the disk
    /// is too full for the pending changes, or if it cannot wait for them.
    pub fn persisted_snapshot(&self) -> Result<Snapshot, Error> {
        let shared = self.shared();
        Snapshot::new(&shared, shared.engine.committed_snapshot()?)
    }

    /// Returns whether everything that was superseded at `revision` is removed.
    pub fn compaction_done(&self, revision: i64) -> bool {
        self.shared().compaction.is_done(revision)
    }

    /// Calls `done` when everything that was superseded at `revision` is removed. It is called
    /// immediately if that is already so, and also if the store is already stopped. If the store
    /// stops during the wait, `done` is dropped without a call.
    pub fn on_compacted(&self, revision: i64, done: Box<dyn FnOnce() + Send>) {
        self.shared().compaction.on_done(revision, done);
    }

    /// Returns the last error of the current compaction, if there was one. The compaction retries,
    /// but the caller may prefer to give up.
    pub fn last_compaction_error(&self) -> Option<Error> {
        self.shared().compaction.last_error()
    }

    /// Returns whether the engine is so slow that writes may soon have to wait for it.
    pub fn is_engine_lagging(&self) -> bool {
        let shared = self.shared();
        shared.persister.has_pending(shared.max_pending_bytes() / 2)
    }

    pub fn health(&self) -> Health {
        self.shared().persister.health()
    }

    /// Registers a callback for changes of [`Store::health`]. It must not block.
    pub fn on_health(&self, callback: Arc<dyn Fn(&Health) + Send + Sync>) {
        self.shared().listeners.health.write().push(callback);
    }

    /// Stops the store's threads after their current step, and wakes a writer that waits for them.
    /// Nothing is written to the engine after that.
    pub fn stop(&self) {
        self.shared().stop();
    }

    /// Adds a read-only transaction with more than one range to the metric of transactions.
    pub fn count_read_transaction(&self) {
        self.shared().metrics.transactions.inc();
    }

    /// Returns the bytes of old revisions and deletions, which a compaction at the current revision
    /// frees.
    pub fn history_bytes(&self) -> u64 {
        self.logical_bytes().saturating_sub(self.in_use_bytes())
    }

    pub fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.shared().engine)
    }
}

impl Collect for Store {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let shared = self.slot.load_full();
        shared.metrics.collect_metrics(scrape);
        let engine = &shared.engine;
        let persister = shared.persister.counts();
        let stored = engine.stored_records().unwrap_or_default();
        let size = self.logical_bytes();
        let cached_bytes = shared.index.read().cached_bytes();

        report! { scrape,
            Gauge "etcd_debugging_mvcc_current_revision" = self.revision(), "The current revision of store.";
            Gauge "etcd_debugging_mvcc_compact_revision" = self.compact_revision(), "The revision of the last compaction in store.";
            Gauge "etcd_debugging_mvcc_keys_total" = self.key_count(), "Total number of keys.";
            Counter "etcd_debugging_mvcc_db_compaction_keys_total" = shared.compaction.removed(), "Total number of db keys compacted.";
            Gauge "etcd_mvcc_db_open_read_transactions" = shared.pins.count_reads(), "The number of currently open read transactions";
            Gauge "etcd_mvcc_db_total_size_in_bytes" = size, "Total size of the underlying database physically allocated in bytes.";
            // This equals the total size, because a compaction frees the quota at once, without a
            // defragmentation.
            Gauge "etcd_mvcc_db_total_size_in_use_in_bytes" = size, "Total size of the underlying database logically in use in bytes.";

            Gauge "metastore_store_history_bytes" = self.history_bytes(), "Bytes of old revisions and deletions, which a compaction at the current revision frees.";
            Gauge "metastore_store_cached_bytes" = cached_bytes, "Bytes of current values kept in memory.";
            Gauge "metastore_store_pending_bytes" = persister.pending_bytes, "Bytes of applied transactions that the storage engine has not got yet.";
            Counter "metastore_store_back_pressure_waits_total" = persister.backpressure_waits, "How often applying waited for the storage engine.";
            Counter "metastore_store_write_errors_total" = persister.write_errors, "Failed attempts to write to the storage engine.";
            Counter "metastore_store_engine_reads_total" = shared.engine_reads.load(Ordering::Relaxed), "Values that were read from the storage engine.";

            Gauge "metastore_engine_disk_bytes" = engine.disk_bytes(), "Bytes of the storage engine's files.";
            Gauge "metastore_engine_reclaimable_bytes" = reclaimable_bytes(stored, size), "Estimated bytes of the storage engine's files that a defragmentation frees.";
            Gauge "metastore_engine_memory_bytes" = engine.memory_bytes(), "Bytes of memory that the storage engine holds.";
            Counter "metastore_engine_write_stalls_total" = engine.stalls(), "How often the storage engine slowed or stopped writes because it fell behind.";
            Counter "metastore_engine_write_stall_seconds_total" = engine.stall_time(), "Seconds for which the storage engine slowed or stopped writes because it fell behind.";
        }
    }
}
