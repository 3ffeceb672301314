//! Compares streams with a model during random operations: each watch must receive exactly the expected events.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::store::Logged;
use super::*;
use crate::event_source::EventSource;

const KEYS: [&str; 6] = ["a", "b", "ba", "bb", "c", "d"];

/// A stream and its model.
#[derive(Debug)]
struct Client {
    stream: WatchStream,
    wakes: Arc<WakeCounter>,
    watches: BTreeMap<i64, Expected>,
    created: usize,
    /// Number of wake-ups when the stream last had no response; `None` if it may have one.
    idle_wake_count: Option<usize>,
    requested: Vec<ProgressRequest>,
    /// Whether there are requests that may remain unanswered, because there were no watches for a while.
    has_dropped_requests: bool,
    progress_sent: i64,
}

#[derive(Debug)]
struct ProgressRequest {
    /// The newest revision at the time of the request.
    revision: i64,
    /// Number of watches that were created before it.
    watches: usize,
}

#[derive(Debug)]
struct Expected {
    /// Number of watches that were created before it.
    number: usize,
    request: WatchCreateRequest,
    /// The first revision that it receives.
    from: i64,
    start: i64,
    /// Position in the log. All earlier events were delivered or are not for this watch.
    at: usize,
    /// The revision up to which it has reported to be complete.
    complete: i64,
    in_fragments: bool,
    is_ended: bool,
}

impl Expected {
    fn matches(&self, logged: &Logged) -> bool {
        let key = &logged.kv.key[..];
        let (from, end) = (&self.request.key, &self.request.range_end);
        let is_in_range = match &end[..] {
            b"" => key == from,
            b"\0" => key >= &from[..],
            end => key >= &from[..] && key < end,
        };
        let filter = match logged.kind {
            EventKind::Put => FilterType::Noput,
            EventKind::Delete => FilterType::Nodelete,
        };
        let filtered = self.request.filters.contains(&filter.into());
        is_in_range && !filtered && logged.kv.mod_revision >= self.from
    }

    /// Returns the next event for the watch.
    fn next<'log>(&mut self, log: &'log [Logged]) -> Option<&'log Logged> {
        while let Some(logged) = log.get(self.at) {
            if self.matches(logged) {
                return Some(logged);
            }
            self.at += 1;
        }
        None
    }

    /// Checks a report that the watch has received all events up to `revision`.
    fn check_complete(&mut self, log: &[Logged], revision: i64) {
        assert!(
            revision >= self.complete,
            "revision {revision} after {}",
            self.complete
        );
        if let Some(missing) = self.next(log) {
            assert!(
                missing.kv.mod_revision > revision,
                "{missing:?} is missing at {revision}"
            );
        }
        self.complete = revision;
    }

    fn check_events(&mut self, log: &[Logged], events: &[Event], compacted: i64) {
        assert!(!events.is_empty());
        for event in events {
            let expected = self.next(log).expect("an unexpected event");
            assert_eq!((event.kind, &event.kv), (expected.kind, &expected.kv));
            match &event.prev {
                Some(_) => assert!(self.request.prev_kv && event.prev == expected.prev_kv),
                None if self.request.prev_kv && expected.kv.mod_revision > compacted => {
                    assert_eq!(expected.prev_kv, None);
                }
                None => {}
            }
            self.at += 1;
        }
    }
}

impl Client {
    fn new(watchable: &WatchableStore, rng: &mut StdRng) -> Self {
        let options = StreamOptions {
            response_bytes: *[1, 300, 1000, 100_000].choose(rng).unwrap(),
            fragment_bytes: *[200, 2 << 20].choose(rng).unwrap(),
            ..StreamOptions::default()
        };
        Self {
            stream: watchable.stream(options),
            wakes: Arc::default(),
            watches: BTreeMap::new(),
            created: 0,
            idle_wake_count: None,
            requested: Vec::new(),
            has_dropped_requests: false,
            progress_sent: 0,
        }
    }

