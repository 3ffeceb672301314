//! Reads single rows, many rows, ranges and snapshots.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};

use metastore_engine::{Keyspace, Kind, Locality, ReadRows};

use super::support::{all, create_engine, number, pseudorandom_bytes, revision, scan, write};

pub(crate) fn missing_rows_differ_from_empty_values(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    assert_eq!(engine.get(Keyspace::System, b"a").unwrap(), None);
    write(&*engine, |batch| {
        batch.put(Keyspace::System, b"a", b"");
        batch.put(Keyspace::System, b"", b"the empty key");
    });
    assert_eq!(
        engine.get(Keyspace::System, b"a").unwrap(),
        Some(Vec::new())
    );
    let empty_key = engine.get(Keyspace::System, b"").unwrap();
    assert_eq!(empty_key.as_deref(), Some(&b"the empty key"[..]));
    assert_eq!(engine.get(Keyspace::Meta, b"a").unwrap(), None);
}

pub(crate) fn rows_are_sorted_by_key(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    let mut keys: Vec<Vec<u8>> = (0..3000)
        .map(|seed| pseudorandom_bytes(seed, 1 + seed as usize % 9))
        .collect();
    for chunk in keys.chunks(100) {
        write(&*engine, |batch| {
            for key in chunk {
                batch.put(Keyspace::Record, key, &pseudorandom_bytes(1, 200));
            }
        });
    }
    keys.sort();
    keys.dedup();
    let actual: Vec<Vec<u8>> = all(&*engine, Keyspace::Record)
        .into_iter()
        .map(|row| row.0)
        .collect();
    assert_eq!(actual, keys);
}

