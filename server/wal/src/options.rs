//! The settings with which a caller opens a log, and the callbacks through which the log reports
//! its syncs and its disk space to that caller.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Receives the duration of each sync of a record; must not block.
pub type SyncCallback = Arc<dyn Fn(Duration) + Send + Sync>;
/// Called when the log runs out of disk space, and when it has space again; must not block.
pub type SpaceCallback = Arc<dyn Fn(LogSpace) + Send + Sync>;

/// Whether the log can accept more entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSpace {
    /// The next segment is prepared, and the disk has free space.
    Available,
    /// The disk has too little free space. The log can still use the rest of its current segment,
    /// and the next segment if that was prepared in time. No entry is lost, but new commands should
    /// be rejected.
    Full,
}

/// Settings of a log.
#[derive(Clone)]
pub struct Options {
    /// Directory of the segments; created if it is missing, locked while the log is open.
    pub directory: PathBuf,
    /// Length of a segment, at most 1 GiB. The first segment is shorter, and each next one is
    /// longer, up to this length.
    pub segment_bytes: u64,
    /// Length of the first segment of a new log; short, so that the first start is quick.
    pub first_segment_bytes: u64,
    /// Maximum size of the cache of the newest entries.
    pub cache_bytes: usize,
    /// Maximum size of the entries in one record. It limits the duration of a sync.
    pub record_bytes: usize,
    /// Bytes that are left free on the file system. With fewer free bytes the log is
    /// [`LogSpace::Full`].
    pub reserve_bytes: u64,
    /// Maximum delay of an operation that no caller waits for, such as a commit or a purge. Until
    /// then the operation waits for a record that is written anyway.
    pub lazy_delay: Duration,
    /// Whether the disk is synced before anything counts as durable. Without it a power failure
    /// loses acknowledged writes.
    pub fsync: bool,
    pub on_sync: Option<SyncCallback>,
    pub on_space: Option<SpaceCallback>,
}

impl Options {
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            segment_bytes: 64 << 20,
            first_segment_bytes: 1 << 20,
            cache_bytes: 16 << 20,
            record_bytes: 8 << 20,
            reserve_bytes: 64 << 20,
            lazy_delay: Duration::from_secs(1),
            fsync: true,
            on_sync: None,
            on_space: None,
        }
    }
}
