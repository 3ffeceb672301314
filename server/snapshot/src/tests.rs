//! Writes a state to a file and reads it back, and reads invalid files.

use std::cell::Cell;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use metastore_engine::{Batch, Engine, Keyspace, Kind};
use metastore_mvcc::{KeyValue, Revision, Snapshot, Store, put_record};
use metastore_proto::etcdserverpb::{AlarmMember, Member};
use metastore_state_machine::exported_state::{self, ClusterState, InitialCluster};
use metastore_state_machine::{Lease, LogPosition};
use tempfile::TempDir;

use super::*;

fn engine(folder: &TempDir, name: &str) -> Arc<dyn Engine> {
    metastore_engine::open(Kind::Memory, &folder.path().join(name), Default::default()).unwrap()
}

fn open_store(engine: Arc<dyn Engine>) -> Store {
    let (store, writer) = Store::open(engine, Default::default()).unwrap();
    // Dropping the writer would stop the store's threads.
    std::mem::forget(writer);
    store
}

fn ignore_progress(_: u64) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

fn put_initial_state(engine: &dyn Engine) {
    let initial_cluster = InitialCluster {
        cluster_id: 7,
        members: vec![Member {
            id: 8,
            name: "m1".to_owned(),
            ..Member::default()
        }],
        raft_membership: vec![1],
        ..InitialCluster::default()
    };
    let mut batch = Batch::new();
    let position = LogPosition { term: 3, index: 9 };
    exported_state::put_initial_cluster(&mut batch, &initial_cluster, position);
    let alarm = AlarmMember {
        member_id: 8,
        alarm: 1,
    };
    exported_state::put_alarm(&mut batch, &alarm);
    for id in [-5, 5] {
        let lease = Lease {
            id,
            ttl: 60,
            remaining: 7,
        };
        exported_state::put_lease(&mut batch, lease);
    }
    engine.write(&batch).unwrap();
}

/// Creates a store with overwritten, deleted and leased keys, of which some are compacted.
fn filled_store(keys: u32) -> (TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let engine = engine(&folder, "a");
    put_initial_state(&*engine);
    let (store, mut writer) = Store::open(engine, Default::default()).unwrap();
    for number in 0..keys {
        let mut txn = writer.begin();
        let key = format!("key{}", number % (keys / 2 + 1));
        txn.put(key, [number as u8; 100], 5 * i64::from(number % 2));
        txn.put(b"twice", b"in one transaction", 0);
        txn.commit();
    }
    let mut txn = writer.begin();
    txn.delete_range(b"key1", b"key2", false).unwrap();
    txn.commit();
    writer.compact(i64::from(keys / 2)).unwrap();
    writer.set_applied(&store.applied().unwrap());
    store.flush().unwrap();
    std::mem::forget(writer);
    (folder, store)
}

/// Writes a snapshot of `store` to `path`, and opens the file.
fn save_snapshot(store: &Store, path: &Path) -> SnapshotFile {
    write_snapshot(store.snapshot().unwrap(), path)
}

fn write_snapshot(snapshot: Snapshot, path: &Path) -> SnapshotFile {
    let export = Export::from_record_sizes(snapshot, &|| true).unwrap();
    let mut file = Vec::new();
    let sum = export.write(&mut file).unwrap();
    assert_eq!(file.len() as u64, export.bytes());
    file.extend_from_slice(&sum);
    fs::write(path, file).unwrap();
    SnapshotFile::open(path, Integrity::Required, &ignore_progress).unwrap()
}

fn bump_by(revisions: u64) -> RevisionBump {
    RevisionBump {
        by: revisions,
        ..RevisionBump::default()
    }
}

fn restore(
    source: &SnapshotFile,
    engine: Arc<dyn Engine>,
    revision_bump: Option<RevisionBump>,
) -> Store {
    let progress = &mut |_| ControlFlow::Continue(());
    let imported = import(source, &*engine, revision_bump, progress).unwrap();
    let store = open_store(engine);
    assert_eq!(store.revision(), imported.revision);
    store
}

