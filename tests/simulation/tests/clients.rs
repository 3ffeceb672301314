//! Tests that clients of each kind record something, so that the checks are not empty.

use std::process::Command;

/// Returns the log of a simulation, which must not fail.
fn log(arguments: &[&str]) -> String {
    let mut simulation = Command::new(env!("CARGO_BIN_EXE_metastore-simulation"));
    let ended = simulation.args(arguments).arg("--log=info").output();
    let ended = ended.expect("started");
    let log = String::from_utf8_lossy(&ended.stderr).into_owned();
    let last = log.lines().next_back();
    assert!(ended.status.success(), "{arguments:?}: {last:?}");
    log
}

/// Returns the line of the log with the numbers of records.
fn records(seed: u32) -> String {
    let log = log(&["--members=3", "--seconds=20", &format!("--seed={seed}")]);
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
        "rejections",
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

#[test]
fn the_flood_reaches_each_limit() {
    let log = log(&["--seed=1", "--members=1", "--clients=flood"]);
    for text in [
        "quota of prefix \"flood1/\" exceeded",
        "quota of prefix \"flood2/\" exceeded",
        "database space exceeded",
        "compacted the oldest history",
    ] {
        assert!(log.contains(text), "no {text:?}");
    }
    let line = log.lines().find(|line| line.contains("has released"));
    assert!(!line.expect("logged").contains("waits=0"), "{line:?}");
}
