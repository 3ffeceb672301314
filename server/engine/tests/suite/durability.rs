//! Tests flushes, reopening and reclaiming disk space.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, Ordering};

use metastore_engine::{Engine, Keyspace, Kind, ReclaimProgress};

use super::support::{all, create_engine, number, open, pseudorandom_bytes, revision, write};

fn append(engine: &dyn Engine, mains: std::ops::RangeInclusive<u64>, size: usize) {
    for main in mains {
        write(engine, |batch| {
            let value = pseudorandom_bytes(main, size);
            batch.put(Keyspace::Record, &revision(main, 0), &value);
            batch.put(Keyspace::Meta, &revision(main, 0), &main.to_le_bytes());
            batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
        });
    }
}

/// Checks that the rows are those of all batches up to the one in `System`, and returns its number.
fn applied(engine: &dyn Engine) -> u64 {
    let applied = number(engine.get(Keyspace::System, b"applied").unwrap());
    for space in [Keyspace::Record, Keyspace::Meta] {
        let keys: Vec<_> = all(engine, space).into_iter().map(|row| row.0).collect();
        let expected: Vec<_> = (1..=applied)
            .map(|main| revision(main, 0).to_vec())
            .collect();
        assert!(
            keys == expected,
            "{space:?} has {} rows, not {applied}",
            keys.len()
        );
    }
    applied
}

pub(crate) fn flushed_data_survives_a_restart(kind: Kind) {
    let (directory, mut engine) = create_engine(kind);
    for round in 1..=5 {
        append(&*engine, (round - 1) * 100 + 1..=round * 100, 3000);
        engine.flush().unwrap();
        drop(engine);
        engine = open(kind, directory.path());
        assert_eq!(applied(&*engine), round * 100);
        let row = engine
            .get(Keyspace::Record, &revision(round * 100 - 7, 0))
            .unwrap();
        assert!(row == Some(pseudorandom_bytes(round * 100 - 7, 3000)));
    }
}

pub(crate) fn drop_without_flush_loses_only_whole_batches(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    append(&*engine, 1..=50, 300);
    engine.flush().unwrap();
    append(&*engine, 51..=90, 300);
    drop(engine);
    let engine = open(kind, directory.path());
    assert!((50..=90).contains(&applied(&*engine)));
}

pub(crate) fn flush_without_writes_writes_nothing(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    engine.flush().unwrap();
    append(&*engine, 1..=10, 300);
    engine.flush().unwrap();
    let bytes = engine.disk_bytes();
    engine.flush().unwrap();
    assert_eq!(engine.disk_bytes(), bytes);
    assert!(bytes > 0);
    assert!(engine.memory_bytes() > 0);
}

pub(crate) fn writes_continue_during_a_flush(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    let written = AtomicU64::new(0);
    let durable = std::thread::scope(|scope| {
        let flushes = scope.spawn(|| {
            let mut durable = 0;
            for _ in 0..20 {
                durable = written.load(Ordering::Acquire);
                engine.flush().unwrap();
            }
            durable
        });
        let mut main = 0;
        while !flushes.is_finished() && main < 20_000 {
            main += 1;
            append(&*engine, main..=main, 300);
            written.store(main, Ordering::Release);
        }
        flushes.join().unwrap()
    });
    drop(engine);
    assert!(applied(&*open(kind, directory.path())) >= durable);
}

pub(crate) fn reclaim_frees_disk_space(kind: Kind) {
    const ROWS: u64 = 20_000;
    let (directory, engine) = create_engine(kind);
    append(&*engine, 1..=ROWS, 1000);
    engine.flush().unwrap();
    let full = engine.disk_bytes();
    assert!(full > ROWS * 1000);
    for chunk in 0..ROWS / 1000 {
        write(&*engine, |batch| {
            for main in chunk * 1000 + 1..=chunk * 1000 + 990 {
                batch.delete(Keyspace::Record, &revision(main, 0));
                batch.delete(Keyspace::Meta, &revision(main, 0));
            }
        });
    }
    let last = Cell::new(None);
    let result = engine.reclaim_space(&|progress| {
        last.set(Some(progress));
        ControlFlow::Continue(())
    });
    result.unwrap();
    let ReclaimProgress { done, total } = last.get().unwrap();
    assert_eq!(done, total);
    assert_eq!(all(&*engine, Keyspace::Record).len() as u64, ROWS / 100);
    drop(engine);
    let engine = open(kind, directory.path());
    let remaining = engine.disk_bytes();
    assert!(
        remaining < full / 20,
        "{remaining} of {full} bytes are left"
    );
    assert_eq!(all(&*engine, Keyspace::Record).len() as u64, ROWS / 100);
    assert_eq!(engine.stalls(), 0);
}

pub(crate) fn reclaim_can_be_cancelled(kind: Kind) {
    let (_directory, engine) = create_engine(kind);
    append(&*engine, 1..=100, 300);
    let calls = Cell::new(0);
    let reclaimed = engine.reclaim_space(&|_| {
        calls.set(calls.get() + 1);
        ControlFlow::Break(())
    });
    reclaimed.unwrap();
    assert_eq!(calls.get(), 1);
}

pub(crate) fn memory_stays_within_its_limits(kind: Kind) {
    const ROW: u64 = 300 + 8 + 2 * 12;
    let (_directory, engine) = create_engine(kind);
    for thousand in 0..60 {
        append(&*engine, thousand * 1000 + 1..=(thousand + 1) * 1000, 300);
        let memory = engine.memory_bytes();
        match kind {
            Kind::Memory => assert!(memory < (thousand + 1) * 1000 * ROW * 12 / 10 + 100_000),
            Kind::RocksDb => assert!(memory <= 8 << 20, "{memory}"),
        }
        assert!(engine.estimated_flush_bytes() > 0);
    }
    engine.flush().unwrap();
    let memory = engine.memory_bytes();
    match kind {
        Kind::Memory => assert!(memory < 60_000 * ROW * 12 / 10),
        Kind::RocksDb => assert!(memory <= 4 << 20, "{memory}"),
    }
}