#[test]
fn snapshot_restores_the_state() {
    let (folder, store) = filled_store(2_000);
    let source = save_snapshot(&store, &folder.path().join("a.db"));
    let restored_store = restore(&source, engine(&folder, "b"), None);
    let hash = store.hash_kv(0).unwrap();
    assert_eq!(restored_store.hash_kv(0).unwrap(), hash);
    let offline = hash_kv(&source, 0, &ignore_progress).unwrap();
    assert_eq!(
        (offline.hash, offline.compact_revision),
        (hash.hash, hash.compact_revision)
    );
    let before = store.snapshot().unwrap();
    let after = restored_store.snapshot().unwrap();
    let leases = |snapshot| {
        let mut leases = Vec::new();
        let result = exported_state::for_each_lease(snapshot, &mut |lease| {
            leases.push(lease);
            ControlFlow::Continue(())
        });
        result.unwrap();
        leases
    };
    assert_eq!(leases(&after), leases(&before));
    let cluster = ClusterState::read_from(&after).unwrap();
    assert_eq!(
        cluster.alarms,
        ClusterState::read_from(&before).unwrap().alarms
    );
    assert!(cluster.members.is_empty(), "a restore sets new members");
    let status = Status::of(&source, &ignore_progress).unwrap();
    assert_eq!(
        (status.revision, status.total_key as i64),
        (store.revision(), store.key_count())
    );
}

/// Also if the file has more rows than the members, because their compaction was not finished when it was written.
#[test]
fn key_recreated_in_the_transaction_that_deletes_it_has_the_hash_of_members() {
    let folder = tempfile::tempdir().unwrap();
    let engine = engine(&folder, "a");
    put_initial_state(&*engine);
    let (store, mut writer) = Store::open(engine, Default::default()).unwrap();
    for value in ["1", "2", "3"] {
        writer.begin().put(b"a", value, 0);
    }
    let pin = store.pin_events(2);
    writer.compact(4).unwrap();
    let mut txn = writer.begin();
    txn.delete_range(b"a", b"\0", false).unwrap();
    txn.put(b"a", "4", 0);
    txn.commit();
    writer.set_applied(&store.applied().unwrap());
    store.flush().unwrap();
    let offline_hash = |name: &str| {
        let source = save_snapshot(&store, &folder.path().join(name));
        hash_kv(&source, 5, &ignore_progress).unwrap().hash
    };
    let before_compaction = offline_hash("before.db");
    drop(pin);
    let (sender, receiver) = std::sync::mpsc::channel();
    store.on_compacted(4, Box::new(move || sender.send(()).unwrap()));
    receiver.recv_timeout(Duration::from_secs(60)).unwrap();
    let expected = store.hash_kv(5).unwrap().hash;
    assert_eq!(
        (before_compaction, offline_hash("after.db")),
        (expected, expected)
    );
}

/// Computes the hash from the file, as `Hash` in etcd's `server/storage/backend/backend.go` does.
#[test]
fn hash_matches_the_written_file() {
    let (folder, store) = filled_store(300);
    // The compaction continues in the background.
    let snapshot = store.snapshot().unwrap();
    let snapshot_hash = hash(&snapshot).unwrap();
    let path = folder.path().join("a.db");
    let source = write_snapshot(snapshot, &path);
    let mut expected = 0;
    let result = source.database.for_each(&mut |name, entry| {
        let Some((key, value)) = entry else {
            expected = crc32c::crc32c_append(expected, name);
            return ControlFlow::Continue(());
        };
        let log_fields: [&[u8]; 3] = [b"consistent_index", b"term", b"storageVersion"];
        if name != b"meta" || !log_fields.contains(&key) {
            expected = crc32c::crc32c_append(expected, key);
            expected = crc32c::crc32c_append(expected, value);
        }
        ControlFlow::Continue(())
    });
    result.unwrap();
    assert_eq!(snapshot_hash, expected);
}

#[test]
fn file_names_the_requested_storage_version() {
    let (folder, store) = filled_store(1);
    let path = folder.path().join("version.db");
    for version in [None, Some("3.6.0")] {
        let state = store.snapshot().unwrap();
        let export = Export::with_storage_version(state, version, &|| true).unwrap();
        export.write(fs::File::create(&path).unwrap()).unwrap();

        let file = SnapshotFile::open(&path, Integrity::Ignored, &ignore_progress).unwrap();
        assert_eq!(file.storage_version(), version);
    }
}

#[test]
fn cancelled_export_stops_early() {
    let (_folder, store) = filled_store(2_000);
    let calls = Cell::new(0);
    let should_continue = || {
        calls.set(calls.get() + 1);
        calls.get() < 5
    };
    let result = Export::new(store.snapshot().unwrap(), &should_continue);
    assert!(matches!(result, Err(Error::Io(_))));
    assert_eq!(calls.get(), 5, "it checks before every page");
}

