//! Executes the range requests that are sorted by something else than the key: by version, create
//! revision, mod revision or value. It scans the whole range into a buffer, and regularly drops the
//! keys that can no longer be within the limit.
//!
//! The order and the limit are the same as in etcd, and the limit also bounds the memory. Equal
//! elements are ordered by key. etcd's sort is unstable, so clients cannot depend on its order of
//! equal elements.

use std::cmp::Ordering;
use std::sync::Arc;

use metastore_proto::KeyRange;

use crate::query::Direction;
use crate::read::count::count_from_index;
use crate::read::range::{ReadRevision, TAG_RANGE_KVS};
use crate::read::scan::{Scan, ScanControl, ScannedKey};
use crate::record::{KeyValue, put_element};
use crate::revision::Revision;
use crate::shared::StoreInner;
use crate::{Error, Query, RangeResult, SortOrder, SortTarget};

/// Number of values that are read at once.
const FETCH_BATCH: usize = 256;
/// Keys beyond the limit are dropped when the values in the buffer exceed twice the size of the
/// result by this number of bytes.
const MAX_EXTRA_BYTES: usize = 4 << 20;

struct SortedKey {
    /// Its position in the order of keys.
    position: u64,
    revision: Revision,
    create: i64,
    version: i64,
    /// The key itself is stored only if the result has no values. Otherwise it is a part of `kv`.
    key: Box<[u8]>,
    /// The encoded key-value, if it was cached or has already been read.
    kv: Option<Arc<[u8]>>,
}

/// The keys that can still be in the result.
struct SortBuffer<'q> {
    query: &'q Query,
    keys: Vec<SortedKey>,
    /// The number of scanned keys that have passed the filters.
    matched: u64,
    /// Total size of the values in `keys`.
    value_bytes: usize,
    /// The value of `value_bytes` above which keys beyond the limit are dropped.
    max_value_bytes: usize,
    /// The number of keys after which the scan stops, if etcd applies the limit before it sorts.
    /// Otherwise it is `u64::MAX`.
    scan_limit: u64,
    /// Maximum number of keys in the result.
    limit: usize,
    /// Whether no value is needed, neither for the result nor for sorting.
    keys_only: bool,
}

impl StoreInner {
    pub(crate) fn range_sorted(
        &self,
        query: &Query,
        txn_revision: Option<i64>,
    ) -> Result<RangeResult, Error> {
        let key_range = KeyRange::decode(&query.key, &query.end);
        let mut buffer = SortBuffer::new(query);
        let (read_revision, mut scan, count) = {
            let index = self.index.read();
            let read_revision = self.resolve_read_revision(query.revision, txn_revision)?;
            let mut scan = Scan::new(key_range, read_revision.at, Direction::Ascending);
            scan.pin_revision(self);
            (
                read_revision,
                scan,
                count_from_index(&index, key_range, read_revision.at),
            )
        };

        while !scan.is_done() {
            scan.step(self, usize::MAX, &mut |scanned| buffer.push(&scanned))?;
            if query.target == SortTarget::Value {
                buffer.fetch_values(self, &scan)?;
            }
            buffer.prune();
        }

        buffer.finish();
        let kvs = buffer.encode(self, &scan)?;

        let count = match (count, scan.pin()) {
            (Some(count), _) => count,
            (None, Some(pin)) => self.count_at(key_range, read_revision.at, pin)?,
            (None, None) => unreachable!("the scan keeps its revision"),
        };
        Ok(buffer.page(kvs, count, read_revision))
    }
}

impl<'q> SortBuffer<'q> {
    fn new(query: &'q Query) -> Self {
        let limit = u64::try_from(query.limit).unwrap_or(0);
        // Without a sort order and without filters, etcd reads only one key more than the limit, in
        // the order of keys. It sorts just these, and then applies the limit.
        let cuts_before_sorting =
            limit > 0 && query.order == SortOrder::None && !query.has_revision_filters();
        Self {
            query,
            keys: Vec::new(),
            matched: 0,
            value_bytes: 0,
            max_value_bytes: MAX_EXTRA_BYTES,
            scan_limit: if cuts_before_sorting {
                limit.saturating_add(1)
            } else {
                u64::MAX
            },
            limit: query.max_keys(),
            keys_only: query.keys_only && query.target != SortTarget::Value,
        }
    }

    fn push(&mut self, scanned: &ScannedKey<'_>) -> ScanControl {
        let version = scanned.version;
        if !self
            .query
            .matches_revision_filters(version.create, version.main)
        {
            return ScanControl::Continue(0);
        }
        if self.matched == self.scan_limit {
            return ScanControl::Stop;
        }

        self.keys.push(SortedKey {
            position: self.matched,
            revision: version.revision(),
            create: version.create,
            version: version.version,
            key: if self.keys_only {
                scanned.key.to_boxed()
            } else {
                Box::default()
            },
            kv: scanned.value.filter(|_| !self.keys_only).cloned(),
        });
        self.matched += 1;

        // The scan limits each step by the bytes that it adds to the buffer: the key, or the value
        // that will be read for sorting.
        ScanControl::Continue(if self.keys_only {
            scanned.key.len()
        } else if self.query.target == SortTarget::Value {
            self.value_bytes += version.record_len as usize;
            version.record_len as usize
        } else {
            0
        })
    }

