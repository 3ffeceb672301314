//! Records all changes of a cluster's data while it runs, because members compact old revisions.

use anyhow::Result;
use metastore_mvcc::{EventKind, EventLimits, Query, Store};
use metastore_proto::etcdserverpb::RangeResponse;
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};
use prost::Message as _;

use super::recorded_changes::RecordedChanges;

/// The first key, and the end of a range without an end.
const ALL: &[u8] = b"\0";

/// The changes so far.
#[derive(Default)]
pub(crate) struct ChangeRecorder {
    /// The revision of the data with which the recording begins.
    first: i64,
    base: Vec<KeyValue>,
    /// In the order of their revisions.
    events: Vec<Event>,
    /// The revision of the next event; 0 before the recording begins.
    next: i64,
}

impl ChangeRecorder {
    /// Adds the changes that a member has applied since the last call. If some of them are
    /// compacted, the recording begins again.
    pub(crate) fn read(&mut self, store: &Store) -> Result<()> {
        if self.next > store.revision() {
            return Ok(());
        }
        // Without a compaction, the recording begins with the empty store.
        let compacted = store.compact_revision().max(1);
        if self.next <= compacted {
            let all = Query {
                revision: compacted,
                ..Query::range(ALL, ALL)
            };
            *self = Self {
                first: compacted,
                base: RangeResponse::decode(store.range(&all)?.kvs.as_slice())?.kvs,
                events: Vec::new(),
                next: compacted + 1,
            };
        }
        let limits = EventLimits {
            with_prev: false,
            ..EventLimits::default()
        };
        loop {
            let found = store.events(self.next, &limits)?;
            for event in &found.events {
                let kind = match event.kind {
                    EventKind::Put => EventType::Put,
                    EventKind::Delete => EventType::Delete,
                };
                self.events.push(Event {
                    r#type: kind.into(),
                    kv: Some(KeyValue::decode(&event.kv[..])?),
                    prev_kv: None,
                });
            }
            self.next = found.next;
            if self.next > found.revision {
                return Ok(());
            }
        }
    }

    /// Adds the last changes, and returns the recording.
    pub(crate) fn finish(mut self, store: &Store) -> Result<RecordedChanges> {
        self.read(store)?;
        let mut recorded = RecordedChanges::new(self.first, self.base, self.events);
        recorded.compacted = store.compact_revision();
        Ok(recorded)
    }
}
