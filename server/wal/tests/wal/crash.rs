//! Kills a process that writes a log, and checks that everything it reported durable exists.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;

use metastore_child_process::{child_argument, child_command};
use metastore_wal::Options;

use crate::support::{at, directory, item, open, options, read_all};

const ROUNDS: u64 = 20;

fn child_options(directory: &Path) -> Options {
    let mut options = options(directory);
    options.segment_bytes = 256 << 10;
    options
}

fn term_of(index: u64) -> u64 {
    1 + index / 500
}

fn length_of(index: u64) -> usize {
    (index * 37 % 1500) as usize
}

/// The role of the child process. It prints the durable entries.
fn write_until_killed(directory: &Path) {
    let log = open(&child_options(directory));
    let first = log.log_summary().last.map_or(0, |last| last.index + 1);
    for index in first.. {
        let items = vec![item(term_of(index), index, length_of(index))];
        let done = Box::new(move |result: Result<(), _>| {
            result.unwrap();
            let mut out = std::io::stdout().lock();
            writeln!(out, "durable {index}").unwrap();
            out.flush().unwrap();
        });
        log.append(items, done).unwrap();
        if index % 50 == 49 {
            log.save_committed(at(term_of(index - 20), index - 20))
                .unwrap();
        }
        if index % 400 == 399 {
            log.purge(at(term_of(index - 300), index - 300)).unwrap();
        }
    }
}

#[test]
fn durable_entries_survive_a_kill() {
    if let Some(directory) = child_argument() {
        return write_until_killed(Path::new(&directory));
    }

    let directory = directory();
    let mut durable = None;
    for round in 0..ROUNDS {
        let mut command = child_command(directory.path());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let count = 1 + round * 61 % 997;
        let reported = lines
            .by_ref()
            .filter_map(|line| Some(line.split_once("durable ")?.1.parse::<u64>().unwrap()));
        durable = reported.take(count as usize).last().or(durable);
        child.kill().unwrap();
        child.wait().unwrap();
        // Includes the lines that the process printed before it was killed.
        let parse = |line: String| line.split_once("durable ")?.1.parse().ok();
        durable = lines.filter_map(parse).last().or(durable);

        let log = open(&child_options(directory.path()));
        let log_summary = log.log_summary();
        assert!(log_summary.last.map(|last| last.index) >= durable);
        let first = log_summary.first_index().unwrap();
        let entries = read_all(&log);
        assert_eq!(entries.first().unwrap().at.index, first);
        for (index, entry) in (first..).zip(&entries) {
            assert_eq!(*entry, item(term_of(index), index, length_of(index)));
        }
        assert!(log_summary.committed <= log_summary.last);
        let purged = first.checked_sub(1).map(|index| at(term_of(index), index));
        assert_eq!(log_summary.purged, purged);
    }
    assert!(durable.unwrap() > 1000);
}
