//! Tests one simple case at a time.

use std::sync::Arc;

use metastore_metrics::Collect;
use metastore_mvcc::{
    Error, EventKind, EventLimits, KeyValue, Options, PrevKv, Query, SortOrder, SortTarget,
};

use crate::support::{
    KVS, PREV_KVS, create_store, elements, open_engine, open_store, wait_for_compaction,
};

fn keys(kvs: &[u8]) -> Vec<String> {
    elements(kvs, KVS)
        .iter()
        .map(|kv| String::from_utf8(KeyValue::decode(kv).unwrap().key.to_vec()).unwrap())
        .collect()
}

#[test]
fn empty_store_has_revision_one() {
    let (_directory, store, mut writer) = create_store();
    assert_eq!(store.revision(), 1);
    assert_eq!(store.compact_revision(), -1);
    assert_eq!(writer.begin().commit(), 1);
    let page = store.range(&Query::range("a", "\0")).unwrap();
    assert_eq!((page.count, page.kv_count, page.revision), (0, 0, 1));
}

#[test]
fn transactions_have_one_revision_and_read_their_writes() {
    let (_directory, store, mut writer) = create_store();
    let mut txn = writer.begin();
    assert_eq!(txn.put("a", "1", 0).meta, None);
    txn.put("b", "2", 7);
    assert_eq!(store.revision(), 1, "other readers do not see it yet");
    assert_eq!(store.range(&Query::range("a", "\0")).unwrap().count, 0);
    let page = txn.range(&Query::range("a", "\0")).unwrap();
    assert_eq!((page.count, page.revision), (2, 2));
    assert_eq!(txn.meta(b"b").unwrap().lease, 7);
    assert_eq!(txn.commit(), 2);
    let page = store.range(&Query::range("a", "\0")).unwrap();
    assert_eq!(keys(&page.kvs), ["a", "b"]);
    let events = store.events(2, &EventLimits::default()).unwrap();
    assert_eq!(events.next, 3);
    let subs: Vec<_> = events
        .events
        .iter()
        .map(|e| (e.revision.main, e.revision.sub))
        .collect();
    assert_eq!(subs, [(2, 0), (2, 1)]);
}

#[test]
fn recreated_key_has_version_one() {
    let (_directory, store, mut writer) = create_store();
    for value in ["1", "2"] {
        writer.begin().put("k", value, 3);
    }
    let mut txn = writer.begin();
    let deleted = txn.delete_range("k", "", true).unwrap();
    assert_eq!(deleted.count, 1);
    assert_eq!(deleted.leased, [(b"k"[..].into(), 3)]);
    let prev = elements(&deleted.kvs.concat(), PREV_KVS);
    let prev = KeyValue::decode(&prev[0]).unwrap();
    assert_eq!(
        (prev.value, prev.version, prev.mod_revision),
        (&b"2"[..], 2, 3)
    );
    assert_eq!(txn.delete_range("k", "", false).unwrap().count, 0);
    assert_eq!(txn.commit(), 4);
    writer.begin().put("k", "3", 0);
    let page = store.range(&Query::for_key("k")).unwrap();
    let kv = elements(&page.kvs, KVS);
    let kv = KeyValue::decode(&kv[0]).unwrap();
    assert_eq!((kv.create_revision, kv.version, kv.lease), (5, 1, 0));
    let events = store.events(4, &EventLimits::default()).unwrap().events;
    assert_eq!(events[0].kind, EventKind::Delete);
    let deletion = KeyValue::decode(&events[0].kv).unwrap();
    assert_eq!(
        (deletion.key, deletion.mod_revision, deletion.version),
        (&b"k"[..], 4, 0)
    );
    assert!(matches!(events[0].prev, PrevKv::InMemory(_)));
    assert_eq!(events[1].prev, PrevKv::None);
}

#[test]
fn older_revisions_are_readable_until_compacted() {
    let (_directory, store, mut writer) = create_store();
    for value in ["1", "2", "3"] {
        writer.begin().put("k", value, 0);
    }
    let at = |revision| {
        store.range(&Query {
            revision,
            ..Query::for_key("k")
        })
    };
    let value = |revision| {
        let kv = elements(&at(revision).unwrap().kvs, KVS);
        KeyValue::decode(&kv[0]).unwrap().value.to_vec()
    };
    assert_eq!(value(2), b"1");
    assert_eq!(value(3), b"2");
    assert_eq!(at(1).unwrap().count, 0);
    assert!(matches!(at(5), Err(Error::FutureRevision { revision: 4 })));
    assert!(matches!(
        writer.compact(5),
        Err(Error::FutureRevision { .. })
    ));
    writer.compact(3).unwrap();
    writer.set_applied(b"x");
    assert!(matches!(
        at(2),
        Err(Error::Compacted {
            compact_revision: 3
        })
    ));
    assert!(matches!(writer.compact(3), Err(Error::Compacted { .. })));
    wait_for_compaction(&store, 3);
    assert_eq!(value(3), b"2");
    assert_eq!(value(0), b"3");
    let compacted = store.metric("etcd_debugging_mvcc_db_compaction_keys_total");
    assert_eq!(compacted, 1.0);
}

