//! The long results that are being read, and the source of their key-values.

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
    /// Whether a compaction waits for a cursor, because too many others are detached.
    pub(crate) is_at_limit: AtomicBool,
}

/// The part of a cursor that compactions see.
pub(crate) struct OpenCursor {
    pub(crate) query: Query,
    pub(crate) at: i64,
    /// `None` after the last part.
    pub(crate) source: Mutex<Option<CursorSource>>,
}

#[derive(Clone)]
pub(crate) enum CursorSource {
    Index(Pin),
    Detached(Arc<DetachedResult>),
}

/// A whole result that no longer needs the index.
pub(crate) struct DetachedResult {
    pub(crate) snapshot: Arc<RetainedSnapshot>,
    /// The keys of its records, in the order of the result.
    pub(crate) revisions: Vec<Revision>,
    pub(crate) bytes: u64,
    pub(crate) more: bool,
}

pub(crate) struct RetainedSnapshot {
    pub(crate) rows: Box<dyn EngineSnapshot>,
    pub(crate) retention: Arc<Retention>,
}

impl OpenCursors {
    /// Call it under the index lock, so that each later compaction finds the cursor.
    pub(crate) fn add(&self, cursor: &Arc<OpenCursor>) {
        let mut cursors = self.cursors.lock();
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