    /// Reads the values of all keys that have none yet, so that the keys can be sorted by value.
    fn fetch_values(&mut self, shared: &StoreInner, scan: &Scan<'_>) -> Result<(), Error> {
        let mut missing: Vec<&mut SortedKey> = self
            .keys
            .iter_mut()
            .filter(|key| key.kv.is_none())
            .collect();
        let revisions: Vec<_> = missing.iter().map(|key| key.revision).collect();
        let fetched = shared.fetch(&revisions)?;
        for (key, kv) in missing.iter_mut().zip(fetched) {
            // A compaction may have removed the value if the scan's pin of its revision has become
            // invalid. Otherwise the store is corrupt.
            let Some(kv) = kv else {
                scan.check_pin(shared)?;
                return Err(shared.missing_value_error(key.revision));
            };
            key.kv = Some(kv.into());
        }
        Ok(())
    }

    /// Drops the keys that are beyond the limit in the sort order, if they outnumber the others or
    /// their values are large. With a `scan_limit`, the buffer is small anyway.
    fn prune(&mut self) {
        let has_many = self.keys.len() / 2 > self.limit.max(FETCH_BATCH);
        let is_large = self.keys.len() > self.limit && self.value_bytes > self.max_value_bytes;
        if self.scan_limit == u64::MAX && (has_many || is_large) {
            let query = self.query;
            self.keys
                .select_nth_unstable_by(self.limit - 1, |a, b| compare(query, a, b));
            self.keys.truncate(self.limit);
            let values = self.keys.iter().filter_map(|key| key.kv.as_ref());
            self.value_bytes = values.map(|kv| kv.len()).sum();
            self.max_value_bytes = 2 * self.value_bytes + MAX_EXTRA_BYTES;
        }
    }

    fn finish(&mut self) {
        let query = self.query;
        self.keys.sort_unstable_by(|a, b| compare(query, a, b));
        self.keys.truncate(self.limit);
    }

    /// Encodes the result. It reads the values that are still missing, a batch at a time.
    fn encode(&self, shared: &StoreInner, scan: &Scan<'_>) -> Result<Vec<u8>, Error> {
        let mut out = Vec::new();
        let mut scratch = Vec::new();
        for chunk in self.keys.chunks(FETCH_BATCH) {
            if self.keys_only {
                for key in chunk {
                    key.put_key(&mut scratch, &mut out);
                }
                continue;
            }

            let missing: Vec<_> = chunk.iter().filter(|key| key.kv.is_none()).collect();
            let revisions: Vec<_> = missing.iter().map(|key| key.revision).collect();
            let mut fetched = shared.fetch(&revisions)?.into_iter();
            for key in chunk {
                if let Some(kv) = &key.kv {
                    self.put(kv, &mut scratch, &mut out);
                } else if let Some(kv) = fetched.next().flatten() {
                    self.put(&kv, &mut scratch, &mut out);
                } else {
                    scan.check_pin(shared)?;
                    return Err(shared.missing_value_error(key.revision));
                }
            }
        }
        Ok(out)
    }

    /// Appends a key-value to the result. A `keys_only` request gets here only if it is sorted by
    /// value; the value is then removed, but the lease stays.
    fn put(&self, kv: &[u8], scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
        if !self.query.keys_only {
            put_element(out, TAG_RANGE_KVS, kv);
        } else if let Some(decoded) = KeyValue::decode(kv) {
            scratch.clear();
            let key_only = KeyValue {
                value: b"",
                ..decoded
            };
            key_only.encode(scratch);
            put_element(out, TAG_RANGE_KVS, scratch);
        }
    }

    fn page(self, kvs: Vec<u8>, count: i64, read_revision: ReadRevision) -> RangeResult {
        RangeResult {
            kvs,
            kv_count: self.keys.len(),
            more: self.matched > self.keys.len() as u64,
            count,
            revision: read_revision.current,
        }
    }
}

impl SortedKey {
    fn value(&self) -> &[u8] {
        let kv = self.kv.as_deref().and_then(KeyValue::decode);
        kv.map_or(b"", |kv| kv.value)
    }

    fn put_key(&self, scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
        scratch.clear();
        let kv = KeyValue {
            key: &self.key,
            create_revision: self.create,
            mod_revision: self.revision.main,
            version: self.version,
            value: b"",
            lease: 0,
        };
        kv.encode(scratch);
        put_element(out, TAG_RANGE_KVS, scratch);
    }
}

fn compare(query: &Query, a: &SortedKey, b: &SortedKey) -> Ordering {
    let ascending = match query.target {
        SortTarget::Key => a.position.cmp(&b.position),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create.cmp(&b.create),
        SortTarget::Mod => a.revision.main.cmp(&b.revision.main),
        SortTarget::Value => a.value().cmp(b.value()),
    };
    let ordering = match query.order {
        SortOrder::Descend => ascending.reverse(),
        SortOrder::None | SortOrder::Ascend => ascending,
    };
    ordering.then(a.position.cmp(&b.position))
}
