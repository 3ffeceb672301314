//! Replays changes after a snapshot that were created by a store.

mod archives;
mod times;

use metastore_engine::{Keyspace, Kind};
use metastore_mvcc::Revision;
use metastore_proto::etcdserverpb::{AlarmMember, HashKvResponse};
use metastore_proto::mvccpb::{Event, KeyValue, event::EventType};
use metastore_state_machine::exported_state::put_alarm;
use tempfile::TempDir;

use super::super::pieces::{PieceReader, encode_legacy_file};
use super::*;

const LEASE: i64 = 7;

fn engine(root: &TempDir, name: &str) -> Arc<dyn Engine> {
    let options = metastore_engine::Options::default();
    metastore_engine::open(Kind::Memory, &root.path().join(name), options).expect("an engine")
}

fn open(engine: &Arc<dyn Engine>) -> (Store, metastore_mvcc::Writer) {
    let options = metastore_mvcc::Options::default();
    Store::open(engine.clone(), options).expect("a store")
}

/// Returns the watch response for the transaction with this revision. Each transaction overwrites a key, and puts one
/// that the next deletes.
fn response(revision: i64) -> WatchResponse {
    let event = |kind: EventType, kv: KeyValue| Event {
        r#type: kind.into(),
        kv: Some(KeyValue {
            mod_revision: revision,
            ..kv
        }),
        ..Event::default()
    };
    let put = |key: String, create_revision, lease| KeyValue {
        key: key.into(),
        create_revision,
        version: revision + 1 - create_revision,
        value: "x".into(),
        lease,
        ..KeyValue::default()
    };
    let deleted = KeyValue {
        key: format!("k{}", revision - 1).into(),
        ..KeyValue::default()
    };
    let mut events = vec![
        event(EventType::Put, put("all".into(), 2, 0)),
        event(EventType::Put, put(format!("k{revision}"), revision, LEASE)),
    ];
    if revision > 2 {
        events.push(event(EventType::Delete, deleted));
    }
    WatchResponse {
        events,
        ..WatchResponse::default()
    }
}

/// Applies the same transactions to a store.
fn write(writer: &mut metastore_mvcc::Writer, last: i64) {
    for revision in writer.store().revision() + 1..=last {
        let mut txn = writer.begin();
        txn.put("all", "x", 0);
        txn.put(format!("k{revision}"), "x", LEASE);
        if revision > 2 {
            let deleted = format!("k{}", revision - 1);
            txn.delete_range(deleted, "", false).expect("deleted");
        }
        txn.commit();
    }
    writer.set_applied(b"");
    writer.store().flush().expect("flushed");
}

/// Returns an engine with the transactions up to a revision.
fn engine_at(root: &TempDir, name: &str, revision: i64) -> Arc<dyn Engine> {
    let engine = engine(root, name);
    let (store, mut writer) = open(&engine);
    write(&mut writer, revision);
    drop((store, writer));
    engine
}

/// Received one second after the previous one.
fn piece(revision: i64) -> Piece {
    Piece {
        heard_ms: revision * 1000,
        changes: Some(response(revision)),
        ..Piece::default()
    }
}

/// Returns the leases of a store with their TTLs.
fn leases(store: &Store) -> Vec<(i64, i64)> {
    let mut leases = Vec::new();
    let state = store.snapshot().expect("a snapshot");
    let visited = for_each_lease(&state, &mut |lease| {
        leases.push((lease.id, lease.ttl));
        ControlFlow::Continue(())
    });
    visited.expect("readable");
    leases
}

fn replayed(
    engine: &Arc<dyn Engine>,
    snapshot: i64,
    pieces: &[Piece],
    target: RecoveryTarget,
) -> anyhow::Result<i64> {
    let files = encode_legacy_file(pieces);
    let never_cancel = &mut |_| ControlFlow::Continue(());
    let read = || PieceReader::new(&*files);
    Ok(replay(engine, snapshot, read, any_history(target), never_cancel)?.revision)
}

fn any_history(point: RecoveryTarget) -> Target {
    Target {
        point,
        history: None,
    }
}

