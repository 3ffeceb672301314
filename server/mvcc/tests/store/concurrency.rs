//! Reads while compactions and writes are running: each result must belong to one revision.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_mvcc::{Error, EventLimits, KeyValue, Options, Query, SortOrder, SortTarget, Store};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{KVS, TIMEOUT, elements, open_store};

/// Number of keys that exist at every revision. Each transaction sets all of them to its own number.
const KEYS: usize = 300;
const TRANSACTIONS: i64 = 600;

fn values(kvs: &[u8]) -> Vec<(Vec<u8>, i64)> {
    let decode = |kv: &Vec<u8>| {
        let kv = KeyValue::decode(kv).unwrap();
        let value = std::str::from_utf8(kv.value).unwrap().parse().unwrap();
        (kv.key.to_vec(), value)
    };
    elements(kvs, KVS).iter().map(decode).collect()
}

/// Each transaction also moves one key: at revision r there is `moving-r` and no other such key.
fn check(kvs: &[u8], count: i64, revision: i64) {
    let values = values(kvs);
    assert_eq!(values.len(), KEYS + 1);
    assert_eq!(count, KEYS as i64 + 1);
    assert!(
        values.iter().all(|(_, value)| *value == revision),
        "of one revision"
    );
    let moving: Vec<_> = values
        .iter()
        .filter(|(key, _)| key.starts_with(b"moving"))
        .collect();
    assert_eq!(moving.len(), 1);
    assert_eq!(moving[0].0, format!("moving-{revision:05}").into_bytes());
}

fn read(store: &Store, random: &mut SmallRng) -> Result<(), Error> {
    let (oldest, newest) = (store.compact_revision().max(2), store.revision());
    let revision = match random.random_range(0..3) {
        0 => 0,
        _ => random.random_range(oldest..=newest),
    };
    let (order, target) = if random.random_bool(0.2) {
        (SortOrder::Descend, SortTarget::Create)
    } else {
        (SortOrder::None, SortTarget::Key)
    };
    let read_at = |current| if revision == 0 { current } else { revision };
    let query = Query {
        revision,
        order,
        target,
        ..Query::range("a", "z")
    };
    if random.random_bool(0.3) {
        let mut cursor = store.range_cursor(query)?;
        let (mut kvs, mut count, mut at) = (Vec::new(), 0, revision);
        while let Some(page) = cursor.next(2000)? {
            kvs.extend_from_slice(&page.kvs);
            count = page.count;
            at = read_at(page.revision);
        }
        check(&kvs, count, at);
    } else {
        let page = store.range(&query)?;
        check(&page.kvs, page.count, read_at(page.revision));
    }
    let counted = store.range(&Query {
        revision,
        count_only: true,
        ..Query::range("a", "z")
    })?;
    assert_eq!(counted.count, KEYS as i64 + 1);
    if revision > oldest + 1 && random.random_bool(0.3) {
        let limits = EventLimits {
            events: 50,
            ..EventLimits::default()
        };
        let events = store.events(revision, &limits)?;
        assert_eq!(events.events[0].revision.main, revision);
        assert_eq!(events.events.len() % (KEYS + 2), 0, "whole revisions");
        let first = store.hash_kv(revision)?;
        assert_eq!(first.hash_revision, revision);
        let second = store.hash_kv(revision)?;
        assert!(first.hash == second.hash || first.compact_revision != second.compact_revision);
    }
    Ok(())
}

/// Writes until at least `min_compacted_reads` reads have met a compaction.
fn run(options: Options, min_compacted_reads: u64) {
    let directory = tempfile::tempdir().unwrap();
    let (store, mut writer) = open_store(&directory, options);
    let stop = Arc::new(AtomicBool::new(false));
    let (reads, compacted_reads) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let write = |writer: &mut metastore_mvcc::Writer, revision: i64| {
        let mut txn = writer.begin();
        for key in 0..KEYS {
            txn.put(format!("key-{key:05}"), revision.to_string(), 0);
        }
        txn.delete_range("moving", "movinh", false).unwrap();
        txn.put(format!("moving-{revision:05}"), revision.to_string(), 0);
        assert_eq!(txn.commit(), revision);
        writer.set_applied(b"");
    };
    write(&mut writer, 2);
    let seed: u64 = std::env::var("METASTORE_SEED").map_or(0, |seed| seed.parse().unwrap());
    eprintln!("METASTORE_SEED={seed}");
    let readers: Vec<_> = (0..3)
        .map(|number| {
            let (store, stop) = (store.clone(), stop.clone());
            let (reads, compacted_reads) = (reads.clone(), compacted_reads.clone());
            std::thread::spawn(move || {
                let mut random = SmallRng::seed_from_u64(seed.wrapping_add(number));
                while !stop.load(Ordering::Relaxed) {
                    match read(&store, &mut random) {
                        Ok(()) => reads.fetch_add(1, Ordering::Relaxed),
                        Err(Error::Compacted { .. }) => {
                            compacted_reads.fetch_add(1, Ordering::Relaxed)
                        }
                        Err(error) => panic!("{error}"),
                    };
                }
            })
        })
        .collect();
    // On a busy machine the readers may need longer than the transactions.
    let deadline = Instant::now() + TIMEOUT;
    let has_enough_reads = || {
        reads.load(Ordering::Relaxed) > 10
            && compacted_reads.load(Ordering::Relaxed) >= min_compacted_reads
    };
    let needs_reads = || !has_enough_reads() && Instant::now() < deadline;
    for revision in (3..).take_while(|revision| *revision < TRANSACTIONS || needs_reads()) {
        write(&mut writer, revision);
        if revision % 50 == 0 {
            writer.compact(revision - 20).unwrap();
        }
    }
    stop.store(true, Ordering::Relaxed);
    for reader in readers {
        reader.join().unwrap();
    }
    assert!(has_enough_reads(), "{reads:?}, {compacted_reads:?}");
}

#[test]
fn concurrent_readers_see_one_revision() {
    let options = Options {
        recent_bytes: 100_000,
        value_cache_bytes: 10_000,
        persist_delay: Duration::from_millis(1),
        ..Options::default()
    };
    run(options, 0);
}

#[test]
fn reads_fail_instead_of_returning_compacted_data() {
    let options = Options {
        recent_bytes: 0,
        value_cache_bytes: 0,
        persist_delay: Duration::ZERO,
        compaction_pause: Duration::ZERO,
        pin_timeout: Duration::ZERO,
        ..Options::default()
    };
    run(options, 1);
}
