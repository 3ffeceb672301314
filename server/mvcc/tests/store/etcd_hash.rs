//! Compares the hash with that of etcd 3.7.3 (`etcdctl endpoint hashkv --rev`) for the same history.

use metastore_mvcc::{Error, Options, Store, Writer};

use crate::support::{create_store, open_store, wait_for_compaction};

/// Writes the history: one transaction for each revision from 2 on.
fn write(writer: &mut Writer, revision: i64) {
    let long = "x".repeat(300);
    let mut txn = writer.begin();
    match revision {
        2 => drop(txn.put("a", "1", 0)),
        3 => drop(txn.put("b", "2", 77)),
        4 => drop(txn.put("a", "3", 0)),
        5 => drop(txn.delete_range("b", "", false)),
        6 => drop(txn.put("b", "", 0)),
        7 => {
            txn.put("c", "4", 0);
            txn.put("d", "5", 0);
            txn.delete_range("a", "", false).unwrap();
        }
        8 => drop(txn.put("e", long, 0)),
        9 => drop(txn.delete_range("c", "e", false)),
        10 => drop(txn.put("c", "again", 0)),
        11 => drop(txn.put("a", "back", 0)),
        12 => drop(txn.delete_range("a", "", false)),
        13 => drop(txn.put("f", "f", 0)),
        14 => {
            txn.delete_range("e", "g", false).unwrap();
            txn.put("g", "g", 0);
        }
        15 => drop(txn.delete_range("\0", "\0", false)),
        16 => drop(txn.put("z", "z", 0)),
        _ => unreachable!("no such revision"),
    }
    assert_eq!(txn.commit(), revision);
    writer.set_applied(b"");
}

fn check(store: &Store, expected: &[(i64, u32, i64)]) {
    for (revision, hash, compact_revision) in expected {
        let actual = store.hash_kv(*revision).unwrap();
        assert_eq!(
            (actual.hash_revision, actual.hash, actual.compact_revision),
            (*revision, *hash, *compact_revision)
        );
    }
}

fn compact(store: &Store, writer: &mut Writer, revision: i64) {
    writer.compact(revision).unwrap();
    writer.set_applied(b"");
    wait_for_compaction(store, revision);
    let previous = revision - 1;
    let has_hash = store.compactions_with_hash().contains(&previous);
    let result = store.hash_kv(previous);
    assert!(has_hash || matches!(result, Err(Error::Compacted { .. })));
}

#[test]
fn hashes_match_etcd_across_compactions_and_restarts() {
    let (directory, store, mut writer) = create_store();
    check(&store, &[(1, 1084519789, -1)]);
    for revision in 2..=14 {
        write(&mut writer, revision);
    }
    let before = [
        (1, 1084519789, -1),
        (2, 2587454935, -1),
        (3, 1151892986, -1),
        (4, 1479781970, -1),
        (5, 1054477687, -1),
        (6, 4228671339, -1),
        (7, 114785300, -1),
        (8, 4248236266, -1),
        (9, 1570150678, -1),
        (10, 4178469848, -1),
        (11, 2888341019, -1),
        (12, 926917290, -1),
        (13, 703711327, -1),
        (14, 869184234, -1),
    ];
    check(&store, &before);
    compact(&store, &mut writer, 9);
    // At the compaction revision, etcd returns the hash that it computed during the compaction.
    let compacted_9 = [
        (9, 1570150678, -1),
        (10, 1756656746, 9),
        (11, 2642008657, 9),
        (12, 1549167891, 9),
        (13, 3603558388, 9),
        (14, 316004937, 9),
    ];
    check(&store, &compacted_9);
    compact(&store, &mut writer, 12);
    let compacted_12 = [
        (12, 1549167891, 9),
        (13, 270349537, 12),
        (14, 1978761029, 12),
    ];
    check(&store, &compacted_12);
    write(&mut writer, 15);
    check(&store, &[(14, 1978761029, 12), (15, 3374795242, 12)]);
    write(&mut writer, 16);
    check(&store, &[(13, 270349537, 12), (15, 3374795242, 12)]);
    check(&store, &[(16, 2634751856, 12)]);
    compact(&store, &mut writer, 15);
    check(&store, &[(15, 1101876996, 12), (16, 3071599686, 15)]);
    compact(&store, &mut writer, 16);
    // The same applies to the previous compactions.
    let stored_hashes = [
        (9, 1570150678, -1),
        (12, 1549167891, 9),
        (15, 1101876996, 12),
        (16, 3071599686, 15),
    ];
    check(&store, &stored_hashes);
    assert_eq!(store.compactions_with_hash(), [16, 15, 12, 9]);
    store.flush().unwrap();
    drop((store, writer));
    let (store, _writer) = open_store(&directory, Options::default());
    check(&store, &[(16, 3071599686, 16)]);
}

/// etcd treats keys that one transaction deletes and puts again as deleted. If no other keys exist, its hash includes
/// everything that the compaction kept.
#[test]
fn key_recreated_in_the_transaction_that_deletes_it_is_hashed_as_deleted() {
    let (_directory, store, mut writer) = create_store();
    for (key, value) in [("a", "1"), ("b", "2"), ("a", "3")] {
        writer.begin().put(key, value, 0);
        writer.set_applied(b"");
    }
    compact(&store, &mut writer, 4);
    let mut txn = writer.begin();
    txn.delete_range("a", "\0", false).unwrap();
    txn.put("a", "4", 0);
    txn.commit();
    writer.set_applied(b"");
    let expected = (5, 2066050142, 4);
    check(&store, &[(4, 2069675932, -1), expected]);
    // The result is the same when the engine has the data.
    store.flush().unwrap();
    check(&store, &[expected]);
    writer.begin().put("c", "5", 0);
    writer.set_applied(b"");
    check(&store, &[expected, (6, 3793862210, 4)]);
}
