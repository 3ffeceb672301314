//! The options with which a store is opened, and the small values that it reports about itself: its
//! health and the size of its index.

use std::time::Duration;

use crate::usage::Grouping;

/// Limits of memory and background work. The defaults suit a production member.
#[derive(Debug, Clone)]
pub struct Options {
    /// Maximum size of cached values. Only current versions are cached.
    pub value_cache_bytes: usize,
    /// Maximum size of recent transactions that are kept in memory for watchers.
    pub recent_bytes: usize,
    /// Maximum size of transactions that are not written to the engine yet.
    /// [`crate::Writer::set_applied`] waits while there are more.
    pub pending_bytes: usize,
    /// Size at which the changes of an unfinished transaction or log entry are already written to
    /// the engine, as one part of it.
    pub part_bytes: usize,
    /// Number of deleted keys for which a transaction creates events at once. The events of further
    /// deletions are created from the index when they are needed.
    pub deletion_events: usize,
    /// Maximum delay before a transaction is written to the engine.
    pub persist_delay: Duration,
    /// Number of revisions that a compaction processes in one step; at least one.
    pub compaction_rows: usize,
    /// Pause between two steps of a compaction.
    pub compaction_pause: Duration,
    /// Maximum size of a store for which the hashes at earlier compactions stay available. To keep
    /// the hash at the previous compaction, the next one must first read the whole store. In a
    /// larger store only the hash at the last compaction is available.
    pub hashed_bytes: u64,
    /// Maximum time for which a compaction waits before it removes anything, if readers at older
    /// revisions or watches still need the data. After that their reads fail.
    pub pin_timeout: Duration,
    /// A cursor returns a long list in parts. If a compaction passes its revision, it is
    /// *detached*, and continues on a snapshot of the engine. This is the maximum number of keys in
    /// the results of all detached cursors, unless the store has more keys: their number is then
    /// the limit. Cursors beyond the limit delay the compaction.
    pub detached_keys: usize,
    /// Size of the compacted revisions that slow lists and backups may keep the memory engine from
    /// freeing. Beyond it, the store reports that such readers should be dropped.
    pub retained_memory_bytes: u64,
    /// The groups whose usage is counted.
    pub grouping: Grouping,
    /// Prefixes whose usage is counted in addition to the groups. Each write is compared with all
    /// of them.
    pub tracked_prefixes: Vec<Box<[u8]>>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            value_cache_bytes: 40 << 20,
            recent_bytes: 24 << 20,
            pending_bytes: 256 << 20,
            part_bytes: 8 << 20,
            deletion_events: 1024,
            persist_delay: Duration::from_millis(250),
            compaction_rows: 256,
            compaction_pause: Duration::from_millis(1),
            hashed_bytes: 256 << 20,
            pin_timeout: Duration::from_secs(10),
            detached_keys: 1 << 20,
            retained_memory_bytes: 32 << 20,
            grouping: Grouping::default(),
            tracked_prefixes: Vec::new(),
        }
    }
}

/// The limits that can change while the store is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemorySizes {
    /// Replaces [`Options::value_cache_bytes`].
    pub value_cache_bytes: usize,
    /// Replaces [`Options::pending_bytes`].
    pub pending_bytes: usize,
    /// Replaces [`metastore_engine::Options::memory_budget_bytes`].
    pub engine_bytes: usize,
}

/// Whether committed transactions can be written to the engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Healthy,
    /// The engine's disk is full. The store retries until disk space is available.
    NoSpace(String),
    /// The engine failed permanently; the member should stop.
    Failed(String),
    /// The engine's files are corrupt, so a restart does not help.
    Corrupt(String),
}

/// The numbers that determine the memory of the key index.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IndexSize {
    /// Number of keys, including deleted ones that are not compacted.
    pub keys: u64,
    /// Total length of these keys.
    pub key_bytes: u64,
    /// Number of revisions of all keys that are not compacted.
    pub versions: u64,
}
