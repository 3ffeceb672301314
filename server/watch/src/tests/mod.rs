//! Tests the guarantees of the crate, with a store that does nothing in the background and a hub that matches only on
//! request.

mod compaction;
mod creating;
mod events;
mod model;
mod progress;
mod real_store;
mod store;
mod unsynced;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use metastore_mvcc::EventKind;
use metastore_proto::etcdserverpb::WatchResponse;
use metastore_proto::mvccpb::KeyValue;
use prost::Message;

use self::store::{Op, TestStore};
use crate::{Filters, Hub, Notice, Options, StreamOptions, Subscription, WatchStream};

/// Returns the seeds to test, from `METASTORE_SEED` on. `WATCH_SEED=<seed>` selects a single one.
fn seeds(count: u64) -> Vec<u64> {
    let read = |name| Some(std::env::var(name).ok()?.parse::<u64>().expect(name));
    if let Some(seed) = read("WATCH_SEED") {
        return vec![seed];
    }
    let first = read("METASTORE_SEED").unwrap_or(1);
    (0..count)
        .map(|number| first.wrapping_add(number))
        .collect()
}

#[derive(Debug, Clone, PartialEq)]
enum DecodedNotice {
    Events {
        watch: i64,
        revision: i64,
        events: Vec<Event>,
        fragment: bool,
    },
    Progress(i64, i64),
    Compacted(i64, i64),
    Cancelled(i64, String),
}

#[derive(Debug, Clone, PartialEq)]
struct Event {
    kind: EventKind,
    kv: KeyValue,
    prev: Option<KeyValue>,
}

impl DecodedNotice {
    fn of(notice: Notice) -> Self {
        match notice {
            Notice::Events {
                watch_id,
                revision,
                events,
                fragment,
            } => {
                let bytes = events.to_vec();
                assert_eq!(bytes.len(), events.encoded_len());
                let decoded = WatchResponse::decode(&bytes[..]).unwrap().events;
                assert_eq!(decoded.len(), events.count());
                let event = |event: metastore_proto::mvccpb::Event| Event {
                    kind: if event.r#type == 0 {
                        EventKind::Put
                    } else {
                        EventKind::Delete
                    },
                    kv: event.kv.unwrap(),
                    prev: event.prev_kv,
                };
                Self::Events {
                    watch: watch_id,
                    revision,
                    events: decoded.into_iter().map(event).collect(),
                    fragment,
                }
            }
            Notice::Progress { watch_id, revision } => Self::Progress(watch_id, revision),
            Notice::Compacted {
                watch_id,
                compact_revision,
            } => Self::Compacted(watch_id, compact_revision),
            Notice::Cancelled {
                watch_id, reason, ..
            } => Self::Cancelled(watch_id, reason),
        }
    }

    /// Formats it as "watch@revision: key=value key-", with a tilde before the colon for a fragment.
    fn summary(&self) -> String {
        match self {
            Self::Events {
                watch,
                revision,
                events,
                fragment,
            } => {
                let mut summary =
                    format!("{watch}@{revision}{}:", if *fragment { "~" } else { "" });
                for event in events {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                    let value = match event.kind {
                        EventKind::Put => format!("={}", text(&event.kv.value)),
                        EventKind::Delete => "-".into(),
                    };
                    let prev = event
                        .prev
                        .as_ref()
                        .map_or(String::new(), |prev| format!("({})", text(&prev.value)));
                    summary.push_str(&format!(" {}{value}{prev}", text(&event.kv.key)));
                }
                summary
            }
            Self::Progress(watch, revision) => format!("{watch}@{revision}"),
            Self::Compacted(watch, revision) => format!("{watch} compacted {revision}"),
            Self::Cancelled(watch, reason) => format!("{watch} cancelled: {reason}"),
        }
    }
}

/// Counts its wake-ups.
#[derive(Debug, Default)]
struct Alarm(AtomicUsize);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// A store, a hub, and a waker.
struct Fixture {
    store: Arc<TestStore>,
    hub: Hub,
    alarm: Arc<Alarm>,
}

impl Fixture {
    fn new() -> Self {
        Self::with_options(Options::default())
    }

    fn with_options(options: Options) -> Self {
        let store = TestStore::new();
        Self {
            hub: Hub::with_source(store.clone(), options),
            store,
            alarm: Arc::default(),
        }
    }

    fn stream(&self) -> WatchStream {
        self.hub.stream(StreamOptions::default())
    }

    /// Commits a transaction and lets the hub match it.
    fn commit(&self, ops: &[Op]) -> i64 {
        let revision = self.store.commit(ops);
        self.hub.match_pending();
        revision
    }

    fn put(&self, key: &str, value: &str) -> i64 {
        self.commit(&[store::put(key, value)])
    }

    /// Returns the next notice, or `None` if the stream is pending.
    fn poll(&self, stream: &mut WatchStream) -> Option<DecodedNotice> {
        let waker = Waker::from(self.alarm.clone());
        let mut cx = Context::from_waker(&waker);
        loop {
            let wake_count = self.wake_count();
            match stream.poll_next(&mut cx) {
                Poll::Ready(notice) => return Some(DecodedNotice::of(notice)),
                Poll::Pending if self.wake_count() == wake_count => return None,
                Poll::Pending => {}
            }
        }
    }

    /// Returns all available notices of a stream.
    fn notices(&self, stream: &mut WatchStream) -> Vec<DecodedNotice> {
        std::iter::from_fn(|| self.poll(stream)).collect()
    }

    fn summary(&self, stream: &mut WatchStream) -> Vec<String> {
        self.notices(stream)
            .iter()
            .map(DecodedNotice::summary)
            .collect()
    }

    /// Returns the number of wake-ups so far.
    fn wake_count(&self) -> usize {
        self.alarm.0.load(Ordering::SeqCst)
    }
}

fn on(key: &str) -> Subscription {
    Subscription {
        key: key.as_bytes().to_vec().into(),
        ..Subscription::default()
    }
}

fn range(key: &str, end: &str) -> Subscription {
    Subscription {
        end: end.as_bytes().to_vec().into(),
        ..on(key)
    }
}

fn all_keys() -> Subscription {
    range("", "\0")
}

fn from(start_revision: i64, subscription: Subscription) -> Subscription {
    Subscription {
        start_revision,
        ..subscription
    }
}

fn with_prev(subscription: Subscription) -> Subscription {
    Subscription {
        prev_kv: true,
        ..subscription
    }
}

const NO_PUT: Filters = Filters {
    no_put: true,
    no_delete: false,
};
const NO_DELETE: Filters = Filters {
    no_put: false,
    no_delete: true,
};
