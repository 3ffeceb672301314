//! Compares the store with a naive model in random histories of writes, reads, compactions and restarts.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use metastore_mvcc::{
    Error, Event, EventKind, EventLimits, Grouping, KeyValue, Options, PrevKv, Query, RangeResult,
    Revision, SortOrder, SortTarget, Store, Txn, Usage, Writer,
};

use metastore_proto::KeyRange;
use proptest::prelude::*;

use crate::naive::{Answer, Change, Naive, ReadError, contains};
use crate::recording::Recording;
use crate::support::{KVS, PREV_KVS, elements, wait_for_compaction};

const TRACKED: &[u8] = b"ab";

#[derive(Debug, Clone)]
enum Write {
    Put(Vec<u8>, Vec<u8>, i64),
    Delete(Vec<u8>, Vec<u8>, bool),
    Revoke(i64),
    Read(Query),
}

#[derive(Debug, Clone)]
enum Step {
    Txn(Vec<Write>),
    /// Puts this number of times, with few different keys and a transaction for each put.
    Burst(u16),
    Compact(u8),
    Read(Query, u8),
    Events(u8, usize),
    Hash(u8),
    /// Adds a checkpoint, so that the state can be written to the engine.
    Mark,
    /// Waits until the compaction is finished.
    Settle,
    Restart,
    /// Restarts with the state that the engine had after some batch.
    Crash(u16),
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(prop_oneof![Just(b'a'), Just(b'b'), Just(b'/')], 1..4)
}

fn key_range() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    prop_oneof![
        2 => key().prop_map(|key| (key, vec![])),
        2 => (key(), key()),
        1 => key().prop_map(|key| (key, vec![0])),
        2 => Just((vec![0], vec![0])),
    ]
}

fn query() -> impl Strategy<Value = Query> {
    let order = prop_oneof![
        Just(SortOrder::None),
        Just(SortOrder::Ascend),
        Just(SortOrder::Descend)
    ];
    let target = prop_oneof![
        3 => Just(SortTarget::Key),
        1 => Just(SortTarget::Version),
        1 => Just(SortTarget::Create),
        1 => Just(SortTarget::Mod),
        1 => Just(SortTarget::Value),
    ];
    let bound = prop_oneof![4 => Just(0i64), 1 => 1..40i64];
    let bounds = (bound.clone(), bound.clone(), bound.clone(), bound);
    let flags = (
        proptest::bool::weighted(0.3),
        proptest::bool::weighted(0.15),
    );
    (key_range(), 0..8i64, order, target, flags, bounds).prop_map(
        |((key, end), limit, order, target, (keys_only, count_only), bounds)| Query {
            key: key.into(),
            end: end.into(),
            limit: (limit - 1).max(0),
            revision: 0,
            order,
            target,
            keys_only,
            count_only,
            min_mod_revision: bounds.0,
            max_mod_revision: bounds.1,
            min_create_revision: bounds.2,
            max_create_revision: bounds.3,
        },
    )
}

fn write() -> impl Strategy<Value = Write> {
    prop_oneof![
        5 => (key(), proptest::collection::vec(any::<u8>(), 0..12), 0..3i64)
            .prop_map(|(key, value, lease)| Write::Put(key, value, lease)),
        2 => (key_range(), any::<bool>()).prop_map(|((key, end), prev)| Write::Delete(key, end, prev)),
        1 => (1..3i64).prop_map(Write::Revoke),
        1 => query().prop_map(Write::Read),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => proptest::collection::vec(write(), 1..5).prop_map(Step::Txn),
        1 => (1..400u16).prop_map(Step::Burst),
        2 => any::<u8>().prop_map(Step::Compact),
        8 => (query(), any::<u8>()).prop_map(|(query, back)| Step::Read(query, back)),
        3 => (any::<u8>(), 1..20usize).prop_map(|(back, limit)| Step::Events(back, limit)),
        3 => any::<u8>().prop_map(Step::Hash),
        4 => Just(Step::Mark),
        2 => Just(Step::Settle),
        1 => Just(Step::Restart),
        1 => any::<u16>().prop_map(Step::Crash),
    ]
}

struct Run {
    engine: Arc<Recording>,
    options: Options,
    store: Store,
    writer: Option<Writer>,
    model: Naive,
    /// The models at all checkpoints. Their index is the applied value.
    checkpoints: Vec<Naive>,
    /// Whether a compaction waits for the next checkpoint. A hash may have to wait for that compaction.
    has_uncheckpointed_compaction: bool,
}

