//! Tests that clients of each kind record something, so that the checks are not empty.

use std::process::Command;

/// Returns the line of the log with the numbers of records.
fn records(seed: u32) -> String {
    let binary = env!("CARGO_BIN_EXE_metastore-simulation");
    let arguments = ["--members=3", "--seconds=20", "--log=info"];
    let mut simulation = Command::new(binary);
    let simulation = simulation.args(arguments).arg(format!("--seed={seed}"));
    let ended = simulation.output().expect("started");
    let log = String::from_utf8_lossy(&ended.stderr);
    let last = log.lines().next_back();
    assert!(ended.status.success(), "seed {seed}: {last:?}");
    let mut lines = log.lines();
    let line = lines.find(|line| line.contains("checking what the clients have seen"));
    line.expect("the checks are logged").to_owned()
}

fn has_records(line: &str, name: &str) -> bool {
    let mut words = line.split(' ');
    let number = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    number.expect("a number") != "0"
}

#[test]
fn each_kind_of_clients_records_what_it_sees() {
    let mut missing = vec![
        "leases",
        "lists",
        "locks",
        "leaders",
        "observed",
        "responses",
        "watches",
        "writes",
    ];
    for seed in 1..=40 {
        let line = records(seed);
        missing.retain(|name| !has_records(&line, name));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed has {missing:?}");
}
