//! The events of one watch response, and their protobuf encoding. A stream creates an [`EventList`]
//! for each response, and the API encodes it when it sends that response.
//!
//! The list refers to the key-values in the store's buffers, which all watches share, so nothing is
//! copied before it is encoded. `encode` writes field 11 (`events`) of
//! `etcdserverpb.WatchResponse`, and `encoded_len` returns its length.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use metastore_mvcc::EventKind;
use prost::encoding::{encode_varint, encoded_len_varint};

use crate::event_source::{Change, Commit};

/// Minimum size of a key-value that is sent directly from the store's buffer. Copying a smaller one
/// costs less than the additional HTTP/2 frame that a separate buffer needs.
pub const MIN_SHARED_BYTES: usize = 16 << 10;

/// `WatchResponse.events`, length-delimited.
const TAG_EVENTS: u8 = 11 << 3 | 2;
/// `Event.type`, a varint.
const TAG_TYPE: u8 = 1 << 3;
/// `Event.kv`, length-delimited.
const TAG_KV: u8 = 2 << 3 | 2;
/// `Event.prev_kv`, length-delimited.
const TAG_PREV_KV: u8 = 3 << 3 | 2;
/// `Event.EventType.DELETE`. `PUT` is 0 and is not encoded.
const DELETE: u8 = 1;

/// One or more events of a watch. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EventList {
    items: WatchEvents,
    encoded_len: usize,
}

#[derive(Debug, Clone)]
enum WatchEvents {
    One(WatchEvent),
    /// The events from the first index to before the second. The fragments of a response share the
    /// slice.
    Some(Arc<[WatchEvent]>, usize, usize),
}

/// A change, and the previous key-value if the watch requested it.
#[derive(Debug, Clone)]
pub(crate) struct WatchEvent {
    pub(crate) commit: Arc<Commit>,
    /// The index of the change in the commit.
    pub(crate) change: u32,
    pub(crate) prev: Option<Arc<[u8]>>,
}

impl EventList {
    /// Returns `None` if there are no items.
    pub(crate) fn new(mut items: Vec<WatchEvent>) -> Option<Self> {
        let encoded_len = items.iter().map(WatchEvent::encoded_len).sum();
        let items = match items.len() {
            0 => return None,
            1 => WatchEvents::One(items.pop()?),
            count => WatchEvents::Some(items.into(), 0, count),
        };
        Some(Self { items, encoded_len })
    }

    pub fn count(&self) -> usize {
        self.items().len()
    }

    pub(crate) fn first_revision(&self) -> i64 {
        self.items()[0].commit.revision
    }

    /// Returns the number of bytes that `encode` writes.
    pub fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    /// Writes the events as field 11 of `etcdserverpb.WatchResponse`.
    pub fn encode(&self, out: &mut impl BufMut) {
        for item in self.items() {
            item.encode(out);
        }
    }

    /// Returns the encoded events in one or more buffers. Large key-values are shared and not
    /// copied, so that many slow clients do not each need memory for them.
    pub fn to_pieces(&self) -> Vec<Bytes> {
        // A vector that has grown has spare capacity. It is released, because a slow client can
        // keep the buffer for long.
        let piece = |grown: Vec<u8>| Bytes::from(grown.into_boxed_slice());

        let mut pieces = Vec::new();
        let mut small = Vec::new();
        for item in self.items() {
            // `small` collects the bytes between two large key-values.
            item.encode_with(&mut small, |small, value| {
                if value.len() < MIN_SHARED_BYTES {
                    return small.extend_from_slice(value);
                }
                pieces.push(piece(std::mem::take(small)));
                pieces.push(Bytes::from_owner(value.clone()));
            });
        }
        if !small.is_empty() {
            pieces.push(piece(small));
        }
        pieces
    }

    pub fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_len);
        self.encode(&mut out);
        out
    }

    /// Splits off as many events as fit into `limit` bytes, but at least one. Returns them and the
    /// rest, like `sendFragments` in etcd's `v3rpc/watch.go`.
    pub(crate) fn split(self, limit: usize) -> (Self, Option<Self>) {
        let WatchEvents::Some(all, from, to) = &self.items else {
            return (self, None);
        };

        let mut encoded_len = all[*from].encoded_len();
        let mut end = from + 1;
        while end < *to && encoded_len + all[end].encoded_len() < limit {
            encoded_len += all[end].encoded_len();
            end += 1;
        }
        if end == *to {
            return (self, None);
        }

        let rest = Self {
            items: WatchEvents::Some(all.clone(), end, *to),
            encoded_len: self.encoded_len - encoded_len,
        };
        let first = Self {
            items: WatchEvents::Some(all.clone(), *from, end),
            encoded_len,
        };
        (first, Some(rest))
    }

    fn items(&self) -> &[WatchEvent] {
        match &self.items {
            WatchEvents::One(item) => std::slice::from_ref(item),
            WatchEvents::Some(items, from, to) => &items[*from..*to],
        }
    }
}