impl Run {
    fn new(options: Options) -> Self {
        let tracked_prefixes = vec![TRACKED.into()];
        let options = Options {
            tracked_prefixes,
            ..options
        };
        let engine = Arc::new(Recording::new());
        let (store, writer) = Store::open(engine.clone(), options.clone()).unwrap();
        Self {
            engine,
            options,
            store,
            writer: Some(writer),
            model: Naive::default(),
            checkpoints: vec![Naive::default()],
            has_uncheckpointed_compaction: false,
        }
    }

    fn writer(&mut self) -> &mut Writer {
        self.writer.as_mut().unwrap()
    }

    /// Returns an older revision, or the one after the newest.
    fn back(&self, back: u8) -> i64 {
        let span = self.model.revision - self.model.compacted.max(0) + 4;
        (self.model.revision + 1 - i64::from(back) % span).max(1)
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Txn(writes) => self.txn(&writes),
            Step::Burst(count) => {
                for number in 0..count {
                    let key = [b"abc"[usize::from(number) % 3]; 2];
                    self.txn(&[Write::Put(key.to_vec(), vec![b'x'; 9], 0)]);
                }
            }
            Step::Compact(back) => self.compact(self.back(back)),
            Step::Read(query, back) => {
                let revision = if back < 100 { 0 } else { self.back(back) };
                self.read(&Query { revision, ..query });
            }
            Step::Events(back, limit) => self.events(self.back(back), limit),
            Step::Hash(back) => {
                if self.has_uncheckpointed_compaction {
                    self.mark();
                }
                self.hash(self.back(back));
                self.hash_of_nothing(-1 - i64::from(back));
            }
            Step::Mark => self.mark(),
            Step::Settle => self.settle(),
            Step::Restart => self.restart(),
            Step::Crash(batch) => self.crash(usize::from(batch)),
        }
    }

    fn txn(&mut self, writes: &[Write]) {
        let main = self.model.revision + 1;
        let model = &mut self.model;
        let mut txn = self.writer.as_mut().unwrap().begin();
        let mut sub = 0;
        for write in writes {
            match write {
                Write::Put(key, value, lease) => {
                    let old = model.changes.iter().rfind(|change| change.key == *key);
                    let old = old.filter(|change| change.put.is_some());
                    let old = old.map(|change| (change.encoded(), change.clone()));
                    let prior = txn.put(key, value, *lease);
                    let prev = txn.replaced_kv(&prior.prev).unwrap();
                    assert_eq!(prev.as_deref(), old.as_ref().map(|(kv, _)| &kv[..]));
                    assert_eq!(
                        prior.meta.map(|meta| meta.lease),
                        old.map(|(_, old)| old.put.unwrap().lease)
                    );
                    model.put(main, sub, key, value, *lease);
                    sub += 1;
                }
                Write::Delete(key, end, prev) => {
                    let deleted = txn.delete_range(key, end, *prev).unwrap();
                    let expected = model.delete(main, sub, key, end);
                    sub += expected.len() as u32;
                    assert_eq!(deleted.count, expected.len() as i64);
                    if *prev {
                        let kvs: Vec<_> = expected.iter().map(Change::encoded).collect();
                        assert_eq!(elements(&deleted.kvs.concat(), PREV_KVS), kvs);
                    }
                    let leased = expected
                        .iter()
                        .filter(|change| change.put.as_ref().unwrap().lease != 0);
                    assert_eq!(deleted.leased.len(), leased.count());
                }
                Write::Revoke(lease) => {
                    let live = model.live_now().into_iter();
                    let leased = live.filter(|change| change.put.as_ref().unwrap().lease == *lease);
                    let mut keys: Vec<_> = leased.map(|change| change.key.clone()).collect();
                    let expected = keys.len() as i64;
                    keys.push(b"d: never written".to_vec());
                    let deleted = txn.delete_leased_keys(*lease, keys.iter().map(Vec::as_slice));
                    assert_eq!(deleted, expected);
                    for key in &keys {
                        sub += model.delete(main, sub, key, b"").len() as u32;
                    }
                }
                Write::Read(query) => {
                    let current = if sub > 0 { main } else { main - 1 };
                    check_reads(&mut txn, model, query, current);
                    let outside = Query {
                        revision: 0,
                        ..query.clone()
                    };
                    let mut before = model.clone();
                    before.changes.retain(|change| change.main < main);
                    compare(self.store.range(&outside), before.range(&outside, main - 1));
                }
            }
        }
        let revision = txn.commit();
        if sub > 0 {
            model.revision = main;
        }
        assert_eq!(revision, model.revision);
        assert_eq!(self.store.revision(), revision);
        assert_eq!(self.store.key_count(), model.live_now().len() as i64);
    }

    fn compact(&mut self, revision: i64) {
        let result = self.writer().compact(revision);
        if revision <= self.model.compacted {
            assert!(matches!(result, Err(Error::Compacted { .. })));
        } else if revision > self.model.revision {
            assert!(matches!(result, Err(Error::FutureRevision { .. })));
        } else {
            result.unwrap();
            let compaction = (self.model.compacted, revision);
            self.model.compactions.push(compaction);
            self.model.compacted = revision;
            self.has_uncheckpointed_compaction = true;
        }
        assert_eq!(self.store.compact_revision(), self.model.compacted);
    }

    fn read(&self, query: &Query) {
        let expected = || self.model.range(query, self.model.revision);
        compare(self.store.range(query), expected());
        compare(self.read_with_cursor(query), expected());
        if let Ok(result) = self.store.range(query) {
            let memory = self.store.range_memory(query, usize::MAX).unwrap();
            assert!(memory.unwrap() >= result.kvs.len() as u64);
        }
    }

    fn read_with_cursor(&self, query: &Query) -> Result<RangeResult, Error> {
        let mut cursor = self.store.range_cursor(query.clone())?;
        let mut result = RangeResult::default();
        let mut predicted = Vec::new();
        while let Some(mut page) = cursor.next(20)? {
            page.kvs = [result.kvs, page.kvs].concat();
            page.kv_count += result.kv_count;
            result = page;
            let rest = cursor.remaining()?;
            predicted.push((
                result.kvs.len() + rest.bytes as usize,
                result.kv_count + rest.kv_count,
                result.more || rest.more,
            ));
        }
        let actual = (result.kvs.len(), result.kv_count, result.more);
        assert!(
            predicted.iter().all(|size| *size == actual),
            "{predicted:?} {actual:?}"
        );
        Ok(result)
    }

    fn events(&self, from: i64, limit: usize) {
        let limits = EventLimits {
            events: limit,
            revision_events: limit,
            ..EventLimits::default()
        };
        let mut next = from;
        let mut events = Vec::new();
        while next <= self.model.revision {
            match self.store.events(next, &limits) {
                Ok(page) if page.next == next => {
                    assert!(page.events.is_empty(), "the revision has too many events");
                    let revision_events = self.revision_events(next);
                    assert!(revision_events.len() > limit);
                    events.extend(revision_events);
                    next += 1;
                }
                Ok(page) => {
                    assert!(page.next > next);
                    next = page.next;
                    events.extend(page.events);
                }
                Err(Error::Compacted { .. }) => {
                    assert!(next < self.model.compacted);
                    return;
                }
                Err(error) => panic!("{error}"),
            }
        }
        assert!(from >= self.model.compacted || from > self.model.revision);
        // If a transaction wrote a key twice, the first write may be compacted.
        let retained = self.model.retained();
        let is_retained = |main, sub| {
            main != self.model.compacted || retained.iter().any(|k| (k.main, k.sub) == (main, sub))
        };
        events.retain(|event| is_retained(event.revision.main, event.revision.sub));
        let mut expected: Vec<_> = self.model.changes.iter().collect();
        expected.retain(|change| change.main >= from && is_retained(change.main, change.sub));
        assert_eq!(events.len(), expected.len());
        for (event, change) in events.iter().zip(expected) {
            assert_eq!(
                (event.revision.main, event.revision.sub),
                (change.main, change.sub)
            );
            assert_eq!(event.key(), change.key);
            assert_eq!(event.kind == EventKind::Put, change.put.is_some());
            match &change.put {
                Some(put) => {
                    assert_eq!(event.kv[..], change.encoded());
                    assert_eq!(event.lease, put.lease);
                }
                None => {
                    let kv = KeyValue::decode(&event.kv).unwrap();
                    assert_eq!(
                        (kv.mod_revision, kv.version, kv.create_revision),
                        (change.main, 0, 0)
                    );
                }
            }
            self.check_previous(&event.prev, change);
        }
        self.key_events(from, &limits, &events);
    }

    /// Compares the events of some overlapping ranges with those among `all` events.
    fn key_events(&self, from: i64, limits: &EventLimits, all: &[Event]) {
        let ranges = [("aa", ""), ("b", "bb"), ("ba", "c")]
            .map(|(key, end)| KeyRange::decode(key.as_bytes(), end.as_bytes()));
        let resolved = |event: &Event| {
            (
                event.revision,
                event.kv.clone(),
                self.store.resolve(&event.prev).unwrap(),
            )
        };
        let mut next = from;
        while let Some(page) = self.store.key_events(&ranges, next, limits).unwrap() {
            assert!(page.next > next && page.events.len() <= limits.events);
            let expected = all.iter().filter(|event| {
                (next..page.next).contains(&event.revision.main)
                    && ranges.iter().any(|range| range.contains(event.key()))
            });
            assert!(page.events.iter().map(resolved).eq(expected.map(resolved)));
            next = page.next;
        }
    }

    /// Reads the events of one revision in parts.
    fn revision_events(&self, main: i64) -> Vec<Event> {
        let limits = EventLimits {
            events: 2,
            ..EventLimits::default()
        };
        let mut events = Vec::new();
        let mut next = Some(Revision::start_of(main));
        while let Some(from) = next {
            let (part, rest) = self.store.revision_events(from, &limits).unwrap();
            assert!(!part.is_empty());
            events.extend(part);
            next = rest;
        }
        events
    }

    fn check_previous(&self, prev: &PrevKv, change: &Change) {
        let before = |other: &&Change| other.key == change.key && other.main < change.main;
        let created = change.put.as_ref().map(|put| put.create) == Some(change.main);
        let old = self.model.changes.iter().rfind(before);
        let old = old.filter(|_| !created);
        let old = old.filter(|old| old.put.is_some()).map(Change::encoded);
        let actual = self.store.resolve(prev).unwrap();
        if change.main > self.model.compacted || actual.is_some() {
            assert_eq!(actual.as_deref(), old.as_deref());
        }
    }

    fn hash(&self, revision: i64) {
        match self.store.hash_kv(revision) {
            Ok(hash) if hash.compact_revision == self.model.compacted => {
                assert_eq!(hash.hash, self.model.hash(revision), "at {revision}");
                assert_eq!(hash.hash_revision, revision);
            }
            Ok(hash) => {
                let mut compactions = self.model.compactions.iter();
                let at = compactions.find(|(_, at)| *at == revision);
                let (previous, at) = *at.expect("only compactions are remembered");
                assert_eq!((hash.compact_revision, hash.hash_revision), (previous, at));
                let expected = self.model.compaction_hash(previous, at);
                assert_eq!(hash.hash, expected, "of the compaction at {at}");
            }
            Err(Error::Compacted { .. }) => assert!(revision < self.model.compacted),
            Err(Error::FutureRevision { .. }) => assert!(revision > self.model.revision),
            Err(error) => panic!("{error}"),
        }
    }

    fn hash_of_nothing(&self, revision: i64) {
        let hash = self.store.hash_kv(revision).unwrap();
        assert_eq!(hash.hash, crc32c::crc32c(b"key"));
        assert_eq!(hash.hash_revision, revision);
        assert_eq!(hash.compact_revision, self.model.compacted);
        assert_eq!(hash.current_revision, self.model.revision);
    }

    fn mark(&mut self) {
        self.has_uncheckpointed_compaction = false;
        let number = self.checkpoints.len();
        self.checkpoints.push(self.model.clone());
        self.writer().set_applied(number.to_string().as_bytes());
    }

    fn settle(&mut self) {
        self.mark();
        wait_for_compaction(&self.store, self.model.compacted);
        let bytes = |change: &Change| change.record().len() as u64 + 33;
        let logical: u64 = self.model.retained().into_iter().map(bytes).sum();
        let in_use: u64 = self.model.live_now().into_iter().map(bytes).sum();
        assert_eq!(self.store.logical_bytes(), 20480 + logical);
        assert_eq!(self.store.in_use_bytes(), 20480 + in_use);
        self.check_usage();
    }

    fn check_usage(&self) {
        let mut groups = BTreeMap::<&[u8], Usage>::new();
        let (mut tracked, live) = (Usage::default(), self.model.live_now());
        for change in self.model.retained() {
            let bytes = change.record().len() as u64 + 33;
            let usage = if live.iter().any(|live| std::ptr::eq(*live, change)) {
                Usage {
                    keys: 1,
                    bytes,
                    ..Usage::default()
                }
            } else {
                Usage {
                    history_bytes: bytes,
                    ..Usage::default()
                }
            };
            *groups
                .entry(Grouping::default().prefix(&change.key))
                .or_default() += usage;
            if change.key.starts_with(TRACKED) {
                tracked += usage;
            }
        }
        let sizes = |usage| Usage { writes: 0, ..usage };
        let actual = self.store.groups();
        let actual = actual
            .iter()
            .map(|group| (group.prefix.as_deref().unwrap(), sizes(group.usage)));
        assert_eq!(actual.collect::<BTreeMap<_, _>>(), groups);
        assert_eq!(self.store.prefix_usage(TRACKED).map(sizes), Some(tracked));
    }

    fn restart(&mut self) {
        self.mark();
        let applied = self.store.flush().unwrap();
        self.reopen(self.engine.clone());
        assert_eq!(self.store.applied(), applied);
        assert_eq!(
            applied.unwrap(),
            (self.checkpoints.len() - 1).to_string().as_bytes()
        );
    }

    fn crash(&mut self, batch: usize) {
        self.writer = None;
        let batches = self.engine.len();
        let engine = Arc::new(self.engine.prefix(batch % (batches + 1)));
        self.reopen(engine);
        let number: usize = match self.store.applied() {
            Some(applied) => String::from_utf8(applied).unwrap().parse().unwrap(),
            None => 0,
        };
        self.model = self.checkpoints[number].clone();
        self.checkpoints.truncate(number + 1);
        assert_eq!(self.store.revision(), self.model.revision);
        assert_eq!(self.store.compact_revision(), self.model.compacted);
    }

    fn reopen(&mut self, engine: Arc<Recording>) {
        self.writer = None;
        self.has_uncheckpointed_compaction = false;
        self.engine = engine;
        let (store, writer) = Store::open(self.engine.clone(), self.options.clone()).unwrap();
        self.store = store;
        self.writer = Some(writer);
        let mut leased = Vec::new();
        self.store
            .leased_keys(&mut |key, lease| leased.push((key.to_vec(), lease)));
        if self.store.revision() == self.model.revision {
            let live = self.model.live_now().into_iter();
            let live = live.map(|change| (change.key.clone(), change.put.as_ref().unwrap().lease));
            assert_eq!(
                leased,
                live.filter(|(_, lease)| *lease != 0).collect::<Vec<_>>()
            );
        }
    }
}