#[test]
fn repeated_restore_exceeds_revisions_that_clients_have_seen() {
    let (folder, store) = filled_store(100);
    let source = save_snapshot(&store, &folder.path().join("a.db"));
    let first = restore(&source, engine(&folder, "b"), Some(bump_by(1_000)));
    let seen = first.revision() + 7;
    let bump = RevisionBump { by: 1_000, seen };
    let second = restore(&source, engine(&folder, "c"), Some(bump));
    assert_eq!(second.revision(), seen + 1_000);
    assert_eq!(second.compact_revision(), second.revision());
    // A smaller revision that clients have seen does not lower the new one.
    let bump = RevisionBump { by: 1_000, seen: 1 };
    let third = restore(&source, engine(&folder, "d"), Some(bump));
    assert_eq!(third.revision(), first.revision());
}

#[test]
fn raised_revision_is_part_of_the_state() {
    let (folder, store) = filled_store(100);
    let path = folder.path().join("a.db");
    let source = save_snapshot(&store, &path);
    let raised = restore(&source, engine(&folder, "b"), Some(bump_by(1_000_000)));
    assert_eq!(raised.revision(), store.revision() + 1_000_000);
    assert_eq!(raised.compact_revision(), raised.revision());
    let source = save_snapshot(&raised, &path);
    let status = Status::of(&source, &ignore_progress).unwrap();
    assert_eq!(status.revision, raised.revision());
    let restored_store = restore(&source, engine(&folder, "c"), None);
    assert_eq!(
        restored_store.hash_kv(0).unwrap().hash,
        raised.hash_kv(0).unwrap().hash
    );
}

/// Returns an engine with puts at the revisions 10, 20, 30 and 40.
fn engine_with_records(folder: &TempDir, value_bytes: usize) -> Arc<dyn Engine> {
    let engine = engine(folder, &value_bytes.to_string());
    put_initial_state(&*engine);

    let mut batch = Batch::new();
    for main in [10, 20, 30, 40] {
        let mut record = Vec::new();
        let put = KeyValue {
            key: &[main as u8],
            create_revision: main,
            mod_revision: main,
            version: 1,
            value: &vec![7; value_bytes],
            lease: 0,
        };
        put.encode(&mut record);
        put_record(&mut batch, Revision::start_of(main), &record).unwrap();
    }
    engine.write(&batch).unwrap();
    engine
}

fn state_of(engine: &dyn Engine) -> Snapshot {
    Snapshot::of(engine.snapshot().unwrap()).unwrap()
}

/// Writes a snapshot of `engine`, and returns the main revisions of the records in the file.
fn saved_revisions(engine: &dyn Engine, folder: &TempDir) -> Vec<i64> {
    let file = write_snapshot(state_of(engine), &folder.path().join("a.db"));
    let mut revisions = Vec::new();
    let result = file.for_each(schema::bucket::KEY, &mut |key, _| {
        let (revision, _) = schema::read_record_key(key).unwrap();
        revisions.push(revision.main);
        Ok(())
    });
    result.unwrap();
    revisions
}

/// With some of these sizes, a leaf ends directly before the end of its page.
#[test]
fn empty_record_is_saved_wherever_it_is() {
    let folder = tempfile::tempdir().unwrap();
    for value_bytes in (3_970..4_050).step_by(10) {
        let engine = engine_with_records(&folder, value_bytes);

        for raised in [5, 15, 25, 45] {
            let key = Revision::start_of(raised).to_key();
            let mut batch = Batch::new();
            batch.put(Keyspace::Record, &key, &[]);
            engine.write(&batch).unwrap();

            let mut expected = [10, 20, 30, 40, raised];
            expected.sort_unstable();
            assert_eq!(saved_revisions(&*engine, &folder), expected);

            batch.clear();
            batch.delete(Keyspace::Record, &key);
            engine.write(&batch).unwrap();
        }
    }
}

#[test]
fn damaged_index_row_does_not_prevent_a_snapshot() {
    let folder = tempfile::tempdir().unwrap();
    let engine = engine_with_records(&folder, 4_000);
    let mut batch = Batch::new();
    batch.put(Keyspace::Meta, &Revision::start_of(20).to_key(), b"damage");
    engine.write(&batch).unwrap();

    assert_eq!(saved_revisions(&*engine, &folder), [10, 20, 30, 40]);
}

#[test]
fn file_with_other_pages_than_announced_gets_no_checksum() {
    let folder = tempfile::tempdir().unwrap();
    let engine = engine_with_records(&folder, 4_000);
    let mut batch = Batch::new();
    batch.delete(Keyspace::Record, &Revision::start_of(20).to_key());
    engine.write(&batch).unwrap();

    let export = Export::from_record_sizes(state_of(&*engine), &|| true).unwrap();
    let error = export.write(Vec::new()).expect_err("a record is missing");
    assert!(
        matches!(&error, Error::Store(error) if error.is_corruption()),
        "{error}"
    );
}

