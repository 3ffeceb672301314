//! An event: one put or deletion of one key. A write transaction creates the events. Watchers read
//! them with [`crate::Store::events`], and the persister writes them to the engine.

use std::ops::Range;
use std::sync::Arc;

use crate::revision::Revision;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    Put,
    Delete,
}

/// The key-value that a key had before an event's revision, or the place where it can be read. A
/// key-value is an encoded `mvccpb.KeyValue`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PrevKv {
    /// There is none: the revision created the key, or the previous value was compacted.
    None,
    /// The key-value itself.
    InMemory(Arc<[u8]>),
    /// The key-value was written at this revision. [`crate::Store::value_at`] returns it.
    Stored(Revision),
    /// The store has not looked for it, because [`EventLimits::with_prev`] was false.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    pub revision: Revision,
    /// The encoded `mvccpb.KeyValue`, as watchers receive it. For a deletion it contains only the
    /// key and the mod revision.
    pub kv: Arc<[u8]>,
    /// The position of the key in `kv`.
    pub(crate) key: Range<u32>,
    /// The key-value before the whole transaction.
    pub prev: PrevKv,
    /// The lease of the key after the change; 0 for none.
    pub lease: i64,
}

impl Event {
    pub fn key(&self) -> &[u8] {
        &self.kv[self.key.start as usize..self.key.end as usize]
    }

    /// Returns the record that the engine stores for this event. That of a deletion contains only
    /// the key. The key is the first field of `kv`, so the bytes up to its end are such a record.
    pub(crate) fn record(&self) -> &[u8] {
        match self.kind {
            EventKind::Put => &self.kv,
            EventKind::Delete => &self.kv[..self.key.end as usize],
        }
    }

    /// Returns the position of the key in `kv`, for callers that keep `kv` without the event.
    pub fn key_range(&self) -> Range<usize> {
        self.key.start as usize..self.key.end as usize
    }
}

/// Limits the result of one call of [`crate::Store::events`]. A revision is never split, and the
/// first one is always returned, unless it has more than [`EventLimits::revision_events`].
#[derive(Debug, Clone, Copy)]
pub struct EventLimits {
    /// The result ends with the revision that reaches this total size of [`Event::kv`].
    pub bytes: usize,
    /// The result ends with the revision that reaches this number of events.
    pub events: usize,
    /// Maximum number of events of one revision. The result ends before a revision that has more,
    /// even if it is then empty. The caller reads such a revision in parts with
    /// [`crate::Store::revision_events`].
    pub revision_events: usize,
    /// Whether to determine [`Event::prev`] for events that are read from the engine. Events that
    /// are still in memory always have it.
    pub with_prev: bool,
    /// Whether to return events below the compaction revision, as long as the compaction has not
    /// started to remove them. [`crate::Store::pin_events`] delays their removal. The dispatcher
    /// and synced watches set this, so that a compaction does not end a watch that had caught up.
    pub compacted: bool,
}

impl Default for EventLimits {
    fn default() -> Self {
        Self {
            bytes: 1 << 20,
            events: 1000,
            revision_events: usize::MAX,
            with_prev: true,
            compacted: false,
        }
    }
}

/// The events of complete revisions, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Events {
    /// The events in the order of their revisions.
    pub events: Vec<Event>,
    /// The revision from which the next call continues. If it is greater than `revision`, all
    /// committed events were returned.
    pub next: i64,
    /// The newest committed revision at the time of the call.
    pub revision: i64,
}
