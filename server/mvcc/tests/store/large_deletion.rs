//! Deletions of many keys must have the same result with and without an event in memory for each key.

use std::time::Duration;

use metastore_metrics::Collect;
use metastore_mvcc::{
    Error, EventKind, EventLimits, HashKv, IndexSize, Options, Query, RangeResult, Revision, Store,
    Writer,
};
use tempfile::TempDir;

use crate::support::{open_store, wait_for_compaction};

const KEYS: usize = 3000;

fn key(number: usize) -> String {
    format!("/registry/pods/{number:05}")
}

fn start(directory: &TempDir, deletion_events: usize) -> (Store, Writer) {
    let options = Options {
        deletion_events,
        part_bytes: 10_000,
        recent_bytes: 0,
        // Nothing is written to the engine before the test requests it.
        persist_delay: Duration::from_secs(3600),
        pin_timeout: Duration::from_secs(3600),
        ..Options::default()
    };
    open_store(directory, options)
}

/// Writes keys, and deletes most of them in one transaction.
fn write(writer: &mut Writer) {
    for number in 0..KEYS {
        let lease = (number % 4) as i64;
        writer
            .begin()
            .put(key(number), format!("value {number}"), lease);
    }
    writer.set_applied(b"1");
    let mut txn = writer.begin();
    let deleted = txn.delete_range(key(100), key(2900), false).unwrap();
    assert_eq!((deleted.count, deleted.leased.len()), (2800, 2100));
    txn.put(key(500), "again", 0);
    txn.put(key(1500), "again", 0);
    assert_eq!(
        txn.delete_range(key(0), key(600), false).unwrap().count,
        101
    );
    let leased: Vec<_> = (0..KEYS).filter(|at| at % 4 == 1).map(key).collect();
    let deleted = txn.delete_leased_keys(1, leased.iter().map(String::as_bytes));
    assert_eq!(deleted, 25);
    txn.commit();
    writer.begin().put(key(2000), "later", 0);
    writer.set_applied(b"2");
}

/// An event with its previous key-value pair, both encoded.
type ReadEvent = (EventKind, Revision, Vec<u8>, Option<Vec<u8>>);

/// Everything that clients can read.
#[derive(Debug, PartialEq)]
struct StoreContent {
    events: Vec<ReadEvent>,
    keys: RangeResult,
    hash: HashKv,
    sizes: (u64, u64),
    index: IndexSize,
}

fn content(store: &Store) -> StoreContent {
    let limits = EventLimits {
        events: usize::MAX,
        bytes: usize::MAX,
        ..EventLimits::default()
    };
    let from = store.compact_revision().max(2);
    let page = store.events(from, &limits).unwrap();
    assert_eq!(page.next, store.revision() + 1);
    let events = page.events.iter().map(|event| {
        let prev = store.resolve(&event.prev).unwrap();
        let prev = prev.map(|prev| prev.to_vec());
        (event.kind, event.revision, event.kv.to_vec(), prev)
    });
    StoreContent {
        events: events.collect(),
        keys: store.range(&Query::range("/", "0")).unwrap(),
        hash: store.hash_kv(0).unwrap(),
        sizes: (store.logical_bytes(), store.in_use_bytes()),
        index: store.index_size(),
    }
}

fn compact(store: &Store, writer: &mut Writer, revision: i64) {
    writer.compact(revision).unwrap();
    writer.set_applied(b"3");
    store.flush().unwrap();
    wait_for_compaction(store, revision);
}

/// Returns the content before and after it is written to the engine, after compactions, and after restarts.
fn contents_after_deletions(deletion_events: usize) -> Vec<StoreContent> {
    let directory = tempfile::tempdir().unwrap();
    let (store, mut writer) = start(&directory, deletion_events);
    write(&mut writer);
    let mut contents = vec![content(&store)];
    store.flush().unwrap();
    contents.push(content(&store));
    drop((store, writer));
    let (store, mut writer) = start(&directory, deletion_events);
    contents.push(content(&store));
    let deletion = KEYS as i64 + 2;
    for revision in [deletion, deletion + 1] {
        compact(&store, &mut writer, revision);
        contents.push(content(&store));
    }
    store.flush().unwrap();
    drop((store, writer));
    contents.push(content(&start(&directory, deletion_events).0));
    contents
}

#[test]
fn deletion_runs_behave_like_single_deletions() {
    let (with_runs, with_events) = (
        contents_after_deletions(0),
        contents_after_deletions(usize::MAX),
    );
    for (step, (run_content, event_content)) in with_runs.iter().zip(&with_events).enumerate() {
        assert!(run_content == event_content, "step {step}");
    }
    assert_eq!(with_runs[0], with_runs[1], "before and after the write");
    assert_eq!(with_runs[1], with_runs[2], "before and after the restart");
}

type BareEvent = (EventKind, Revision, Vec<u8>);

fn events_from(store: &Store, from: i64, compacted: bool) -> Result<Vec<BareEvent>, Error> {
    let limits = EventLimits {
        events: usize::MAX,
        bytes: usize::MAX,
        compacted,
        ..EventLimits::default()
    };
    let events = store.events(from, &limits)?.events.into_iter();
    Ok(events
        .map(|event| (event.kind, event.revision, event.kv.to_vec()))
        .collect())
}

#[test]
fn pinned_events_stay_available_after_a_compaction() {
    for deletion_events in [0, usize::MAX] {
        let directory = tempfile::tempdir().unwrap();
        let (store, mut writer) = start(&directory, deletion_events);
        write(&mut writer);
        let deletion = KEYS as i64 + 2;
        let pin = store.pin_events(deletion);
        let open_reads = store.metric("etcd_mvcc_db_open_read_transactions");
        assert_eq!(open_reads, 0.0, "it is not a read");
        let events = events_from(&store, deletion, false).unwrap();
        assert!(events.len() > 2800);
        writer.compact(deletion + 1).unwrap();
        writer.set_applied(b"3");
        store.flush().unwrap();
        let unpinned_read = events_from(&store, deletion, false);
        assert!(matches!(unpinned_read, Err(Error::Compacted { .. })));
        assert_eq!(events_from(&store, deletion, true).unwrap(), events);
        drop(pin);
        wait_for_compaction(&store, deletion + 1);
        let removed = events_from(&store, deletion, true);
        assert!(matches!(removed, Err(Error::Compacted { .. })));
    }
}