fn replay_error(pieces: &[Piece], target: RecoveryTarget) -> String {
    let root = tempfile::tempdir().expect("a directory");
    let result = replayed(&engine_at(&root, "a", 5), 5, pieces, target);
    result.expect_err("rejected").to_string()
}

#[test]
fn replay_after_a_snapshot_restores_the_state_of_the_cluster() {
    let root = tempfile::tempdir().expect("a directory");
    let cluster = engine(&root, "cluster");
    let (store, mut writer) = open(&cluster);
    write(&mut writer, 20);
    // The store's compaction must be replayed, too.
    writer.compact(15).expect("compacted");
    let hash = store.hash_kv(20).expect("a hash");
    let mut pieces: Vec<_> = (4..=20).map(piece).collect();
    pieces[0].leases = [LEASE, LEASE + 1]
        .map(|id| LeaseGrantRequest { id, ttl: 60 })
        .into();
    pieces.push(Piece {
        heard_ms: 21_000,
        hash: Some(HashKvResponse {
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
            header: None,
        }),
        ..Piece::default()
    });
    let restored = engine_at(&root, "restored", 8);
    let newest = replayed(&restored, 8, &pieces, RecoveryTarget::End).expect("the same hash");
    assert_eq!(newest, 20);
    compact_replayed(&restored, &mut || ControlFlow::Continue(())).expect("compacted");
    let (reopened, _writer) = open(&restored);
    assert!(reopened.compaction_done(15));
    assert_eq!(reopened.hash_kv(20).expect("a hash").hash, hash.hash);
    assert_eq!(leases(&reopened), [(LEASE, 60)], "only those that are used");

    let other = engine_at(&root, "other", 8);
    // A value that is not compacted was changed.
    let response = pieces[13].changes.as_mut().expect("changes");
    response.events[0].kv.as_mut().expect("a key").value = "y".into();
    let error = replayed(&other, 8, &pieces, RecoveryTarget::End).expect_err("rejected");
    assert!(format!("{error:#}").contains("the hash at revision 20"));
}

#[test]
fn replay_stops_at_the_target() {
    let root = tempfile::tempdir().expect("a directory");
    let mut pieces: Vec<_> = (4..=9).map(piece).collect();
    // The next revision arrives together with a part of the following one.
    let mut first_response = response(10);
    first_response.events.extend(response(11).events.drain(..1));
    first_response.fragment = true;
    let mut second_response = response(11);
    second_response.events.remove(0);
    for (at, response) in [first_response, second_response].into_iter().enumerate() {
        pieces.push(Piece {
            heard_ms: 10_000 + at as i64,
            changes: Some(response),
            ..Piece::default()
        });
    }
    // Two archivers ran at the same time.
    pieces.extend((9..=12).map(piece));
    for (name, target, expected) in [
        ("a", RecoveryTarget::Revision(5), 5),
        ("b", RecoveryTarget::Revision(10), 10),
        ("c", RecoveryTarget::Revision(11), 11),
        ("d", RecoveryTarget::Time(7_000), 7),
        ("e", RecoveryTarget::End, 12),
        // The rest of the last transaction was received later.
        ("f", RecoveryTarget::Time(10_000), 11),
    ] {
        let engine = engine_at(&root, name, 5);
        let newest = replayed(&engine, 5, &pieces, target).expect("restored");
        assert_eq!(newest, expected, "{target:?}");
        let (store, _writer) = open(&engine);
        assert_eq!(store.revision(), expected, "{target:?}");
    }
}

/// Returns two transactions in one response, with more to follow.
fn part(first: i64) -> Piece {
    let mut both = piece(first);
    let changes = both.changes.as_mut().expect("changes");
    changes.events.extend(response(first + 1).events);
    changes.fragment = true;
    both
}

#[test]
fn fragment_can_end_at_the_target() {
    let root = tempfile::tempdir().expect("a directory");
    let pieces = [part(6), piece(8)];
    for (name, target) in [
        ("a", RecoveryTarget::Revision(7)),
        ("b", RecoveryTarget::Time(6_000)),
    ] {
        let newest = replayed(&engine(&root, name), 5, &pieces, target);
        assert_eq!(newest.expect("restored"), 7, "{target:?}");
    }
}

