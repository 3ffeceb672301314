//! Computes how much a revision counts towards the quota.

/// The size of an empty store. It equals that of an empty etcd database file, so that small quotas have the same
/// effect.
pub const EMPTY_STORE_BYTES: u64 = 20 << 10;

/// Bytes that a revision counts in addition to its record: etcd's 17-byte key and 16 bytes in a page.
const REVISION_OVERHEAD: u64 = 33;

/// Returns how much a revision with a record of `record_len` bytes counts.
pub fn revision_bytes(record_len: u32) -> u64 {
    u64::from(record_len) + REVISION_OVERHEAD
}
