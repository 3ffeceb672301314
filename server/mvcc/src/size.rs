//! Defines the size of the store that counts towards the quota. It is a sum over the revisions, and
//! so does not depend on the engine's files. This module also estimates how much disk space
//! compacted revisions still take.

use metastore_engine::StoredRecords;

/// The size of an empty store. It equals that of an empty etcd database file, so that small quotas
/// have the same effect.
pub const EMPTY_STORE_BYTES: u64 = 20 << 10;

/// Bytes that a revision counts in addition to its record: the 17-byte key under which etcd stores
/// it, and the 16 bytes that each entry needs in a page of etcd's database.
const REVISION_OVERHEAD: u64 = 33;

/// Returns how much a revision with a record of `record_len` bytes counts.
pub fn revision_bytes(record_len: u32) -> u64 {
    u64::from(record_len) + REVISION_OVERHEAD
}

/// Estimates the disk space of compacted revisions. It computes the size that the records in the
/// engine's files would count, and returns the share of the files by which that exceeds the store's
/// `logical_bytes`. It assumes that all revisions compress equally well. Revisions that are not
/// flushed yet make the result too low.
pub(crate) fn reclaimable_bytes(stored: StoredRecords, logical_bytes: u64) -> u64 {
    let stored_bytes = EMPTY_STORE_BYTES + stored.value_bytes + stored.rows * REVISION_OVERHEAD;
    let share = stored_bytes.saturating_sub(logical_bytes) as f64 / stored_bytes as f64;
    (stored.file_bytes as f64 * share) as u64
}
