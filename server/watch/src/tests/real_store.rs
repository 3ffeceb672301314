//! Tests watches over the store of a member, with one writer and many concurrent readers.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::time::{Duration, Instant};

use metastore_engine::{Kind, Options as EngineOptions};
use metastore_mvcc::{EventLimits, Options as StoreOptions, Store, Writer};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::key_range::decode_key_range;

pub(super) struct Member {
    pub(super) store: Store,
    pub(super) writer: Writer,
    _directory: tempfile::TempDir,
}

fn member() -> Member {
    member_with_pin_timeout(StoreOptions::default().pin_timeout)
}

/// Starts a member whose compactions wait this long for watches.
pub(super) fn member_with_pin_timeout(pin_timeout: Duration) -> Member {
    let directory = tempfile::tempdir().unwrap();
    let engine =
        metastore_engine::open(Kind::Memory, directory.path(), EngineOptions::default()).unwrap();
    // Keep as little as possible in memory, so that old commits are read from the engine.
    let options = StoreOptions {
        recent_bytes: 1,
        value_cache_bytes: 10_000,
        persist_delay: Duration::from_millis(1),
        deletion_events: 2,
        pin_timeout,
        ..StoreOptions::default()
    };
    let (store, writer) = Store::open(engine, options).unwrap();
    Member {
        store,
        writer,
        _directory: directory,
    }
}

/// Starts a member for which a commit with more than `commit_events` events is large.
fn start(commit_events: usize) -> (WatchableStore, Writer, tempfile::TempDir) {
    let member = member();
    let options = Options {
        commit_events,
        ..Options::default()
    };
    (
        WatchableStore::with_options(member.store, options),
        member.writer,
        member._directory,
    )
}

/// Puts the value `1` to all keys in one transaction.
pub(super) fn put_keys(writer: &mut Writer, keys: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    let mut txn = writer.begin();
    for key in keys {
        txn.put(key, "1", 0);
    }
}

pub(super) async fn summary(stream: &mut WatchStream) -> String {
    Decoded::of(stream.next().await).summary()
}

#[tokio::test]
async fn a_watch_far_behind_reads_only_its_own_events() {
    use metastore_metrics::Collect;

    let mut member = member();
    let watchable = WatchableStore::new(member.store.clone());
    for number in 0..10_000 {
        put_keys(&mut member.writer, [(number % 5000).to_string()]);
    }
    member.writer.set_applied(b"1");
    member.store.flush().unwrap();
    let mut stream = watchable.stream(StreamOptions::default());
    let request = WatchCreateRequest {
        start_revision: 1,
        ..metastore_proto::requests::watch("7")
    };
    stream.create(request).unwrap();
    // A scan would return the events in separate batches.
    assert_eq!(summary(&mut stream).await, "0@10001: 7=1 7=1");
    assert!(member.store.metric("metastore_store_engine_reads_total") <= 2.0);
}

#[tokio::test]
async fn events_of_the_store_are_delivered() {
    let (watchable, mut writer, _directory) = start(Options::default().commit_events);
    let mut stream = watchable.stream(StreamOptions::default());
    stream.create(with_prev(range("a", "c"))).unwrap();
    put_keys(&mut writer, ["a", "b", "c"]);
    assert_eq!(summary(&mut stream).await, "0@2: a=1 b=1");
    let mut txn = writer.begin();
    txn.put("a", "2", 0);
    txn.delete_range("b", "", false).unwrap();
    txn.commit();
    assert_eq!(summary(&mut stream).await, "0@3: a=2(1) b-(1)");
    writer.set_applied(b"1");
    stream.request_progress();
    assert_eq!(summary(&mut stream).await, "-1@3");
    stream.create(with_prev(from(2, on("a")))).unwrap();
    assert_eq!(summary(&mut stream).await, "1@3: a=1 a=2(1)");
    writer.compact(3).unwrap();
    stream.create(from(2, on("a"))).unwrap();
    stream.create(with_prev(from(3, all_keys()))).unwrap();
    assert_eq!(summary(&mut stream).await, "2 compacted 3");
    assert_eq!(summary(&mut stream).await, "3@3: a=2 b-");
}