#[test]
fn restart_restores_flushed_data() {
    let (directory, store, mut writer) = create_store();
    for number in 0..500 {
        let mut txn = writer.begin();
        let key = format!("k{:03}", number % 250);
        txn.put(key, format!("v{number}"), number % 3);
        txn.put_system(b"number", number.to_string().as_bytes());
    }
    writer.set_applied(b"there");
    assert_eq!(store.flush().unwrap().as_deref(), Some(&b"there"[..]));
    let before = store.range(&Query::range("k", "l")).unwrap();
    let sizes = (store.logical_bytes(), store.in_use_bytes());
    let hash = store.hash_kv(0).unwrap();
    drop((store, writer));

    let (store, _writer) = open_store(&directory, Options::default());
    assert_eq!(store.applied().as_deref(), Some(&b"there"[..]));
    assert_eq!(
        store.read_system(b"number").unwrap().as_deref(),
        Some(&b"499"[..])
    );
    assert_eq!(store.range(&Query::range("k", "l")).unwrap(), before);
    assert_eq!((store.logical_bytes(), store.in_use_bytes()), sizes);
    assert_eq!(store.hash_kv(0).unwrap(), hash);
    let limits = EventLimits {
        events: 10,
        ..EventLimits::default()
    };
    let events = store.events(2, &limits).unwrap();
    assert_eq!((events.events.len(), events.next), (10, 12));
    let mut leased = 0;
    store.leased_keys(&mut |_, lease| leased += i64::from(lease > 0));
    assert_eq!(leased, 167);
}

#[test]
fn range_cursor_reads_one_revision() {
    let (_directory, store, mut writer) = create_store();
    for number in 0..2000 {
        writer
            .begin()
            .put(format!("k{number:04}"), vec![b'x'; 100], 0);
    }
    let complete = store.range(&Query::range("k", "l")).unwrap();
    let mut cursor = store.range_cursor(Query::range("k", "l")).unwrap();
    let mut kvs = Vec::new();
    let mut count = 0;
    while let Some(page) = cursor.next(10_000).unwrap() {
        assert_eq!((page.count, page.revision), (2000, 2001));
        assert!(page.kvs.len() < 20_000);
        kvs.extend_from_slice(&page.kvs);
        count += page.kv_count;
        writer
            .begin()
            .put(format!("k{:04}", 1999 - count / 2), "changed", 0);
        writer
            .begin()
            .delete_range("k1500", "k1600", false)
            .unwrap();
    }
    assert_eq!(count, 2000);
    assert_eq!(kvs, complete.kvs);
}

#[test]
fn large_values_are_sorted_with_a_limit() {
    let (_directory, store, mut writer) = create_store();
    for number in 0..100u8 {
        let first = 100 + (u32::from(number) * 7 % 100) as u8;
        let value = [&[first][..], &[b'x'; 200_000]].concat();
        writer.begin().put(format!("k{number:02}"), value, 0);
    }
    let query = Query {
        limit: 3,
        order: SortOrder::Ascend,
        target: SortTarget::Value,
        ..Query::range("k", "l")
    };
    let page = store.range(&query).unwrap();
    assert_eq!(keys(&page.kvs), ["k00", "k43", "k86"]);
    assert_eq!((page.count, page.more), (100, true));
}

#[test]
fn commits_are_notified_in_order() {
    let (_directory, store, mut writer) = create_store();
    let (sender, receiver) = std::sync::mpsc::channel();
    store.on_commit(Arc::new(move |revision| sender.send(revision).unwrap()));
    for _ in 0..3 {
        writer.begin().put("k", "v", 0);
    }
    writer.begin().delete_range("nothing", "", false).unwrap();
    assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [2, 3, 4]);
}

