//! Tests that the checks of a simulation find errors.

use std::process::Command;

/// Runs simulations until one fails, and returns its error.
fn find(arguments: &[&str]) -> String {
    for seed in 1..=50 {
        let binary = env!("CARGO_BIN_EXE_metastore-simulation");
        let mut simulation = Command::new(binary);
        let simulation = simulation.args(arguments).arg(format!("--seed={seed}"));
        let ended = simulation.output().expect("started");
        if !ended.status.success() {
            return String::from_utf8_lossy(&ended.stderr).into_owned();
        }
    }
    panic!("no seed has failed with {arguments:?}");
}

#[test]
fn stale_reads_are_found() {
    let error = find(&["--bug=stale-reads", "--members=3", "--seconds=20"]);
    assert!(error.contains("is not linearizable"), "{error}");
}

#[test]
fn a_disk_that_ignores_syncs_is_found() {
    let error = find(&[
        "--bug=ignored-syncs",
        "--members=1",
        "--seconds=60",
        "--faults",
    ]);
    // The member notices lost records itself if later ones are on the disk. Otherwise it lacks acknowledged writes,
    // events that clients have received, or leases.
    let is_found = [
        "is not linearizable",
        "corrupt raft log",
        "event",
        "lease",
        "lock",
    ]
    .iter()
    .any(|text| error.contains(text));
    assert!(is_found, "{error}");
}
