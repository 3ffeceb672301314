//! Kills a process during its writes and flushes.
//!
//! The child process appends rows by a fixed rule, so that the state after `n` batches is known. A second thread
//! flushes continuously and prints which batches are durable.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metastore_child_process::{child_argument, child_command};
use metastore_engine::{Batch, Engine, Keyspace, Kind};

use super::support::{all, number, open, pseudorandom_bytes, revision};

/// The rows of this number of batches are retained.
const WINDOW: u64 = 200;

fn rows(batch: u64) -> u32 {
    (batch % 13) as u32 + 1
}

fn value(batch: u64, sub: u32) -> Vec<u8> {
    let seed = batch * 100 + u64::from(sub);
    pseudorandom_bytes(seed, (seed % 7 * 150) as usize)
}

fn batch(number: u64) -> Batch {
    let mut batch = Batch::new();
    for space in [Keyspace::Record, Keyspace::Meta] {
        for sub in 0..rows(number) {
            batch.put(space, &revision(number, sub), &value(number, sub));
        }
        let Some(old) = number.checked_sub(WINDOW) else {
            continue;
        };
        if number.is_multiple_of(7) {
            batch.delete_range(space, &revision(old, 0), &revision(old + 1, 0));
        } else {
            for sub in 0..rows(old) {
                batch.delete(space, &revision(old, sub));
            }
        }
    }
    for key in [&b"written"[..], &[(number % 10) as u8]] {
        batch.put(Keyspace::System, key, &number.to_le_bytes());
    }
    batch
}

fn expected(batches: u64) -> Vec<(Vec<u8>, Vec<u8>)> {
    let oldest = batches.saturating_sub(WINDOW - 1).max(1);
    (oldest..=batches)
        .flat_map(|batch| (0..rows(batch)).map(move |sub| (batch, sub)))
        .map(|(batch, sub)| (revision(batch, sub).to_vec(), value(batch, sub)))
        .collect()
}

fn check(engine: &dyn Engine) -> u64 {
    let batches = number(engine.get(Keyspace::System, b"written").unwrap());
    let expected = expected(batches);
    for space in [Keyspace::Record, Keyspace::Meta] {
        assert!(all(engine, space) == expected, "{space:?} after {batches}");
    }
    let mut system = BTreeMap::new();
    for batch in 1..=batches {
        system.insert(vec![(batch % 10) as u8], batch.to_le_bytes().to_vec());
        system.insert(b"written".to_vec(), batch.to_le_bytes().to_vec());
    }
    assert!(all(engine, Keyspace::System) == system.into_iter().collect::<Vec<_>>());
    batches
}

/// The role of the child process.
fn write_until_killed(kind: Kind, directory: &Path) {
    let engine = open(kind, directory);
    let start = number(engine.get(Keyspace::System, b"written").unwrap());
    let written = AtomicU64::new(start);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            loop {
                let last_batch = written.load(Ordering::Acquire);
                engine.flush().unwrap();
                let mut out = std::io::stdout().lock();
                writeln!(out, "durable {last_batch}").unwrap();
                out.flush().unwrap();
            }
        });
        for number in start + 1.. {
            engine.write(&batch(number)).unwrap();
            written.store(number, Ordering::Release);
        }
    });
}

/// Runs a child process until it has flushed `flushes` times and some microseconds have passed, then kills it. Returns
/// the last batch that it reported as durable.
fn run_and_kill(directory: &Path, flushes: usize, micros: u64) -> u64 {
    let mut command = child_command(directory);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut out = BufReader::new(child.stdout.take().unwrap());
    let mut durable = 0;
    // Returns false at the end of the output, and at a truncated line.
    let mut next = |flushes: &mut usize| {
        let mut line = String::new();
        out.read_line(&mut line).unwrap();
        if let Some(batch) = line
            .strip_prefix("durable ")
            .and_then(|rest| rest.strip_suffix('\n'))
        {
            durable = batch.parse().unwrap();
            *flushes += 1;
        }
        line.ends_with('\n')
    };
    let mut count = 0;
    while count < flushes {
        assert!(next(&mut count), "the child exited early");
    }
    std::thread::sleep(Duration::from_micros(micros));
    child.kill().unwrap();
    child.wait().unwrap();
    while next(&mut count) {}
    durable
}

pub(crate) fn killed_process_leaves_a_prefix_of_its_batches(kind: Kind) {
    if let Some(directory) = child_argument() {
        return write_until_killed(kind, Path::new(&directory));
    }

    let directory = tempfile::tempdir().unwrap();
    let mut previous = 0;
    for round in 0..12u64 {
        let random = pseudorandom_bytes(round, 2);
        let flushes = usize::from(random[0] % 8);
        let micros = u64::from(random[1]) * 100;
        let durable = run_and_kill(directory.path(), flushes, micros);
        let engine = open(kind, directory.path());
        let written = check(&*engine);
        assert!(
            written >= durable.max(previous),
            "{written} < {durable} or {previous}"
        );
        previous = written;
    }
    assert!(previous > 0);
}