#[test]
fn a_resized_cache_evicts_at_once_and_keeps_its_size_with_another_engine() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let fill = |writer: &mut metastore_mvcc::Writer| {
        for number in 0..1000 {
            writer
                .begin()
                .put(format!("k{number}"), vec![b'x'; 1000], 0);
        }
        writer.set_applied(&[1]);
    };
    let (store, mut writer) = open_store(&directories[0], Options::default());
    let cached = || store.metric("metastore_store_cached_bytes");
    let resize = |value_cache_bytes| {
        store.resize(metastore_mvcc::MemorySizes {
            value_cache_bytes,
            pending_bytes: 32 << 20,
            engine_bytes: 16 << 20,
        })
    };
    fill(&mut writer);
    store.flush().unwrap();
    store.range(&Query::range("a", "\0")).unwrap();
    assert!(cached() > 1e6);
    resize(200_000);
    assert!((1e5..=2e5).contains(&cached()), "{}", cached());
    resize(0);
    let (_, mut writer) = store.replace_engine(open_engine(&directories[1])).unwrap();
    fill(&mut writer);
    assert_eq!(cached(), 0.0);
    resize(2 << 20);
    fill(&mut writer);
    assert!(cached() > 1e6);
}

#[test]
fn large_values_after_many_small_keys_do_not_overfill_the_cache() {
    const BUDGET: usize = 1 << 20;
    const VALUE_BYTES: usize = 100_000;
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        value_cache_bytes: BUDGET,
        ..Options::default()
    };
    let (store, mut writer) = open_store(&directory, options);
    for number in 0..50_000 {
        writer.begin().put(format!("a{number}"), "", 0);
    }
    let assert_limited = || {
        let cached = store.metric("metastore_store_cached_bytes") as usize;
        assert!(cached < BUDGET + BUDGET / 8 + 2 * VALUE_BYTES, "{cached}");
    };

    for number in 0..50 {
        let value = vec![number; VALUE_BYTES];
        writer.begin().put(format!("b{number}"), value, 0);
        writer.set_applied(&[number]);
        assert_limited();
    }

    store.flush().unwrap();
    for number in 0..50 {
        store.range(&Query::for_key(format!("b{number}"))).unwrap();
        assert_limited();
    }
}

#[test]
fn values_beyond_the_cache_are_read_from_the_engine() {
    let reads_with = |value_cache_bytes| {
        let directory = tempfile::tempdir().unwrap();
        let options = Options {
            value_cache_bytes,
            ..Options::default()
        };
        let reopen = || open_store(&directory, options.clone());
        let (store, mut writer) = reopen();
        for number in 0..10 {
            let mut txn = writer.begin();
            txn.put(format!("k{number}"), vec![b'x'; 1000], 0);
            txn.commit();
            writer.set_applied(&[number]);
        }
        store.flush().unwrap();
        drop((store, writer));
        // No value is cached now; values that are read may be cached.
        let (store, _writer) = reopen();
        for _ in 0..3 {
            store.range(&Query::range("a", "\0")).unwrap();
        }
        store.metric("metastore_store_engine_reads_total") as u64
    };
    let (reads_with_cache, reads_without_cache) = (reads_with(1 << 20), reads_with(0));
    assert_eq!(reads_without_cache, 30, "each value is read each time");
    assert!(
        reads_with_cache < reads_without_cache,
        "{reads_with_cache} reads with a cache"
    );
}

#[test]
fn metrics_survive_a_replacement_of_the_engine() {
    let (_directory, store, mut writer) = create_store();
    writer.begin().put("a", "12345", 0);
    let mut txn = writer.begin();
    txn.count_range();
    txn.finish_compare_phase();
    txn.put("b", "", 0);
    drop(txn);
    let mut txn = writer.begin();
    txn.delete_range("a", "", false).unwrap();
    txn.range(&Query::range("a", "\0")).unwrap();
    drop(txn);
    store.range(&Query::range("a", "\0")).unwrap();
    let cursor = store.range_cursor(Query::range("a", "\0")).unwrap();
    assert_eq!(store.metric("etcd_mvcc_db_open_read_transactions"), 1.0);
    drop(cursor);
    writer.set_applied(b"1");
    store.flush().unwrap();
    store.hash_kv(0).unwrap();
    for (name, value) in [
        ("etcd_mvcc_put_total", 2.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes", 7.0),
        ("etcd_mvcc_delete_total", 1.0),
        ("etcd_mvcc_range_total", 4.0),
        // Only one has two operations, because a compare counts separately.
        ("etcd_mvcc_txn_total", 1.0),
        ("etcd_mvcc_db_open_read_transactions", 0.0),
        ("etcd_debugging_mvcc_db_compaction_last", 0.0),
    ] {
        assert_eq!(store.metric(name), value, "{name}");
    }

    let directory = tempfile::tempdir().unwrap();
    let (store, mut writer) = store.replace_engine(open_engine(&directory)).unwrap();
    writer.begin().put("c", "", 0);
    for (name, value) in [
        ("etcd_mvcc_put_total", 3.0),
        ("etcd_mvcc_hash_rev_duration_seconds", 1.0),
        ("etcd_snap_fsync_duration_seconds", 1.0),
        ("etcd_disk_backend_commit_duration_seconds", 1.0),
    ] {
        assert_eq!(store.metric(name), value, "{name}");
    }
}