/// Compares everything that a transaction can read in the range of a query.
fn check_reads(txn: &mut Txn<'_>, model: &Naive, query: &Query, revision: i64) {
    compare(txn.range(query), model.range(query, revision));
    let mut visited = Vec::new();
    txn.visit(&query.key, &query.end, &mut |key| {
        visited.push(key.kv().unwrap().to_vec());
        ControlFlow::Continue(())
    })
    .unwrap();
    let mut live = model.live_now();
    live.retain(|change| contains(&query.key, &query.end, &change.key));
    let live: Vec<_> = live.into_iter().map(Change::encoded).collect();
    assert_eq!(visited, live);
    let value = txn.value(&query.key).unwrap();
    let live = model
        .live_now()
        .into_iter()
        .find(|change| change.key == query.key);
    assert_eq!(value.as_deref(), live.map(Change::encoded).as_deref());
}

fn compare(actual: Result<RangeResult, Error>, expected: Result<Answer, ReadError>) {
    let actual = match actual {
        Ok(page) => {
            let kvs = elements(&page.kvs, KVS);
            assert_eq!(kvs.len(), page.kv_count);
            Ok(Answer {
                kvs,
                more: page.more,
                count: page.count,
                revision: page.revision,
            })
        }
        Err(Error::Compacted { .. }) => Err(ReadError::Compacted),
        Err(Error::FutureRevision { .. }) => Err(ReadError::Future),
        Err(error) => panic!("{error}"),
    };
    assert_eq!(actual, expected);
}

fn check(steps: Vec<Step>, options: Options) {
    let mut run = Run::new(options);
    for step in steps {
        run.step(step);
    }
    run.settle();
    for revision in run.model.compacted.max(1)..=run.model.revision {
        if run.model.changes.len() < 100 {
            run.hash(revision);
        }
        run.read(&Query {
            revision,
            ..Query::range("\0", "\0")
        });
    }
}

fn tight_limits() -> Options {
    Options {
        value_cache_bytes: 100,
        recent_bytes: 0,
        pending_bytes: 500,
        part_bytes: 150,
        deletion_events: 2,
        persist_delay: Duration::ZERO,
        compaction_pause: Duration::ZERO,
        ..Options::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn store_with_tight_limits_matches_the_model(
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        check(steps, tight_limits());
    }

    #[test]
    fn store_that_persists_late_matches_the_model(
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        let options = Options {
            persist_delay: Duration::from_millis(2),
            deletion_events: 0,
            ..Options::default()
        };
        check(steps, options);
    }
}
