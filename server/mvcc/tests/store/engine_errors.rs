//! If the engine cannot write, commits and reads continue up to the limit, and no data is lost.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use metastore_engine::{Batch, Engine, Keyspace};
use metastore_metrics::Collect;
use metastore_mvcc::{
    CompactionState, Error, Health, Options, Query, Store, Writer, put_compaction_state,
};

use crate::recording::Recording;
use crate::support::{TIMEOUT, wait_for_compaction};

/// Creates a store whose engine fails with `failure` from the first write on.
fn broken(
    failure: ErrorKind,
    pending_bytes: usize,
) -> (Arc<Recording>, Store, Writer, Receiver<Health>) {
    let engine = Arc::new(Recording::new());
    engine.fail(Some(failure));
    let options = Options {
        pending_bytes,
        persist_delay: Duration::ZERO,
        value_cache_bytes: 0,
        ..Options::default()
    };
    let (store, writer) = Store::open(engine.clone(), options).unwrap();
    let (sender, health) = channel();
    store.on_health(Arc::new(move |health| drop(sender.send(health.clone()))));
    (engine, store, writer, health)
}

fn put(writer: &mut Writer, number: u32) {
    writer
        .begin()
        .put(format!("k{number}"), vec![b'v'; 1000], 0);
    writer.set_applied(&number.to_be_bytes());
}

#[test]
fn writes_wait_on_a_full_disk_only_above_the_limit() {
    let (engine, store, mut writer, health) = broken(ErrorKind::StorageFull, 20_000);
    for number in 0..10 {
        put(&mut writer, number);
    }
    let no_space = health.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(no_space, Health::NoSpace(_)), "{no_space:?}");
    assert_eq!(store.health(), no_space);
    assert!(matches!(store.flush(), Err(Error::Engine(_))));
    // Values are read from memory, although the cache is empty and the engine has no data.
    let page = store.range(&Query::range("k", "l")).unwrap();
    assert_eq!(page.kv_count, 10);
    assert_eq!(store.metric("metastore_store_engine_reads_total"), 0.0);

    // Above the limit the writer waits until disk space is available.
    let (sender, receiver) = channel();
    let writer_thread = std::thread::spawn(move || {
        for number in 10..40 {
            put(&mut writer, number);
        }
        sender.send(()).unwrap();
        writer
    });
    while store.metric("metastore_store_back_pressure_waits_total") == 0.0 {
        std::thread::yield_now();
    }
    assert!(receiver.try_recv().is_err());
    assert!(store.metric("metastore_store_pending_bytes") < 23_000.0);
    assert!(store.range(&Query::range("k", "l")).unwrap().kv_count < 40);
    engine.fail(None);
    receiver.recv_timeout(TIMEOUT).unwrap();
    assert_eq!(health.recv_timeout(TIMEOUT).unwrap(), Health::Healthy);
    assert_eq!(store.flush().unwrap().unwrap(), 39u32.to_be_bytes());
    let hash = store.hash_kv(0).unwrap();
    drop((writer_thread.join().unwrap(), store));

    let (store, _writer) = Store::open(engine, Options::default()).unwrap();
    assert_eq!(store.range(&Query::range("k", "l")).unwrap().kv_count, 40);
    assert_eq!(store.hash_kv(0).unwrap(), hash);
}

#[test]
fn permanent_engine_failure_is_reported_and_does_not_block_writes() {
    let (_, store, mut writer, health) = broken(ErrorKind::PermissionDenied, 2_000);
    put(&mut writer, 0);
    let failed = health.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(failed, Health::Failed(_)), "{failed:?}");
    for number in 1..10 {
        put(&mut writer, number);
    }
    assert!(matches!(store.flush(), Err(Error::Engine(_))));
    assert_eq!(store.range(&Query::range("k", "l")).unwrap().kv_count, 10);
}

#[test]
fn a_backup_has_the_changes_that_a_failed_engine_lacks() {
    let rows_after = |failure| {
        let engine = Arc::new(Recording::new());
        let (store, mut writer) = Store::open(engine.clone(), Options::default()).unwrap();
        for name in [b"b", b"c", b"d"] {
            writer.begin().put_system(name, b"old");
        }
        put(&mut writer, 0);
        store.flush().unwrap();
        engine.fail(failure);
        for (number, name) in (1..).zip([b"a", b"c", b"z"]) {
            writer.begin().put_system(name, b"new");
            writer.begin().delete_system(b"d");
            put(&mut writer, number);
            assert_eq!(store.flush().is_err(), failure.is_some());
        }
        let mut incomplete = writer.begin();
        incomplete.put("k9", "half", 0);
        incomplete.abandon();
        assert_eq!(store.range(&Query::range("k", "l")).unwrap().kv_count, 4);
        let (snapshot, mut rows) = (store.snapshot_for_backup().unwrap(), Vec::new());
        for space in Keyspace::ALL {
            let scanned = snapshot.view.scan(space, &[], None, &mut |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                ControlFlow::Continue(())
            });
            scanned.unwrap();
        }
        (snapshot.applied, rows)
    };
    assert_eq!(rows_after(Some(ErrorKind::NotFound)), rows_after(None));
}

#[test]
fn failed_compaction_reports_its_error_and_is_retried() {
    let recording = Arc::new(Recording::new());
    let engine: Arc<dyn Engine> = recording.clone();
    let (store, mut writer) = Store::open(engine.clone(), Options::default()).unwrap();
    for _ in 0..3 {
        put(&mut writer, 7);
    }
    store.flush().unwrap();
    drop((store, writer));
    let mut scheduled = Batch::new();
    let compactions = CompactionState {
        scheduled: 4,
        finished: -1,
    };
    put_compaction_state(&mut scheduled, compactions);
    engine.write(&scheduled).unwrap();

    recording.fail(Some(ErrorKind::StorageFull));
    let (store, _writer) = Store::open(engine, Options::default()).unwrap();
    while store.last_compaction_error().is_none() {
        std::thread::yield_now();
    }
    let error = store.last_compaction_error();
    assert!(matches!(error, Some(Error::Engine(_))), "{error:?}");
    recording.fail(None);
    wait_for_compaction(&store, 4);
    assert!(store.last_compaction_error().is_none());
}

#[test]
fn stop_wakes_a_writer_that_waits_for_disk_space() {
    let (_, store, mut writer, _) = broken(ErrorKind::StorageFull, 2_000);
    let writer_thread = std::thread::spawn(move || {
        for number in 0..10 {
            put(&mut writer, number);
        }
    });
    while store.metric("metastore_store_back_pressure_waits_total") == 0.0 {
        std::thread::yield_now();
    }
    store.stop();
    writer_thread.join().unwrap();
    assert!(matches!(store.flush(), Err(Error::Stopped)));
}