    fn create(&mut self, rng: &mut StdRng, newest: i64) {
        let key = *KEYS.choose(rng).unwrap();
        let end = *["", "", "\0", "b", "c", "e"].choose(rng).unwrap();
        let start = match rng.random_range(0..6) {
            0..3 => 0,
            3 => newest + rng.random_range(0..5),
            _ => rng.random_range(1..=newest),
        };
        let filters = [FilterType::Noput as i32, FilterType::Nodelete as i32];
        let request = WatchCreateRequest {
            watch_id: if rng.random_bool(0.2) {
                rng.random_range(0..8)
            } else {
                0
            },
            prev_kv: rng.random_bool(0.3),
            fragment: rng.random_bool(0.3),
            filters: filters
                .into_iter()
                .filter(|_| rng.random_bool(0.1))
                .collect(),
            ..from(start, range(key, end))
        };
        self.idle_wake_count = None;
        let id = request.watch_id;
        match self.stream.create(request.clone()) {
            Ok(created) => {
                assert_eq!(created.revision, newest);
                assert!(id == 0 || id == created.watch_id);
                let expected = Expected {
                    number: self.created,
                    from: if start == 0 { newest + 1 } else { start },
                    start,
                    at: 0,
                    complete: 0,
                    in_fragments: false,
                    is_ended: false,
                    request,
                };
                self.created += 1;
                assert!(self.watches.insert(created.watch_id, expected).is_none());
            }
            Err(crate::CreateError::DuplicateId) => assert!(self.watches.contains_key(&id)),
            Err(crate::CreateError::EmptyRange) => {
                assert!(key >= end && end.len() == 1 && end != "\0")
            }
            Err(error) => panic!("{error}"),
        }
    }

    fn cancel(&mut self, rng: &mut StdRng) {
        let id = rng.random_range(0..8);
        let exists = self.watches.remove(&id).is_some();
        assert_eq!(self.stream.cancel(id).is_some(), exists);
        self.idle_wake_count = None;
        self.drop_unanswered_requests();
    }

    /// Drops requests that remain unanswered: those without watches, and those whose watches have all ended, because
    /// the stream knows that before the client creates new ones.
    fn drop_unanswered_requests(&mut self) {
        let open = self.watches.values().filter(|watch| !watch.is_ended);
        let oldest = open.map(|watch| watch.number).min();
        let is_answerable =
            |request: &ProgressRequest| oldest.is_some_and(|oldest| oldest < request.watches);
        let count = self.requested.len();
        self.requested.retain(is_answerable);
        self.has_dropped_requests |= self.requested.len() < count;
    }

    fn request_progress(&mut self, newest: i64) {
        self.stream.request_progress();
        self.idle_wake_count = None;
        if self.watches.values().any(|watch| !watch.is_ended) {
            self.requested.push(ProgressRequest {
                revision: newest,
                watches: self.created,
            });
        }
    }

    /// Reads and checks one response. Returns whether there was one.
    fn read(&mut self, store: &TestStore) -> bool {
        let waker = Waker::from(self.wakes.clone());
        let wake_count = self.wakes.0.load(Ordering::SeqCst);
        let is_asleep = self.idle_wake_count == Some(wake_count) && store.is_in_memory();
        match self.stream.poll_next(&mut Context::from_waker(&waker)) {
            Poll::Pending => {
                self.idle_wake_count = Some(wake_count);
                false
            }
            Poll::Ready(response) => {
                assert!(!is_asleep, "{response:?} came without a wake");
                self.idle_wake_count = None;
                self.check(Decoded::of(response), store);
                true
            }
        }
    }

    fn check(&mut self, response: Decoded, store: &TestStore) {
        let log = store.log();
        let compacted = store.compact_revision();
        match response {
            Decoded::Events {
                watch,
                revision,
                events,
                fragment,
            } => {
                let fragmented =
                    |watch: (&i64, &Expected)| watch.1.in_fragments.then_some(*watch.0);
                let open = self.watches.iter().find_map(fragmented);
                assert!(
                    open.is_none_or(|open| open == watch),
                    "another watch between fragments"
                );
                let expected = self.watches.get_mut(&watch).expect("an unknown watch");
                assert!(!expected.is_ended);
                assert!(!fragment || expected.request.fragment);
                expected.check_events(&log, &events, compacted);
                expected.in_fragments = fragment;
                assert!(revision <= store.revision());
                if !fragment {
                    assert!(revision >= events.last().unwrap().kv.mod_revision);
                    expected.check_complete(&log, revision);
                    self.progress_sent = self.progress_sent.max(revision);
                }
            }
            Decoded::Progress(-1, revision) => {
                let dropped = std::mem::take(&mut self.has_dropped_requests).then_some(0);
                let first = dropped.or(self.requested.first().map(|first| first.revision));
                let first = first.expect("a progress notification without a request");
                assert!(first <= revision && revision <= store.revision());
                self.requested
                    .retain(|requested| requested.revision > revision);
                assert!(revision >= self.progress_sent);
                self.progress_sent = revision;
                for watch in self.watches.values_mut().filter(|watch| !watch.is_ended) {
                    assert!(watch.start <= revision, "progress before a start revision");
                    watch.check_complete(&log, revision);
                }
            }
            Decoded::Compacted(watch, revision) => {
                let expected = self.watches.get_mut(&watch).expect("an unknown watch");
                assert!(revision <= compacted);
                assert!(!expected.is_ended && !expected.in_fragments);
                assert!(expected.from < revision && expected.complete < revision);
                expected.is_ended = true;
                self.drop_unanswered_requests();
            }
            other => panic!("{other:?}"),
        }
    }

