//! Estimates how much memory a member needs for its current data and clients.
//! `Node::required_memory` collects the inputs.
//!
//! The formula is also in `docs/*/sizing.md`. A test compares the constants with that page, and a
//! test in `tests/cluster` compares the result with the memory of real members.

use metastore_state_machine::LeaseTableSize;

/// The memory that every member needs: for the binary, its threads, the recent changes, the newest
/// entries of the log, and the buffers of usual requests.
const BASE_BYTES: u64 = 88 << 20;
/// The number of tokio's worker threads that [`BASE_BYTES`] includes.
const BASE_WORKERS: u64 = 2;
/// Memory of a further worker: its stack, its cache in the allocator, and its share of the threads
/// for large reads.
const WORKER_BYTES: u64 = 2 << 20;
/// The memory that a cache takes, in percent of its limit. It includes the headers of cached values
/// and the allocator's rounding.
const CACHE_PERCENT: u64 = 125;
/// Memory of a key in the index, in addition to its length.
const KEY_BYTES: u64 = 112;
/// The memory that the text of a key takes, in percent of its length. The buffers of the index have
/// up to an eighth of spare capacity, and the allocator rounds up by at most a quarter.
const KEY_LENGTH_PERCENT: u64 = 140;
/// Memory of an older revision of a key, until it is compacted.
const OLD_REVISION_BYTES: u64 = 64;
/// Memory of a lease, on the leader.
const LEASE_BYTES: u64 = 256;
/// Memory of a key in the table of leases, in addition to its length.
const LEASED_KEY_BYTES: u64 = 48;
/// Memory of a watch.
const WATCH_BYTES: u64 = 2 << 10;
/// Memory of a client connection with a stream.
const CONNECTION_BYTES: u64 = 72 << 10;

/// The limits and the content that determine the memory of a member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct MemoryDemand {
    /// The limit of the engine's memory, or the memory of an engine without a limit.
    pub(crate) engine_bytes: u64,
    /// The limit of cached values.
    pub(crate) value_cache_bytes: u64,
    /// Total size of the current keys and values.
    pub(crate) data_bytes: u64,
    pub(crate) keys: u64,
    /// Total length of the keys.
    pub(crate) key_bytes: u64,
    /// Number of older revisions that are not compacted.
    pub(crate) old_revisions: u64,
    pub(crate) leases: LeaseTableSize,
    pub(crate) watches: u64,
    pub(crate) connections: u64,
    pub(crate) workers: u64,
}

impl MemoryDemand {
    /// Returns the memory that the member needs, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        // The cache of values cannot hold more than the data that exists.
        let cached = self.value_cache_bytes.min(self.data_bytes);
        let caches = self.engine_bytes.saturating_add(cached);

        [
            BASE_BYTES,
            self.workers.saturating_sub(BASE_WORKERS) * WORKER_BYTES,
            caches.saturating_mul(CACHE_PERCENT) / 100,
            self.keys * KEY_BYTES,
            (self.key_bytes + self.leases.key_bytes) * KEY_LENGTH_PERCENT / 100,
            self.old_revisions * OLD_REVISION_BYTES,
            self.leases.leases * LEASE_BYTES,
            self.leases.keys * LEASED_KEY_BYTES,
            self.watches * WATCH_BYTES,
            self.connections * CONNECTION_BYTES,
        ]
        .into_iter()
        .fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_has_the_same_formula() {
        let numbers = [
            format!("| {} MiB |", BASE_BYTES >> 20),
            format!("| {} MiB |", WORKER_BYTES >> 20),
            format!("| {CACHE_PERCENT} % "),
            format!("| {KEY_BYTES} bytes"),
            format!(" {KEY_LENGTH_PERCENT} % "),
            format!("| {OLD_REVISION_BYTES} bytes |"),
            format!("| {LEASE_BYTES} bytes |"),
            format!("| {LEASED_KEY_BYTES} bytes"),
            format!("| {} KiB |", WATCH_BYTES >> 10),
            format!("| {} KiB |", CONNECTION_BYTES >> 10),
        ];
        for (page, unit) in [
            (include_str!("../../../docs/en/sizing.md"), "bytes"),
            (include_str!("../../../docs/zh/sizing.md"), "字节"),
        ] {
            for number in &numbers {
                let number = number.replace("bytes", unit);
                assert!(page.contains(&number), "{number}");
            }
        }
    }

    #[test]
    fn the_value_cache_is_not_larger_than_the_data() {
        let demand = MemoryDemand {
            value_cache_bytes: 40 << 20,
            data_bytes: 4 << 20,
            ..MemoryDemand::default()
        };
        assert_eq!(demand.bytes(), BASE_BYTES + (5 << 20));
        let unlimited = MemoryDemand {
            engine_bytes: u64::MAX,
            ..demand
        };
        assert!(unlimited.bytes() > 1 << 50);
    }
}