impl WatchEvent {
    fn change(&self) -> &Change {
        &self.commit.changes[self.change as usize]
    }

    /// Returns the length of the `Event` message.
    fn message_len(&self) -> usize {
        let change = self.change();
        let kind = match change.kind {
            EventKind::Put => 0,
            EventKind::Delete => 2,
        };
        kind + field_len(change.kv.len())
            + self.prev.as_ref().map_or(0, |prev| field_len(prev.len()))
    }

    fn encoded_len(&self) -> usize {
        field_len(self.message_len())
    }

    fn encode(&self, out: &mut impl BufMut) {
        self.encode_with(out, |out, value| out.put_slice(value));
    }

    /// Encodes the event, and calls `put_value` to write the bytes of each key-value.
    fn encode_with<B: BufMut>(&self, out: &mut B, mut put_value: impl FnMut(&mut B, &Arc<[u8]>)) {
        let change = self.change();
        out.put_u8(TAG_EVENTS);
        encode_varint(self.message_len() as u64, out);
        if change.kind == EventKind::Delete {
            out.put_slice(&[TAG_TYPE, DELETE]);
        }
        out.put_u8(TAG_KV);
        encode_varint(change.kv.len() as u64, out);
        put_value(out, &change.kv);
        if let Some(prev) = &self.prev {
            out.put_u8(TAG_PREV_KV);
            encode_varint(prev.len() as u64, out);
            put_value(out, prev);
        }
    }
}

/// Returns the length of a length-delimited field with a one-byte tag.
fn field_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use metastore_mvcc::PrevKv;
    use metastore_proto::etcdserverpb::WatchResponse;
    use metastore_proto::mvccpb::{Event, KeyValue};
    use prost::Message;

    use super::*;

    fn item(
        key: &'static str,
        value_len: usize,
        kind: EventKind,
        prev: Option<KeyValue>,
    ) -> (WatchEvent, Event) {
        let kv = KeyValue {
            key: Bytes::from_static(key.as_bytes()),
            value: vec![b'v'; value_len].into(),
            mod_revision: 7,
            ..Default::default()
        };
        let encoded: Arc<[u8]> = kv.encode_to_vec().into();
        let change = Change::new(kind, encoded, 2..2 + key.len(), PrevKv::None);
        assert_eq!(change.key(), key.as_bytes());
        let item = WatchEvent {
            commit: Arc::new(Commit::new(7, Box::new([change]))),
            change: 0,
            prev: prev.as_ref().map(|prev| prev.encode_to_vec().into()),
        };
        let event = Event {
            r#type: i32::from(kind == EventKind::Delete),
            kv: Some(kv),
            prev_kv: prev,
        };
        (item, event)
    }

    #[test]
    fn event_list_decodes_as_watch_response() {
        let prev = KeyValue {
            key: Bytes::from_static(b"b"),
            value: Bytes::from_static(b"old"),
            ..Default::default()
        };
        let (items, events): (Vec<_>, Vec<_>) = [
            item("a", 300, EventKind::Put, None),
            item("b", 0, EventKind::Delete, Some(prev)),
            item("c", 20_000, EventKind::Put, None),
        ]
        .into_iter()
        .unzip();
        for count in 1..=3 {
            let event_list = EventList::new(items[..count].to_vec()).unwrap();
            let bytes = event_list.to_vec();
            assert_eq!(bytes.len(), event_list.encoded_len());
            assert_eq!(event_list.count(), count);
            let pieces = event_list.to_pieces();
            assert_eq!(pieces.len(), if count == 3 { 2 } else { 1 });
            let concatenated: Vec<u8> = pieces.iter().flatten().copied().collect();
            assert_eq!(concatenated, bytes);
            let decoded = WatchResponse::decode(&bytes[..]).unwrap();
            assert_eq!(decoded.events, events[..count]);
        }
        assert!(EventList::new(Vec::new()).is_none());
    }

    #[test]
    fn split_parts_stay_below_the_limit_and_keep_all_events() {
        let (items, events): (Vec<_>, Vec<_>) = [90, 10, 10, 500, 10, 80, 5]
            .map(|len| item("k", len, EventKind::Put, None))
            .into_iter()
            .unzip();
        let mut remaining = EventList::new(items);
        let (mut parts, mut decoded) = (0, Vec::new());
        while let Some(event_list) = remaining {
            let (first, tail) = event_list.split(120);
            let bytes = first.to_vec();
            assert_eq!(bytes.len(), first.encoded_len());
            assert!(bytes.len() < 120 || first.count() == 1);
            decoded.extend(WatchResponse::decode(&bytes[..]).unwrap().events);
            parts += 1;
            remaining = tail;
        }
        assert_eq!(decoded, events);
        assert_eq!(parts, 5);
    }
}
