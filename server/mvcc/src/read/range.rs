//! Executes range requests (etcd's `server/etcdserver/txn/range.go`), for `Store::range` and for
//! the ranges of a write transaction.
//!
//! A scan of the index finds the keys in steps, and [`RangeResultBuilder`] encodes them as they
//! appear in the response. After each step it reads the values that are not cached. Results that
//! are not sorted by key are built in `sort`.

use std::sync::Arc;

use metastore_engine::Locality;
use metastore_proto::KeyRange;

use crate::read::count::count_from_index;
use crate::read::fetch::Fetched;
use crate::read::scan::{Scan, ScanControl, ScannedKey};
use crate::record::{KeyValue, put_element};
use crate::revision::Revision;
use crate::shared::StoreInner;
use crate::{Error, Query, RangeResult, SortTarget};

/// The tag of `RangeResponse.kvs`.
pub(crate) const TAG_RANGE_KVS: u8 = 0x12;
/// The tag of `DeleteRangeResponse.prev_kvs`.
const TAG_PREV_KVS: u8 = 0x1a;

/// The size at which `previous_kvs` starts its next buffer.
const PIECE_BYTES: usize = 256 << 10;

/// Number of values that are added to the cache per lock.
const CACHED_PER_LOCK: usize = 32;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRevision {
    /// The revision to read.
    pub(crate) at: i64,
    /// The newest revision that the reader can see.
    pub(crate) current: i64,
}

impl StoreInner {
    /// Determines the revisions of a read, and checks that the requested one is available. The
    /// caller must hold the lock of the index. If the reader is the open write transaction,
    /// `txn_revision` is its revision.
    pub(crate) fn resolve_read_revision(
        &self,
        revision: i64,
        txn_revision: Option<i64>,
    ) -> Result<ReadRevision, Error> {
        let current = txn_revision.unwrap_or_else(|| self.revision());
        if revision > current {
            return Err(Error::FutureRevision { revision: current });
        }
        let at = if revision <= 0 { current } else { revision };
        if at < self.compact_revision() {
            return Err(self.compacted_error());
        }
        Ok(ReadRevision { at, current })
    }

    pub(crate) fn range(
        &self,
        query: &Query,
        txn_revision: Option<i64>,
    ) -> Result<RangeResult, Error> {
        if query.count_only {
            self.count_only(query, txn_revision)
        } else if query.target == SortTarget::Key {
            self.range_by_key(query, txn_revision)
        } else {
            self.range_sorted(query, txn_revision)
        }
    }

    fn count_only(&self, query: &Query, txn_revision: Option<i64>) -> Result<RangeResult, Error> {
        let key_range = KeyRange::decode(&query.key, &query.end);
        let index = self.index.read();
        let read_revision = self.resolve_read_revision(query.revision, txn_revision)?;

        let count = match count_from_index(&index, key_range, read_revision.at) {
            Some(count) => count,
            None => {
                // A count at an older revision takes several steps. The pin keeps compactions from
                // removing that revision meanwhile.
                let pin = self.pins.pin(read_revision.at);
                drop(index);
                self.count_at(key_range, read_revision.at, &pin)?
            }
        };

        Ok(RangeResult {
            count,
            revision: read_revision.current,
            ..RangeResult::default()
        })
    }

    /// Returns the key-values that an open transaction at `revision` is about to delete, each as an
    /// element of the field `prev_kvs`. They are returned in several buffers, because a large one
    /// would be copied whenever it grows.
    pub(crate) fn previous_kvs(
        &self,
        key: &[u8],
        end: &[u8],
        revision: i64,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let query = Query::range(key.to_vec(), end.to_vec());
        let mut builder = RangeResultBuilder::new(&query, TAG_PREV_KVS);
        let mut scan = Scan::new(KeyRange::decode(key, end), revision, query.direction());
        let mut buffers = Vec::new();

        while !scan.is_done() {
            scan.step(self, builder.keys_to_scan(), &mut |scanned| {
                builder.push_key(&scanned)
            })?;
            builder.fetch_missing_values(self, &scan)?;
            if builder.out.len() >= PIECE_BYTES || scan.is_done() && !builder.out.is_empty() {
                builder.out.shrink_to_fit();
                buffers.push(std::mem::take(&mut builder.out));
            }
        }
        Ok(buffers)
    }

