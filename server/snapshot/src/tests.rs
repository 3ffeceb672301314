//! Writes a state to a file and reads it back, and reads invalid files.

use std::cell::Cell;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use metastore_engine::{Batch, Engine, Kind};
use metastore_mvcc::{Revision, Snapshot, Store};
use metastore_proto::etcdserverpb::{AlarmMember, Member};
use metastore_state_machine::exported_state::{self, ClusterState, InitialCluster};
use metastore_state_machine::{Lease, LogPosition};
use tempfile::TempDir;

use super::*;

fn engine(folder: &TempDir, name: &str) -> Arc<dyn Engine> {
    metastore_engine::open(
        Kind::Memory,
        &folder.path().join(name),
        metastore_engine::Options::default(),
    )
    .expect("an engine")
}

fn ignore_progress(_: u64) -> ControlFlow<()> {
    ControlFlow::Continue(())
}

/// Adds the state of a new cluster.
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
    exported_state::put_initial_cluster(
        &mut batch,
        &initial_cluster,
        LogPosition { term: 3, index: 9 },
    );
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
    engine.write(&batch).expect("written");
}

/// Creates a store with overwritten, deleted and leased keys, of which some are compacted.
fn filled_store(engine: Arc<dyn Engine>, keys: u32) -> Store {
    put_initial_state(&*engine);
    let (store, mut writer) =
        Store::open(engine, metastore_mvcc::Options::default()).expect("open");
    for number in 0..keys {
        let mut txn = writer.begin();
        let key = format!("key{}", number % (keys / 2 + 1));
        txn.put(
            key.as_bytes(),
            [number as u8; 100],
            5 * i64::from(number % 2),
        );
        txn.put(b"twice", b"in one transaction", 0);
        txn.commit();
    }
    let mut txn = writer.begin();
    txn.delete_range(b"key1", b"key2", false).expect("deleted");
    txn.commit();
    writer.compact(i64::from(keys / 2)).expect("compacted");
    writer.set_applied(&store.applied().expect("applied"));
    store.flush().expect("flushed");
    // Dropping the writer would stop the store's threads.
    std::mem::forget(writer);
    store
}

fn save_snapshot(store: &Store, path: &Path) -> Export {
    write_snapshot(store.snapshot().expect("a snapshot"), path)
}

fn write_snapshot(snapshot: Snapshot, path: &Path) -> Export {
    let export = Export::new(snapshot, &|| true).expect("counted");
    let mut file = Vec::new();
    let sum = export.write(&mut file).expect("written");
    assert_eq!(file.len() as u64, export.bytes());
    file.extend_from_slice(&sum);
    fs::write(path, file).expect("saved");
    export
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
    let proceed = &mut |_| ControlFlow::Continue(());
    let imported = import(source, &*engine, revision_bump, proceed).expect("imported");
    let (store, writer) = Store::open(engine, metastore_mvcc::Options::default()).expect("open");
    std::mem::forget(writer);
    assert_eq!(store.revision(), imported.revision);
    store
}

#[test]
fn snapshot_restores_the_state() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 2_000);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let source = SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
    let restored_store = restore(&source, engine(&folder, "b"), None);
    let hash = store.hash_kv(0).expect("a hash");
    assert_eq!(restored_store.hash_kv(0).expect("a hash"), hash);
    let offline = hash_kv(&source, 0, &ignore_progress).expect("a hash");
    assert_eq!(
        (offline.hash, offline.compact_revision),
        (hash.hash, hash.compact_revision)
    );
    let (before, after) = (
        store.snapshot().expect("one"),
        restored_store.snapshot().expect("another"),
    );
    let leases = |snapshot| {
        let mut leases = Vec::new();
        let result = exported_state::for_each_lease(snapshot, &mut |lease| {
            leases.push(lease);
            ControlFlow::Continue(())
        });
        result.expect("readable");
        leases
    };
    assert_eq!(leases(&after), leases(&before));
    let cluster = ClusterState::read_from(&after).expect("readable");
    assert_eq!(
        cluster.alarms,
        ClusterState::read_from(&before).expect("readable").alarms
    );
    assert!(
        cluster.members.is_empty(),
        "who the members are is said anew"
    );
    let status = Status::of(&source, &ignore_progress).expect("readable");
    assert_eq!(
        (status.revision, status.total_key as i64),
        (store.revision(), store.key_count())
    );
}

/// Also if the file has more rows than the members, because their compaction was not finished when it was written.
#[test]
fn key_recreated_in_the_transaction_that_deletes_it_has_the_hash_of_members() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = engine(&folder, "a");
    put_initial_state(&*engine);
    let (store, mut writer) =
        Store::open(engine, metastore_mvcc::Options::default()).expect("open");
    for value in ["1", "2", "3"] {
        let mut txn = writer.begin();
        txn.put(b"a", value, 0);
        txn.commit();
    }
    let pin = store.pin_events(2);
    writer.compact(4).expect("compacted");
    let mut txn = writer.begin();
    txn.delete_range(b"a", b"\0", false).expect("deleted");
    txn.put(b"a", "4", 0);
    txn.commit();
    writer.set_applied(&store.applied().expect("applied"));
    store.flush().expect("flushed");
    let offline_hash = |name: &str| {
        let path = folder.path().join(name);
        save_snapshot(&store, &path);
        let source =
            SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
        hash_kv(&source, 5, &ignore_progress).expect("a hash").hash
    };
    let before_compaction = offline_hash("before.db");
    drop(pin);
    let (sender, receiver) = std::sync::mpsc::channel();
    store.on_compacted(4, Box::new(move || sender.send(()).expect("waiting")));
    receiver
        .recv_timeout(Duration::from_secs(60))
        .expect("compacted");
    let expected = store.hash_kv(5).expect("a hash").hash;
    assert_eq!(
        (before_compaction, offline_hash("after.db")),
        (expected, expected)
    );
}