#[test]
fn truncation_and_corruption_are_errors() {
    let (folder, store) = filled_store(300);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let original = fs::read(&path).unwrap();
    let open = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        SnapshotFile::open(&path, Integrity::Required, &ignore_progress)
    };
    for length in (0..original.len()).step_by(1021) {
        assert!(open(&original[..length]).is_err(), "cut at {length}");
    }
    for offset in (0..original.len()).step_by(797) {
        let mut corrupted = original.clone();
        corrupted[offset] ^= 0x10;
        assert!(
            matches!(open(&corrupted), Err(Error::Checksum { .. })),
            "damage at {offset}"
        );
    }
    open(&original).unwrap();
}

#[test]
fn corruption_without_a_checksum_causes_no_panic() {
    let (folder, store) = filled_store(300);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let original = fs::read(&path).unwrap();
    for offset in (0..original.len()).step_by(1009) {
        let mut corrupted = original.clone();
        corrupted[offset] ^= 0x41;
        fs::write(&path, corrupted).unwrap();
        let Ok(source) = SnapshotFile::open(&path, Integrity::Ignored, &ignore_progress) else {
            continue;
        };
        let target = engine(&folder, &format!("{offset}"));
        let _ = import(&source, &*target, None, &mut |_| ControlFlow::Continue(()));
        let _ = Status::of(&source, &ignore_progress);
        let _ = hash_kv(&source, 0, &ignore_progress);
    }
}

#[test]
fn bbolt_file_of_another_program_is_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.db");
    let mut writer = metastore_bbolt::Writer::new(Vec::new()).unwrap();
    let result = writer.bucket(b"other", |bucket| bucket.put(b"a", b"b"));
    let _: () = result.unwrap();
    let (pages, head) = writer.finish().unwrap();
    fs::write(&path, [head.encode(), pages].concat()).unwrap();
    let error =
        SnapshotFile::open(&path, Integrity::IfPresent, &ignore_progress).expect_err("foreign");
    assert!(matches!(error, Error::NotASnapshot("key")), "{error}");
}

#[test]
fn record_keys_are_sorted_by_revision() {
    let key = schema::record_key(Revision { main: 3, sub: 1 }, false);
    assert!(schema::record_key(Revision { main: 3, sub: 0 }, true) < key);
}

#[test]
fn opening_a_file_reports_progress_and_can_be_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.db");
    fs::write(&path, vec![0; (3 << 20) + 32]).unwrap();
    let reported = Cell::new(Vec::new());
    let open = |cancel: bool| {
        let progress = |read| {
            reported.set([reported.take(), vec![read >> 20]].concat());
            if cancel {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        SnapshotFile::open(&path, Integrity::Required, &progress).expect_err("zeros")
    };
    assert!(matches!(open(false), Error::Checksum { .. }));
    assert_eq!(reported.take(), [1_u64, 2, 3]);
    assert!(
        matches!(open(true), Error::Io(error) if error.kind() == std::io::ErrorKind::Interrupted)
    );
    assert_eq!(reported.take(), [1_u64]);
}

#[test]
fn raising_the_revision_during_or_after_the_import_gives_the_same_state() {
    let (folder, store) = filled_store(100);
    let path = folder.path().join("a.db");
    let mut source = save_snapshot(&store, &path);
    // The state in the second file was already raised before.
    for name in ["b", "c"] {
        let raised_on_import = restore(&source, engine(&folder, name), Some(bump_by(1_000)));
        let raised_later = engine(&folder, &format!("{name}-later"));
        let progress = &mut |_| ControlFlow::Continue(());
        let imported = import(&source, &*raised_later, None, progress).unwrap();
        let raised =
            bump_revision(&*raised_later, &imported, imported.revision, bump_by(1_000)).unwrap();
        assert_eq!(raised, raised_on_import.revision());
        let raised_later = open_store(raised_later);
        assert_eq!(
            raised_later.hash_kv(0).unwrap(),
            raised_on_import.hash_kv(0).unwrap()
        );
        source = save_snapshot(&raised_on_import, &path);
    }
}

#[test]
fn the_usage_is_the_same_if_the_keys_need_several_passes() {
    let (folder, store) = filled_store(100);
    let file = save_snapshot(&store, &folder.path().join("a.db"));
    let within =
        |bytes| usage::usage_within(bytes, &file, Default::default(), 7, &ignore_progress).unwrap();
    let expected = within(usize::MAX);
    assert_eq!(expected.groups[0].keys, store.key_count() as u64);
    assert_eq!(within(1000), expected);
    assert_eq!(within(0), expected);
}
