//! All changes of a cluster's data, as its members have stored them. The checks compare the responses to clients with them.

use std::collections::BTreeMap;

use bytes::Bytes;
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};

/// The data at one revision, and all later changes.
pub(crate) struct RecordedChanges {
    /// The revision of `base`.
    first: i64,
    /// The revision up to which members had compacted the data at the end.
    pub(super) compacted: i64,
    base: BTreeMap<Bytes, KeyValue>,
    /// In the order of their revisions, with the previous key-values.
    events: Vec<Event>,
}

impl RecordedChanges {
    /// Creates a recording from the key-values at revision `first`, and the later events without
    /// previous key-values.
    pub(crate) fn new(first: i64, base: Vec<KeyValue>, mut events: Vec<Event>) -> Self {
        let base = base.into_iter().map(|kv| (kv.key.clone(), kv));
        let base: BTreeMap<_, _> = base.collect();
        let mut current = base.clone();
        for event in &mut events {
            event.prev_kv = apply(&mut current, event);
        }
        Self {
            first,
            compacted: first,
            base,
            events,
        }
    }

    /// Returns the first revision whose data is known.
    pub(crate) fn first_revision(&self) -> i64 {
        self.first
    }

    /// Returns whether a revision was compacted at the end. Previous key-values of its events can be missing.
    pub(crate) fn is_compacted(&self, revision: i64) -> bool {
        revision <= self.compacted
    }

    /// Returns the events in a range of revisions, from the oldest on.
    pub(crate) fn events(&self, from: i64, to: i64) -> impl Iterator<Item = &Event> {
        let start = self.events.partition_point(|event| revision(event) < from);
        let later = self.events[start..].iter();
        later.take_while(move |event| revision(event) <= to)
    }

    /// Returns all key-values at a revision from the first one on.
    pub(crate) fn data_at(&self, at: i64) -> BTreeMap<Bytes, KeyValue> {
        let mut data = self.base.clone();
        for event in self.events(0, at) {
            apply(&mut data, event);
        }
        data
    }
}

/// Changes the data, and returns the previous key-value.
fn apply(data: &mut BTreeMap<Bytes, KeyValue>, event: &Event) -> Option<KeyValue> {
    let kv = event.kv.clone().unwrap_or_default();
    match event.r#type() {
        EventType::Put => data.insert(kv.key.clone(), kv),
        EventType::Delete => data.remove(&kv.key),
    }
}

pub(crate) fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

pub(crate) fn key(event: &Event) -> &[u8] {
    event.kv.as_ref().map_or(&[], |kv| &kv.key)
}

/// Returns whether a range of etcd's requests contains a key.
pub(crate) fn contains((start, end): (&[u8], &[u8]), key: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        end => start <= key && key < end,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns an event that writes a value, or deletes the key.
    pub(crate) fn event(revision: i64, key: &'static str, value: Option<&'static str>) -> Event {
        let kind = match value {
            Some(_) => EventType::Put,
            None => EventType::Delete,
        };
        Event {
            r#type: kind.into(),
            kv: Some(KeyValue {
                key: key.into(),
                mod_revision: revision,
                value: value.unwrap_or_default().into(),
                ..KeyValue::default()
            }),
            prev_kv: None,
        }
    }

    #[test]
    fn data_and_previous_values_follow_from_the_events() {
        let events = vec![
            event(2, "a", Some("1")),
            event(3, "a", Some("2")),
            event(3, "b", Some("3")),
            event(4, "a", None),
        ];
        let recorded = RecordedChanges::new(1, Vec::new(), events);
        let values = |at| {
            let data = recorded.data_at(at).into_values();
            data.map(|kv| kv.value).collect::<Vec<_>>()
        };
        assert!(values(1).is_empty());
        assert_eq!(values(3), ["2", "3"]);
        assert_eq!(values(4), ["3"]);
        let previous = recorded.events(3, 4).map(|event| {
            let previous = event.prev_kv.as_ref();
            previous.map(|kv| kv.mod_revision)
        });
        assert_eq!(previous.collect::<Vec<_>>(), [Some(2), None, Some(3)]);
    }

    #[test]
    fn ranges_are_those_of_etcd() {
        assert!(contains((b"a", b""), b"a") && !contains((b"a", b""), b"ab"));
        assert!(contains((b"a", b"b"), b"ab") && !contains((b"a", b"b"), b"b"));
        assert!(contains((b"a", b"\0"), b"z") && !contains((b"b", b"\0"), b"a"));
    }
}
