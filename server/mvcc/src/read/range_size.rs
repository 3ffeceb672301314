//! Determines the size of a range's result from the index, before any value is read. The API needs
//! the size to reserve memory for a response in advance.

use metastore_proto::KeyRange;

use crate::read::scan::{ENTRIES_PER_LOCK, Scan, ScanControl, ScannedKey};
use crate::record::{element_len, encoded_len};
use crate::shared::StoreInner;
use crate::{Error, Query, SortTarget};

/// Memory of a key while it is sorted.
const SORTED_KEY_BYTES: u64 = 80;

/// The size of a result in the order of keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RangeSize {
    /// The length of [`crate::RangeResult::kvs`].
    pub bytes: u64,
    pub kv_count: usize,
    /// Whether there are more keys than the limit.
    pub more: bool,
    /// The length of the largest key-value.
    pub(crate) largest: u64,
}

impl RangeSize {
    /// Counts a scanned key if it passes the filters of the query. Stops the scan at the first key
    /// beyond `limit`.
    pub(crate) fn add(
        &mut self,
        query: &Query,
        limit: usize,
        scanned: &ScannedKey<'_>,
    ) -> ScanControl {
        let version = scanned.version;
        if !query.matches_revision_filters(version.create, version.main) {
            return ScanControl::Continue(0);
        }
        if self.kv_count == limit {
            self.more = true;
            return ScanControl::Stop;
        }

        // A response without values has no leases either, which are the two zeros here. If it is
        // sorted by value, the values must be read nevertheless, so the whole record counts.
        let bytes = element_len(if query.keys_only && query.target != SortTarget::Value {
            encoded_len(
                scanned.key.len(),
                0,
                [version.create, version.main, version.version, 0],
            )
        } else {
            version.record_len as usize
        });

        self.bytes += bytes;
        self.kv_count += 1;
        self.largest = self.largest.max(bytes);
        // No bytes were copied, so this key does not count towards the size of the scan's step.
        ScanControl::Continue(0)
    }
}

impl StoreInner {
    /// Measures the next `limit` matching keys of a scan. It stops early after about `max_entries`
    /// entries of the index, which the caller recognises because the scan is not done.
    pub(crate) fn measure(
        &self,
        query: &Query,
        scan: &mut Scan<'_>,
        limit: usize,
        max_entries: usize,
    ) -> Result<RangeSize, Error> {
        let mut size = RangeSize::default();
        for _ in 0..max_entries.div_ceil(ENTRIES_PER_LOCK) {
            if scan.is_done() {
                break;
            }
            // Without filters, one key more than the limit shows whether there are more. With
            // filters, it is unknown how many keys must be scanned.
            let keys = if query.has_revision_filters() {
                usize::MAX
            } else {
                (limit - size.kv_count).saturating_add(1)
            };
            scan.step(self, keys, &mut |scanned| size.add(query, limit, &scanned))?;
        }
        Ok(size)
    }

    /// See [`crate::Store::range_memory`].
    pub(crate) fn range_memory(
        &self,
        query: &Query,
        max_entries: usize,
    ) -> Result<Option<u64>, Error> {
        if query.count_only {
            return Ok(Some(0));
        }

        let key_range = KeyRange::decode(&query.key, &query.end);
        let mut scan = {
            let _index = self.index.read();
            let read_revision = self.resolve_read_revision(query.revision, None)?;
            let mut scan = Scan::new(key_range, read_revision.at, query.direction());
            scan.pin_revision(self);
            scan
        };

        // If the result is sorted by something else than the key, any keys of the range can be in
        // it. So all of them are measured.
        let is_sorted = query.target != SortTarget::Key;
        let limit = if is_sorted {
            usize::MAX
        } else {
            query.max_keys()
        };
        let size = self.measure(query, &mut scan, limit, max_entries)?;

        // The result has `keys` keys. It is no larger than all measured keys together, and no
        // larger than that many times the largest one. Sorting needs additional memory.
        let keys = size.kv_count.min(query.max_keys()) as u64;
        let sorting = u64::from(is_sorted) * keys * SORTED_KEY_BYTES;
        Ok(scan
            .is_done()
            .then_some(size.bytes.min(keys * size.largest) + sorting))
    }
}