/// Computes the hash from the file, as `Hash` in etcd's `server/storage/backend/backend.go` does.
#[test]
fn hash_matches_the_written_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 300);
    // The compaction continues in the background.
    let snapshot = store.snapshot().expect("a snapshot");
    let snapshot_hash = hash(&snapshot).expect("a hash");
    let path = folder.path().join("a.db");
    write_snapshot(snapshot, &path);
    let source = SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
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
    result.expect("readable");
    assert_eq!(snapshot_hash, expected);
}

#[test]
fn cancelled_export_stops_early() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 2_000);
    let calls = Cell::new(0);
    let should_continue = || {
        calls.set(calls.get() + 1);
        calls.get() < 5
    };
    let result = Export::new(store.snapshot().expect("a snapshot"), &should_continue);
    assert!(matches!(result, Err(Error::Io(_))));
    assert_eq!(calls.get(), 5, "asked before every page");
}

#[test]
fn repeated_restore_exceeds_revisions_that_clients_have_seen() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 100);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let source = SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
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
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 100);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let source = SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
    let raised = restore(&source, engine(&folder, "b"), Some(bump_by(1_000_000)));
    assert_eq!(raised.revision(), store.revision() + 1_000_000);
    assert_eq!(raised.compact_revision(), raised.revision());
    save_snapshot(&raised, &path);
    let source = SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
    assert_eq!(
        Status::of(&source, &ignore_progress)
            .expect("readable")
            .revision,
        raised.revision()
    );
    let restored_store = restore(&source, engine(&folder, "c"), None);
    assert_eq!(
        restored_store.hash_kv(0).expect("a hash").hash,
        raised.hash_kv(0).expect("a hash").hash
    );
}

#[test]
fn truncation_and_corruption_are_errors() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 300);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let original = fs::read(&path).expect("read");
    let open = |bytes: &[u8]| {
        fs::write(&path, bytes).expect("written");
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
    open(&original).expect("whole again");
}

#[test]
fn corruption_without_a_checksum_causes_no_panic() {
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 300);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    let original = fs::read(&path).expect("read");
    for offset in (0..original.len()).step_by(1009) {
        let mut corrupted = original.clone();
        corrupted[offset] ^= 0x41;
        fs::write(&path, corrupted).expect("written");
        let Ok(source) = SnapshotFile::open(&path, Integrity::Ignored, &ignore_progress) else {
            continue;
        };
        let target = engine(&folder, &format!("{offset}"));
        let _ = import(&source, &*target, None, &mut |_| ControlFlow::Continue(()));
        let _ = (
            Status::of(&source, &ignore_progress),
            hash_kv(&source, 0, &ignore_progress),
        );
    }
}

#[test]
fn bbolt_file_of_another_program_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("a.db");
    let mut writer = metastore_bbolt::Writer::new(Vec::new()).expect("written");
    let result = writer.bucket(b"other", |bucket| bucket.put(b"a", b"b"));
    let _: () = result.expect("written");
    let (pages, head) = writer.finish().expect("written");
    fs::write(&path, [head.encode(), pages].concat()).expect("saved");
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
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("a.db");
    fs::write(&path, vec![0; (3 << 20) + 32]).expect("saved");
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
    let folder = tempfile::tempdir().expect("a folder");
    let store = filled_store(engine(&folder, "a"), 100);
    let path = folder.path().join("a.db");
    save_snapshot(&store, &path);
    // The state in the second file was already raised before.
    for name in ["b", "c"] {
        let source =
            SnapshotFile::open(&path, Integrity::Required, &ignore_progress).expect("whole");
        let raised_on_import = restore(&source, engine(&folder, name), Some(bump_by(1_000)));
        let raised_later = engine(&folder, &format!("{name}-later"));
        let proceed = &mut |_| ControlFlow::Continue(());
        let imported = import(&source, &*raised_later, None, proceed).expect("imported");
        let raised = bump_revision(&*raised_later, &imported, imported.revision, bump_by(1_000))
            .expect("raised");
        assert_eq!(raised, raised_on_import.revision());
        let (raised_later, writer) =
            Store::open(raised_later, metastore_mvcc::Options::default()).expect("open");
        std::mem::forget(writer);
        assert_eq!(
            raised_later.hash_kv(0).expect("a hash"),
            raised_on_import.hash_kv(0).expect("a hash")
        );
        save_snapshot(&raised_on_import, &path);
    }
}
