//! Transactions that are written in several parts are atomic, also after a crash.

use std::fs;

use metastore_engine::{Batch, Engine, Keyspace, Kind};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::support::{Rows, all, create_engine, open, pseudorandom_bytes, revision, write};

#[derive(Clone, Copy, Debug)]
enum Step {
    Batch,
    /// The next part of the open transaction, or of a new one.
    Part,
    /// The last part, if a transaction is open.
    LastPart,
    Flush,
    /// Closes the engine at any point and opens it again.
    Reopen,
}

fn state(engine: &dyn Engine) -> [Rows; 3] {
    Keyspace::ALL.map(|space| all(engine, space))
}

fn committed_state(engine: &dyn Engine) -> [Rows; 3] {
    let view = engine.committed_snapshot().unwrap();
    Keyspace::ALL.map(|space| all(&*view, space))
}

fn rows(main: u64, subs: std::ops::Range<u32>) -> Batch {
    let mut batch = Batch::new();
    for sub in subs {
        let value = pseudorandom_bytes(main * 100 + u64::from(sub), 40);
        batch.put(Keyspace::Record, &revision(main, sub), &value);
        batch.put(Keyspace::Meta, &revision(main, sub), &value[..9]);
    }
    batch
}

fn run(kind: Kind, steps: &[Step]) {
    let (directory, mut engine) = create_engine(kind);
    // The state after each commit, and the index of the last one that is certainly durable.
    let mut committed = vec![state(&*engine)];
    let mut durable = 0;
    let mut parts = 0;
    for step in steps {
        let main = committed.len() as u64;
        match step {
            Step::Batch | Step::LastPart if parts == 0 => {
                let mut batch = rows(main, 0..3);
                batch.put(Keyspace::System, b"applied", &main.to_le_bytes());
                engine.write(&batch).unwrap();
                committed.push(state(&*engine));
            }
            // Only batches that do not depend on the open transaction are allowed meanwhile.
            Step::Batch => {}
            Step::Part => {
                let part = rows(main, parts * 5..parts * 5 + 5);
                engine.write_part(&part, false).unwrap();
                parts += 1;
            }
            Step::LastPart => {
                let mut part = rows(main, parts * 5..parts * 5 + 2);
                part.put(Keyspace::System, b"applied", &main.to_le_bytes());
                engine.write_part(&part, true).unwrap();
                parts = 0;
                committed.push(state(&*engine));
            }
            Step::Flush => {
                engine.flush().unwrap();
                durable = committed.len() - 1;
            }
            // RocksDB writes everything to its files when it is closed, including parts.
            Step::Reopen => {
                drop(engine);
                engine = open(kind, directory.path());
                let actual = state(&*engine);
                let number = committed.iter().rposition(|state| *state == actual);
                let number = number.expect("whole transactions");
                assert!(number >= durable, "{number} is left, {durable} was durable");
                committed.truncate(number + 1);
                parts = 0;
            }
        }
        assert!(committed_state(&*engine) == *committed.last().unwrap());
    }
}

pub(crate) fn crash_keeps_or_removes_whole_transactions(kind: Kind) {
    let step = prop_oneof![
        1 => Just(Step::Batch),
        4 => Just(Step::Part),
        2 => Just(Step::LastPart),
        2 => Just(Step::Flush),
        2 => Just(Step::Reopen),
    ];
    let mut runner = TestRunner::new(ProptestConfig {
        cases: 12,
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let steps = proptest::collection::vec(step, 5..25);
    let result = runner.run(&steps, |steps| {
        run(kind, &steps);
        Ok(())
    });
    result.unwrap();
}

pub(crate) fn rolled_back_transactions_can_be_written_again(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    write(&*engine, |batch| *batch = rows(1, 0..10));
    let expected = {
        let (_directory, engine) = create_engine(kind);
        write(&*engine, |batch| *batch = rows(1, 0..10));
        write(&*engine, |batch| *batch = rows(2, 0..20));
        state(&*engine)
    };
    engine.write_part(&rows(2, 0..15), false).unwrap();
    engine.flush().unwrap();
    // Closing the engine writes everything to its files.
    drop(engine);
    let engine = open(kind, directory.path());
    assert_eq!(all(&*engine, Keyspace::Record).len(), 10);
    engine.write_part(&rows(2, 0..10), false).unwrap();
    engine.write_part(&rows(2, 10..20), true).unwrap();
    engine.flush().unwrap();
    drop(engine);
    assert!(state(&*open(kind, directory.path())) == expected);
}

/// A part without rows has no first key, which a rollback would need.
pub(crate) fn empty_parts_are_rolled_back(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    write(&*engine, |batch| *batch = rows(1, 0..10));
    let expected = state(&*engine);
    for part in [Batch::new(), rows(2, 0..10)] {
        engine.write_part(&part, false).unwrap();
        engine.flush().unwrap();
    }
    drop(engine);
    assert!(state(&*open(kind, directory.path())) == expected);
}

/// A binary that supports only format 1 would treat a part as a complete transaction.
pub(crate) fn partial_transactions_require_a_newer_format(kind: Kind) {
    let (directory, engine) = create_engine(kind);
    let format = || fs::read_to_string(directory.path().join("FORMAT")).unwrap();
    let [complete, newer_format] =
        [1, 2].map(|number| format!("metastore-engine {} {number}\n", kind.name()));
    write(&*engine, |batch| *batch = rows(1, 0..10));
    assert_eq!(format(), complete);
    engine.write_part(&rows(2, 0..10), false).unwrap();
    engine.flush().unwrap();
    let partial = match kind {
        // The file of the memory engine never contains a part.
        Kind::Memory => &complete,
        Kind::RocksDb => &newer_format,
    };
    assert_eq!(format(), *partial);
    engine.write_part(&rows(2, 10..20), true).unwrap();
    assert_eq!(format(), complete, "the last part is flushed at once");

    engine.write_part(&rows(3, 0..10), false).unwrap();
    drop(engine);
    assert_eq!(format(), *partial);
    drop(open(kind, directory.path()));
    assert_eq!(format(), complete);
}
