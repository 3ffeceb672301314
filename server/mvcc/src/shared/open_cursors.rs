//! The list of open cursors. A cursor (`RangeCursor`) returns a long result in parts, and registers
//! here so that the compaction thread can find it. Before a compaction passes the cursor's
//! revision, that thread *detaches* the cursor: it changes the source of its key-values from the
//! index to a snapshot of the engine.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use metastore_engine::EngineSnapshot;
use parking_lot::Mutex;

use super::open_snapshots::Retention;
use crate::query::Query;
use crate::revision::Revision;
use crate::revision_pins::Pin;

#[derive(Default)]
pub(crate) struct OpenCursors {
    cursors: Mutex<Vec<Weak<OpenCursor>>>,
    /// Whether a compaction waits for a cursor that it cannot detach, because the limits for the
    /// memory and the disk space of detached cursors are reached.
    pub(crate) is_at_limit: AtomicBool,
}

/// The part of a cursor that compactions see.
pub(crate) struct OpenCursor {
    pub(crate) query: Query,
    /// The revision that the cursor reads.
    pub(crate) at: i64,
    /// The source of the remaining key-values; `None` after the last part.
    pub(crate) source: Mutex<Option<CursorSource>>,
}

#[derive(Clone)]
pub(crate) enum CursorSource {
    /// The cursor scans the index, and the pin makes compactions wait before they remove its
    /// revision.
    Index(Pin),
    Detached(Arc<DetachedResult>),
}

/// A whole result that no longer needs the index.
pub(crate) struct DetachedResult {
    pub(crate) snapshot: Arc<RetainedSnapshot>,
    /// The revisions of its records, in the order of the result.
    pub(crate) revisions: Vec<Revision>,
    /// The encoded size of the result.
    pub(crate) bytes: u64,
    /// Whether the range has more keys than the limit.
    pub(crate) more: bool,
}

/// A snapshot of the engine. Until it is dropped, `retention` makes it count in the store's
/// estimate of the old data that open snapshots keep the engine from freeing.
pub(crate) struct RetainedSnapshot {
    pub(crate) rows: Box<dyn EngineSnapshot>,
    pub(crate) retention: Arc<Retention>,
}

impl OpenCursors {
    /// Registers a cursor. The caller must hold the lock of the index, so that each later
    /// compaction finds the cursor.
    pub(crate) fn add(&self, cursor: &Arc<OpenCursor>) {
        let mut cursors = self.cursors.lock();
        // The entries of dropped cursors are removed before the list would grow.
        if cursors.len() == cursors.capacity() {
            cursors.retain(|cursor| cursor.strong_count() > 0);
        }
        cursors.push(Arc::downgrade(cursor));
    }

    /// Returns the cursors, oldest first.
    pub(crate) fn list(&self) -> Vec<Arc<OpenCursor>> {
        self.cursors
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .collect()
    }
}

impl OpenCursor {
    pub(crate) fn source(&self) -> Option<CursorSource> {
        self.source.lock().clone()
    }
}