#[test]
fn expired_leases_keep_the_last_known_ttl() {
    const MONTH: i64 = 30 * 24 * 3600;
    let root = tempfile::tempdir().expect("a directory");
    let engine = engine(&root, "a");
    let mut snapshot = Batch::new();
    let lease = Lease {
        id: LEASE,
        ttl: MONTH,
        remaining: 0,
    };
    put_lease(&mut snapshot, lease);
    engine.write(&snapshot).expect("written");

    let mut pieces: Vec<_> = (6..=9).map(piece).collect();
    let ttls = [(LEASE, 0), (8, 0), (9, 500), (9, 0)];
    for (leased, (id, ttl)) in pieces.iter_mut().zip(ttls) {
        leased.leases = vec![LeaseGrantRequest { id, ttl }];
        let changes = leased.changes.as_mut().expect("changes");
        changes.events[1].kv.as_mut().expect("a key").lease = id;
    }
    replayed(&engine, 5, &pieces, RecoveryTarget::End).expect("restored");
    let (store, _writer) = open(&engine);
    assert_eq!(
        leases(&store),
        [(LEASE, MONTH), (8, EXPIRED_LEASE_TTL), (9, 500)]
    );
}

#[test]
fn unreadable_record_stops_the_compaction() {
    let root = tempfile::tempdir().expect("a directory");
    let engine = engine_at(&root, "a", 5);
    let mut damage = Batch::new();
    damage.put(Keyspace::Record, &Revision::start_of(3).to_key(), b"x");
    let compactions = CompactionState {
        scheduled: 4,
        finished: -1,
    };
    put_compaction_state(&mut damage, compactions);
    engine.write(&damage).expect("written");
    let error = compact_replayed(&engine, &mut || ControlFlow::Continue(())).expect_err("rejected");
    assert!(format!("{error:#}").contains("a record is unreadable"));
}

#[test]
fn missing_changes_are_errors() {
    use RecoveryTarget::{End, Revision, Time};

    let pieces: Vec<_> = (5..=9).map(piece).collect();
    let gap = [piece(6), piece(8)];
    let fragment = [part(6)];
    let pause = [
        piece(6),
        Piece {
            heard_ms: 600_000,
            ..piece(7)
        },
    ];
    for (pieces, target, message) in [
        (&gap[..], End, "between revisions 6 and 8"),
        (&gap, Time(7_000), "between revisions 6 and 8"),
        (&fragment, End, "not all changes of revision 7"),
        (&pause, Time(300_000), "no archiver has confirmed"),
        (&[], End, "no changes are kept"),
        (&pieces, Revision(4), "has revision 5 already"),
        (&pieces, Revision(10), "up to revision 9 only"),
        (
            &pieces,
            Time(4_000),
            "is 1970-01-01T00:00:05Z, and an earlier",
        ),
        (&pieces[1..], Time(4_000), "is 1970-01-01T00:00:06Z"),
        (&pieces, Time(10_000), "is 1970-01-01T00:00:09Z"),
    ] {
        let error = replay_error(pieces, target);
        assert!(error.contains(message), "{target:?}: {error}");
    }
}

#[test]
fn only_the_alarm_of_a_full_store_is_dropped() {
    let root = tempfile::tempdir().expect("a directory");
    let (engine, mut batch) = (engine_at(&root, "a", 5), Batch::new());
    let alarms = [AlarmType::Nospace, AlarmType::Corrupt].map(|kind| AlarmMember {
        member_id: 1,
        alarm: kind.into(),
    });
    alarms.iter().for_each(|alarm| put_alarm(&mut batch, alarm));
    engine.write(&batch).expect("written");
    replayed(&engine, 5, &[piece(6)], RecoveryTarget::End).expect("replayed");
    let state = ClusterState::read_from(&state_of(&engine).expect("a state"));
    assert_eq!(state.expect("readable").alarms, alarms[1..]);
}