    /// Reads until every watch has received all events.
    fn finish(&mut self, store: &TestStore) {
        let log = store.log();
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        let newest = store.revision();
        let future = self
            .watches
            .values()
            .any(|watch| !watch.is_ended && watch.start > newest);
        loop {
            while self.read(store) {}
            let open = self.watches.values_mut().filter(|watch| !watch.is_ended);
            let missing = open.filter_map(|watch| watch.next(&log)).count();
            let has_ended = self.watches.values().all(|watch| watch.is_ended);
            let is_idle = !store.is_in_memory() || !self.is_woken();
            if missing == 0 && is_idle && (self.requested.is_empty() || future || has_ended) {
                return;
            }
            let missed_wake = store.is_in_memory() && !self.is_woken();
            assert!(
                !missed_wake,
                "a wake was lost: {missing} events, requests {:?}: {self:?}",
                self.requested
            );
            assert!(
                std::time::Instant::now() < deadline,
                "{missing} events never came"
            );
            std::thread::yield_now();
        }
    }

    fn is_woken(&self) -> bool {
        self.idle_wake_count != Some(self.wakes.0.load(Ordering::SeqCst))
    }
}

fn transaction(rng: &mut StdRng, number: usize) -> Vec<Op> {
    let mut ops = Vec::new();
    for key in KEYS {
        match rng.random_range(0..12) {
            0..2 => ops.push(store::put(key, &number.to_string())),
            2 => ops.push(store::put(key, &"x".repeat(rng.random_range(0..400)))),
            3 => ops.push(store::delete(key)),
            _ => {}
        }
    }
    ops
}

fn run_clients(seed: u64, slow: bool, steps: usize) {
    eprintln!("WATCH_SEED={seed}");
    let rng = &mut StdRng::seed_from_u64(seed);
    let fixture = Fixture::with_options(Options {
        ring_bytes: *[1, 2000, 20_000, 1 << 20].choose(rng).unwrap(),
        past_readers: 2,
        large_batch_streams: 1,
        commit_events: *[1, 2, usize::MAX].choose(rng).unwrap(),
    });
    let store = &fixture.store;
    store.slow.store(slow, Ordering::Relaxed);
    let mut clients: Vec<Client> = Vec::new();
    let busy = rng.random_bool(0.3);
    for number in 0..steps {
        let newest = store.revision();
        match rng.random_range(0..100) {
            0..30 => {
                for _ in 0..if busy { 60 } else { 1 } {
                    store.commit(&transaction(rng, number));
                }
            }
            30..40 => fixture.watchable.match_pending(),
            40..50 => {
                fixture.watchable.core.match_step();
            }
            50..52 if clients.len() < 4 => clients.push(Client::new(&fixture.watchable, rng)),
            52 if !clients.is_empty() => {
                clients.swap_remove(rng.random_range(0..clients.len()));
            }
            53 => store.compact(rng.random_range(1..=newest)),
            54 => store
                .hide_prevs
                .store(rng.random_bool(0.5), Ordering::Relaxed),
            action => {
                let count = clients.len();
                if count == 0 {
                    continue;
                }
                let client = &mut clients[rng.random_range(0..count)];
                match action {
                    55..62 => client.create(rng, newest),
                    62..65 => client.cancel(rng),
                    65..69 => client.request_progress(newest),
                    _ => {
                        for _ in 0..rng.random_range(1..10) {
                            client.read(store);
                        }
                    }
                }
            }
        }
    }
    fixture.watchable.match_pending();
    for client in &mut clients {
        client.finish(store);
    }
    let counts = fixture.watchable.counts();
    if !slow {
        assert_eq!((counts.pending_events, counts.slow_watchers), (0, 0));
    }
    let watches: usize = clients.iter().map(|client| client.watches.len()).sum();
    assert_eq!(counts.watchers, watches as i64);
    drop(clients);
    assert_eq!(fixture.watchable.counts().watchers, 0);
}

#[test]
fn watches_match_the_model() {
    for seed in seeds(100) {
        run_clients(seed, false, 600);
    }
}

#[test]
fn watches_match_the_model_with_slow_past_reads() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    for seed in seeds(30) {
        run_clients(seed, true, 600);
    }
}