    /// Returns the keys in ascending or descending order.
    fn range_by_key(&self, query: &Query, txn_revision: Option<i64>) -> Result<RangeResult, Error> {
        let key_range = KeyRange::decode(&query.key, &query.end);
        let mut builder = RangeResultBuilder::new(query, TAG_RANGE_KVS);
        // The first step and the count share one lock of the index, which is all that a short range
        // needs. The count is `None` if it needs further steps, because the revision is not the
        // newest one.
        let (read_revision, mut scan, count) = {
            let index = self.index.read();
            let read_revision = self.resolve_read_revision(query.revision, txn_revision)?;
            let mut scan = Scan::new(key_range, read_revision.at, query.direction());
            scan.collect_leaves(self, &index, builder.keys_to_scan())?;
            (
                read_revision,
                scan,
                count_from_index(&index, key_range, read_revision.at),
            )
        };

        scan.visit_keys(&mut |scanned| builder.push_key(&scanned));
        builder.fetch_missing_values(self, &scan)?;
        while !scan.is_done() {
            scan.step(self, builder.keys_to_scan(), &mut |scanned| {
                builder.push_key(&scanned)
            })?;
            builder.fetch_missing_values(self, &scan)?;
        }

        let count = match (count, scan.pin()) {
            (Some(count), _) => count,
            (None, Some(pin)) => self.count_at(key_range, read_revision.at, pin)?,
            (None, None) => unreachable!("a scan of more than one key keeps its revision"),
        };

        Ok(RangeResult {
            kvs: builder.out,
            kv_count: builder.kv_count,
            more: builder.more,
            count,
            revision: read_revision.current,
        })
    }
}

/// Encodes the keys of a scan as the elements of a repeated field, and applies the limit and the
/// filters of the query.
pub(crate) struct RangeResultBuilder<'q> {
    query: &'q Query,
    /// The protobuf tag of the repeated field.
    tag: u8,
    limit: usize,
    pub(crate) out: Vec<u8>,
    pub(crate) kv_count: usize,
    pub(crate) more: bool,
    missing_values: Vec<MissingValue>,
    pub(crate) locality: Locality,
    /// Reusable buffers for one encoded key-value and for one key.
    scratch: Vec<u8>,
    key: Vec<u8>,
}

/// After this number of keys, the size of the result is estimated.
const SIZE_SAMPLE_KEYS: usize = 32;
/// Maximum number of bytes that are reserved because of the estimate.
const MAX_RESERVED_BYTES: usize = 512 << 10;

/// A key-value of the result that is not cached, and must be inserted after it was read.
struct MissingValue {
    /// The offset in `out` at which it belongs.
    at: usize,
    revision: Revision,
    /// Whether it is the current version of its key. Only such values are cached.
    is_current: bool,
}

impl<'q> RangeResultBuilder<'q> {
    pub(crate) fn new(query: &'q Query, tag: u8) -> Self {
        Self {
            query,
            tag,
            limit: query.max_keys(),
            out: Vec::new(),
            kv_count: 0,
            more: false,
            missing_values: Vec::new(),
            locality: Locality::default(),
            scratch: Vec::new(),
            key: Vec::new(),
        }
    }

    /// Creates a builder for the rest of a result of which `sent` keys were already returned.
    pub(crate) fn after(query: &'q Query, tag: u8, sent: usize) -> Self {
        let mut builder = Self::new(query, tag);
        if builder.limit != usize::MAX {
            builder.limit -= sent;
        }
        builder
    }

    /// Returns how many keys must still be scanned if all of them match the filters. One more than
    /// the limit shows whether there are more.
    pub(crate) fn keys_to_scan(&self) -> usize {
        (self.limit - self.kv_count).saturating_add(1)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.kv_count == self.limit
    }