#[tokio::test]
async fn watches_receive_only_matching_events_of_a_large_commit() {
    let (watchable, mut writer, _directory) = start(3);
    let mut all = watchable.stream(StreamOptions::default());
    all.create(with_prev(range("a", "b"))).unwrap();
    let mut single = watchable.stream(StreamOptions::default());
    single.create(on("a3")).unwrap();
    put_keys(&mut writer, ["a0", "a1", "a2", "a3", "a4"]);
    writer.begin().delete_range("a", "b", false).unwrap();
    assert_eq!(summary(&mut all).await, "0@2: a0=1 a1=1 a2=1 a3=1 a4=1");
    let deleted = "0@3: a0-(1) a1-(1) a2-(1) a3-(1) a4-(1)";
    assert_eq!(summary(&mut all).await, deleted);
    assert_eq!(summary(&mut single).await, "0@2: a3=1");
    assert_eq!(summary(&mut single).await, "0@3: a3-");
}

/// Receives a large commit while the stream gets new watches. The watch is created before or after the commit.
async fn receive_while_watches_are_created(creates_watch_after_commit: bool) -> Option<String> {
    let (watchable, mut writer, _directory) = start(1);
    let mut stream = watchable.stream(StreamOptions::default());
    if !creates_watch_after_commit {
        stream.create(range("a", "b")).unwrap();
    }
    put_keys(&mut writer, ["a1", "a2"]);
    if creates_watch_after_commit {
        stream.create(from(2, range("a", "b"))).unwrap();
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    for number in (0..).take_while(|_| Instant::now() < deadline) {
        let next = std::future::poll_fn(|cx| Poll::Ready(stream.poll_next(cx))).await;
        if let Poll::Ready(response) = next {
            return Some(Decoded::of(response).summary());
        }
        // There is a new watch whenever a read ends.
        stream.create(on(&format!("b{number}"))).unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    None
}

#[tokio::test]
async fn new_watches_do_not_delay_the_events_of_a_large_commit() {
    for creates_watch_after_commit in [false, true] {
        let received = receive_while_watches_are_created(creates_watch_after_commit).await;
        assert_eq!(received.as_deref(), Some("0@2: a1=1 a2=1"));
    }
}

#[tokio::test]
async fn streams_with_the_same_ranges_share_the_events_of_a_large_commit() {
    let (watchable, mut writer, _directory) = start(Options::default().commit_events);
    put_keys(&mut writer, ["a1", "a2", "b"]);
    let read = async |end: &str, with_prev| {
        let range = decode_key_range(b"a", end.as_bytes()).unwrap();
        let limits = EventLimits {
            with_prev,
            ..EventLimits::default()
        };
        let read = watchable.core.read_large_commit(2, vec![range], limits);
        read.await.unwrap().commits.remove(0)
    };
    let first = read("b", true).await;
    assert_eq!(first.changes.len(), 2);
    assert!(Arc::ptr_eq(&first, &read("b", true).await));
    assert!(Arc::ptr_eq(&first, &read("b", false).await));
    assert_eq!(read("c", true).await.changes.len(), 3);
    let unused = Arc::downgrade(&first);
    drop(first);
    assert!(unused.upgrade().is_none());
}

#[tokio::test]
async fn task_of_the_dispatcher_ends_with_the_last_stream() {
    let Member { store, .. } = member();
    let watchable = WatchableStore::new(store);
    let stream = watchable.stream(StreamOptions::default());
    drop(watchable);
    let metrics = tokio::runtime::Handle::current().metrics();
    tokio::task::yield_now().await;
    assert_eq!(metrics.num_alive_tasks(), 1, "the stream needs it");
    drop(stream);
    tokio::task::yield_now().await;
    assert_eq!(metrics.num_alive_tasks(), 0);
}

/// Revision, key and value. An empty value stands for a deletion.
type Change = (i64, String, String);

/// Commits and compacts, and returns all changes.
fn write(mut writer: Writer, compacted: &AtomicI64, seed: u64, commits: usize) -> Vec<Change> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut log = Vec::new();
    for number in 0..commits {
        let mut txn = writer.begin();
        let mut changes = Vec::new();
        for _ in 0..rng.random_range(1..4) {
            let key = format!("k{}", rng.random_range(0..40));
            if changes.iter().any(|(changed, _)| *changed == key) {
                continue;
            }
            if rng.random_bool(0.2) {
                if txn.delete_range(&key, "", false).unwrap().count > 0 {
                    changes.push((key, String::new()));
                }
            } else {
                let value = format!("{number}");
                txn.put(&key, &value, 0);
                changes.push((key, value));
            }
        }
        let revision = txn.commit();
        log.extend(
            changes
                .into_iter()
                .map(|(key, value)| (revision, key, value)),
        );
        if number % 7 == 0 {
            writer.set_applied(&number.to_be_bytes());
        }
        if number % 500 == 499 {
            let to = revision - 700;
            if to > 1 {
                // Announce the compaction first, so that no reader is surprised.
                compacted.store(to, Ordering::SeqCst);
                writer.compact(to).unwrap();
            }
        }
        if number % 50 == 0 {
            std::thread::sleep(Duration::from_micros(rng.random_range(0..2000)));
        }
    }
    log
}

/// The events that a client received for a watch.
#[derive(Debug)]
struct ReceivedEvents {
    key: String,
    end: String,
    from: i64,
    changes: Vec<Change>,
    complete: i64,
    compacted: bool,
}

struct Reader {
    stream: WatchStream,
    rng: StdRng,
    received: BTreeMap<i64, ReceivedEvents>,
    /// The newest revision after the writer has finished; 0 before.
    end: i64,
    compacted: Arc<AtomicI64>,
}

impl Reader {
    fn new(watchable: &WatchableStore, seed: u64, compacted: Arc<AtomicI64>) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let options = StreamOptions {
            response_bytes: [200, 2000, 100_000][rng.random_range(0..3)],
            ..StreamOptions::default()
        };
        Self {
            stream: watchable.stream(options),
            rng,
            received: BTreeMap::new(),
            end: 0,
            compacted,
        }
    }

    async fn run(mut self, newest: Arc<AtomicI64>) -> Vec<ReceivedEvents> {
        let is_slow = self.rng.random_bool(0.3);
        loop {
            if self.end == 0 {
                self.end = newest.load(Ordering::SeqCst);
                match self.end {
                    0 => self.maybe_create_watch(),
                    _ => self.request_progress(),
                }
            }
            let next = tokio::time::timeout(Duration::from_millis(20), self.stream.next());
            if let Ok(response) = next.await
                && self.record(Decoded::of(response))
            {
                return self.received.into_values().collect();
            }
            if is_slow {
                let delay = self.rng.random_range(0..3000);
                tokio::time::sleep(Duration::from_micros(delay)).await;
            }
        }
    }

    fn maybe_create_watch(&mut self) {
        let rng = &mut self.rng;
        if !self.received.is_empty() && (self.received.len() == 12 || rng.random_bool(0.95)) {
            return;
        }
        let (key, end) = match rng.random_range(0..4) {
            0 => ("k".into(), "l".into()),
            1 => (format!("k{}", rng.random_range(0..20)), "k3".into()),
            _ => (format!("k{}", rng.random_range(0..40)), String::new()),
        };
        if !end.is_empty() && key >= end {
            return;
        }
        let start = match rng.random_range(0..3) {
            0 => 0,
            1 => (self.stream.revision() - rng.random_range(0..1500)).max(1),
            _ => self.stream.revision() + rng.random_range(0..3),
        };
        let created = self
            .stream
            .create(with_prev(from(start, range(&key, &end))))
            .unwrap();
        let received = ReceivedEvents {
            from: if start == 0 {
                created.revision + 1
            } else {
                start
            },
            changes: Vec::new(),
            complete: 0,
            compacted: false,
            key,
            end,
        };
        self.received.insert(created.watch_id, received);
    }

    /// Requests the last progress notification.
    fn request_progress(&mut self) {
        // Without a watch, or with one that waits for a future revision, there would be no response.
        self.stream.create(on("nothing")).unwrap();
        let Self {
            received,
            stream,
            end,
            ..
        } = self;
        received.retain(|id, received| received.from <= *end || stream.cancel(*id).is_none());
        stream.request_progress();
    }

    /// Records a response. Returns whether it was the last one.
    fn record(&mut self, response: Decoded) -> bool {
        match response {
            Decoded::Events {
                watch,
                events,
                revision,
                ..
            } => {
                let received = self.received.get_mut(&watch).unwrap();
                received.changes.extend(events.into_iter().map(|event| {
                    if let Some(prev) = event.prev {
                        assert_eq!(prev.key, event.kv.key);
                        assert!(prev.mod_revision < event.kv.mod_revision);
                    }

                    (
                        event.kv.mod_revision,
                        text(&event.kv.key),
                        text(&event.kv.value),
                    )
                }));
                assert!(received.complete < revision);
                received.complete = revision;
                false
            }
            Decoded::Progress(-1, revision) => {
                assert!(revision >= self.end && self.end > 0);
                for received in self
                    .received
                    .values_mut()
                    .filter(|received| !received.compacted)
                {
                    received.complete = revision;
                }
                true
            }
            Decoded::Compacted(watch, revision) => {
                let received = self.received.get_mut(&watch).unwrap();
                assert!(received.from.max(received.complete) < revision);
                assert!(revision <= self.compacted.load(Ordering::SeqCst));
                received.compacted = true;
                false
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_readers_receive_all_events_once() {
    for (ring_bytes, &seed) in [1, 20_000, 32 << 20]
        .into_iter()
        .zip(seeds(3).iter().cycle())
    {
        eprintln!("WATCH_SEED={seed}");
        let Member {
            store,
            writer,
            _directory,
        } = member();
        let options = Options {
            ring_bytes,
            ..Options::default()
        };
        let watchable = WatchableStore::with_options(store.clone(), options);
        let newest = Arc::<AtomicI64>::default();
        let compacted = Arc::<AtomicI64>::default();
        let reader = |number| {
            let reader = Reader::new(&watchable, seed.wrapping_add(number), compacted.clone());
            tokio::spawn(reader.run(newest.clone()))
        };
        let readers: Vec<_> = (1..25).map(reader).collect();
        let watermark = compacted.clone();
        let log = metastore_blocking::spawn_blocking(move || write(writer, &watermark, seed, 4000));
        let log = log.await.unwrap();
        newest.store(store.revision(), Ordering::SeqCst);
        let (mut watches, mut events, mut compacted_watches) = (0, 0, 0);
        for reader in readers {
            for received in reader.await.unwrap() {
                let is_in_range = |key: &str| match &received.end[..] {
                    "" => key == received.key,
                    end => key >= &received.key[..] && key < end,
                };
                let to = if received.compacted {
                    received.complete
                } else {
                    i64::MAX
                };
                let expected = log.iter().filter(|(revision, key, _)| {
                    (received.from..=to).contains(revision) && is_in_range(key)
                });
                let expected: Vec<_> = expected.cloned().collect();
                assert_eq!(
                    received.changes, expected,
                    "{}..{} {}",
                    received.key, received.end, received.compacted
                );
                watches += 1;
                events += received.changes.len();
                compacted_watches += usize::from(received.compacted);
            }
        }
        eprintln!("{watches} watches, {events} events, {compacted_watches} compacted");
        assert_eq!(
            watchable.counts(),
            crate::Counts {
                events: watchable.counts().events,
                ..Default::default()
            }
        );
    }
}