pub(crate) fn scans_respect_bounds_and_stop_on_break(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    write(&*engine, |batch| {
        for key in [b"a", b"b", b"c", b"d"] {
            batch.put(Keyspace::Meta, key, b"");
        }
    });
    let keys = |from: &[u8], to: Option<&[u8]>| -> Vec<u8> {
        let rows = scan(&*engine, Keyspace::Meta, from, to);
        rows.into_iter().flat_map(|row| row.0).collect()
    };
    assert_eq!(keys(b"", None), b"abcd");
    assert_eq!(keys(b"b", None), b"bcd");
    assert_eq!(keys(b"b", Some(b"d")), b"bc");
    assert_eq!(keys(b"aa", Some(b"cc")), b"bc");
    assert_eq!(keys(b"c", Some(b"c")), b"");
    assert_eq!(keys(b"d", Some(b"a")), b"");
    assert_eq!(keys(b"e", None), b"");
    let mut visited = Vec::new();
    let result = engine.scan(Keyspace::Meta, b"", None, &mut |key, _| {
        visited.extend_from_slice(key);
        if key == b"b" {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    });
    result.unwrap();
    assert_eq!(visited, b"ab");
}

pub(crate) fn get_many_keeps_the_order_of_the_keys(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    let rows = |from: u64, to: u64| {
        write(&*engine, |batch| {
            for main in (from..to).filter(|main| main % 3 != 0) {
                batch.put(Keyspace::Record, &revision(main, 0), &main.to_le_bytes());
            }
        });
    };
    // Some rows are in files, the others in memory.
    rows(0, 1000);
    engine.flush().unwrap();
    rows(1000, 2000);

    // The keys are adjacent, far apart, and adjacent again. Each batch is read in the way that the
    // earlier ones suggest.
    let snapshot = engine.snapshot().unwrap();
    let readers: [&dyn ReadRows; 2] = [&*engine, &*snapshot];
    for reader in readers {
        let mut locality = Locality::default();
        for distance in [1, 50, 1, 1, 1, 2000] {
            let mains: Vec<u64> = (0..2000).step_by(distance).collect();
            let keys: Vec<[u8; 12]> = mains.iter().map(|main| revision(*main, 0)).collect();
            let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();

            let values = reader.get_many(Keyspace::Record, &keys, &mut locality);

            let value_of =
                |main: &u64| (!main.is_multiple_of(3)).then(|| main.to_le_bytes().to_vec());
            let expected: Vec<_> = mains.iter().map(value_of).collect();
            assert_eq!(values.unwrap(), expected, "at a distance of {distance}");
        }

        let values = reader.get_many(Keyspace::Record, &[], &mut locality);
        assert!(values.unwrap().is_empty());
    }
}

pub(crate) fn snapshots_are_unaffected_by_writes_flushes_and_reclaims(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    for main in 0..500 {
        write(&*engine, |batch| {
            batch.put(
                Keyspace::Record,
                &revision(main, 0),
                &pseudorandom_bytes(main, 300),
            );
            batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
        });
    }
    let snapshot = engine.snapshot().unwrap();
    let before = (
        all(&*snapshot, Keyspace::Record),
        all(&*snapshot, Keyspace::System),
    );
    for main in 500..1000 {
        write(&*engine, |batch| {
            batch.put(
                Keyspace::Record,
                &revision(main, 0),
                &pseudorandom_bytes(main, 300),
            );
            batch.delete(Keyspace::Record, &revision(main - 500, 0));
            batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
        });
    }
    engine.flush().unwrap();
    write(&*engine, |batch| {
        batch.delete_range(Keyspace::Record, &[], &revision(900, 0));
    });
    engine
        .reclaim_space(&|_| ControlFlow::Continue(()))
        .unwrap();
    assert_eq!(all(&*engine, Keyspace::Record).len(), 100);
    let after = (
        all(&*snapshot, Keyspace::Record),
        all(&*snapshot, Keyspace::System),
    );
    assert!(before == after);
    let first = snapshot.get(Keyspace::Record, &revision(0, 0)).unwrap();
    assert_eq!(first, Some(pseudorandom_bytes(0, 300)));
    assert_eq!(
        number(snapshot.get(Keyspace::System, b"applied").unwrap()),
        499
    );
}

pub(crate) fn snapshots_outlive_the_engine(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    write(&*engine, |batch| {
        batch.put(Keyspace::Meta, b"key", b"value")
    });
    let snapshot = engine.snapshot().unwrap();
    drop(engine);
    let value = snapshot.get(Keyspace::Meta, b"key").unwrap();
    assert_eq!(value.as_deref(), Some(&b"value"[..]));
}

pub(crate) fn concurrent_readers_see_whole_batches(kind: Kind) {
    const BATCHES: u64 = 2000;
    let (_directory, engine) = create_engine(kind);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut last = 0;
                while !is_done.load(Ordering::Acquire) {
                    let snapshot = engine.snapshot().unwrap();
                    let applied = number(snapshot.get(Keyspace::System, b"applied").unwrap());
                    assert!(applied >= last, "the state went back");
                    last = applied;
                    // Two rows of each of the last ten batches.
                    let expected = 2 * applied.min(10);
                    let records = all(&*snapshot, Keyspace::Record).len() as u64;
                    let metas = all(&*snapshot, Keyspace::Meta).len() as u64;
                    assert_eq!((records, metas), (expected, expected));
                    // The engine never returns an older state than a previous snapshot.
                    assert!(number(engine.get(Keyspace::System, b"applied").unwrap()) >= applied);
                }
            });
        }
        for main in 1..=BATCHES {
            write(&*engine, |batch| {
                for space in [Keyspace::Record, Keyspace::Meta] {
                    batch.put(space, &revision(main, 0), &pseudorandom_bytes(main, 100));
                    batch.put(space, &revision(main, 1), &pseudorandom_bytes(main, 100));
                    batch.delete(space, &revision(main.saturating_sub(10), 0));
                    batch.delete(space, &revision(main.saturating_sub(10), 1));
                }
                batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
            });
            if main % 500 == 0 {
                engine.flush().unwrap();
            }
        }
        is_done.store(true, Ordering::Release);
    });
}