    /// Adds a key, or stops the scan if the limit is reached. `Continue` has the number of bytes
    /// that the key adds, with which the scan limits the size of a step.
    pub(crate) fn push_key(&mut self, scanned: &ScannedKey<'_>) -> ScanControl {
        let version = scanned.version;
        if !self
            .query
            .matches_revision_filters(version.create, version.main)
        {
            return ScanControl::Continue(0);
        }
        if self.is_full() {
            self.more = true;
            return ScanControl::Stop;
        }

        if self.kv_count == SIZE_SAMPLE_KEYS {
            self.reserve();
        }
        self.kv_count += 1;

        let before = self.out.len();
        if self.query.keys_only {
            self.scratch.clear();
            let kv = KeyValue {
                key: scanned.key.read_into(&mut self.key),
                create_revision: version.create,
                mod_revision: version.main,
                version: version.version,
                value: b"",
                lease: 0,
            };
            kv.encode(&mut self.scratch);
            put_element(&mut self.out, self.tag, &self.scratch);
        } else if let Some(kv) = scanned.value {
            put_element(&mut self.out, self.tag, kv);
        } else {
            self.missing_values.push(MissingValue {
                at: before,
                revision: version.revision(),
                is_current: version.revision() == scanned.entry.current.revision(),
            });
            return ScanControl::Continue(version.record_len as usize);
        }
        ScanControl::Continue(self.out.len() - before)
    }

    /// Reserves memory for the rest of the result based on the size of the first keys, to avoid
    /// copies while it grows.
    fn reserve(&mut self) {
        if self.limit != usize::MAX {
            let remaining = self.limit.saturating_sub(self.kv_count);
            let bytes = (self.out.len() / SIZE_SAMPLE_KEYS).saturating_mul(remaining);
            self.out.reserve(bytes.min(MAX_RESERVED_BYTES));
        }
    }

    /// Reads the missing values of the last step, and inserts them into the result. The caller must
    /// not hold a lock.
    pub(crate) fn fetch_missing_values(
        &mut self,
        shared: &StoreInner,
        scan: &Scan<'_>,
    ) -> Result<(), Error> {
        let Some(first) = self.missing_values.first() else {
            return Ok(());
        };
        let start = first.at;
        let revisions: Vec<_> = self
            .missing_values
            .iter()
            .map(|missing_value| missing_value.revision)
            .collect();
        let fetched = shared.fetch_batch(&revisions, &mut self.locality)?;

        // The output is cut at the first missing value, and then joined again with each value in
        // its place.
        let tail = self.out.split_off(start);
        let mut copied = 0;
        let mut current_values = Vec::new();
        for (missing_value, kv) in self.missing_values.drain(..).zip(fetched) {
            let Some(kv) = kv else {
                // The scan has pinned its revision. If a compaction has given up waiting for that
                // pin, it may have removed the value. Otherwise the store is corrupt.
                scan.check_pin(shared)?;
                return Err(shared.missing_value_error(missing_value.revision));
            };
            self.out
                .extend_from_slice(&tail[copied..missing_value.at - start]);
            copied = missing_value.at - start;
            put_element(&mut self.out, self.tag, &kv);
            if missing_value.is_current {
                current_values.push((missing_value.revision, kv));
            }
        }
        self.out.extend_from_slice(&tail[copied..]);

        // Only a read of a single key may evict other values from the cache.
        shared.cache_fetched_values(current_values, self.query.end.is_empty());
        Ok(())
    }
}

impl StoreInner {
    /// Adds values to the cache, unless the index is locked. They evict other values only if
    /// `may_evict` is true; otherwise they only use free space.
    pub(crate) fn cache_fetched_values(&self, fetched: Vec<(Revision, Fetched)>, may_evict: bool) {
        let mut fetched = fetched.into_iter().peekable();
        while fetched.peek().is_some() {
            let Some(mut index) = self.index.try_write() else {
                return;
            };
            for (revision, kv) in fetched.by_ref().take(CACHED_PER_LOCK) {
                if !index.is_cache_enabled() || !(may_evict || index.has_room(kv.len())) {
                    return;
                }
                let kv: Arc<[u8]> = kv.into();
                if let Some(decoded) = KeyValue::decode(&kv) {
                    let key = decoded.key;
                    index.cache_value(key, revision, Arc::clone(&kv));
                }
            }
            // The evicted values are freed here. The persister frees them only after writes, and
            // there may be none.
            let evicted = index.take_evicted();
            drop(index);
            drop(evicted);
        }
    }
}
