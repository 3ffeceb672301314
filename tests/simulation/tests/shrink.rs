//! Tests that a failure is reduced to a smaller simulation, which can be repeated.

use std::process::{Command, Output};

fn run<'a>(arguments: impl IntoIterator<Item = &'a str>) -> (Output, String) {
    let binary = env!("CARGO_BIN_EXE_metastore-simulation");
    let ended = Command::new(binary).args(arguments).output();
    let ended = ended.expect("started");
    let errors = String::from_utf8_lossy(&ended.stderr).into_owned();
    (ended, errors)
}

#[test]
fn the_smallest_failure_can_be_repeated() {
    let (ended, report) = run([
        "--bug=stale-reads",
        "--members=3",
        "--seconds=10",
        "--faults",
        // The stale read of this seed needs no other clients. Any change of the member's use of
        // random numbers, even a new `HashMap`, can require another seed.
        "--seeds=13..200",
    ]);
    assert!(!ended.status.success(), "no seed has failed");
    assert!(report.contains("is the leader in term"), "{report}");
    assert!(report.lines().count() <= 100, "{report}");
    let commands: Vec<&str> = report
        .lines()
        .filter_map(|line| line.strip_prefix("to repeat it: "))
        .collect();
    let [first, smallest] = commands.as_slice() else {
        panic!("two commands are expected: {report}");
    };
    assert!(smallest.len() <= first.len(), "{report}");
    assert!(smallest.contains("--clients=registers "), "{report}");
    let (ended, error) = run(smallest.split(' ').skip(1));
    assert!(!ended.status.success(), "{smallest}");
    assert!(error.contains("is not linearizable"), "{error}");
}

#[test]
fn impossible_faults_are_rejected() {
    for (faults, message) in [
        (
            "kill:5:0@1..2",
            "a cluster of 3 members cannot have the fault kill:5:0@1..2",
        ),
        ("kill", "kind:member:value@begin..end"),
    ] {
        let faults = format!("--fault-list={faults}");
        let (ended, error) = run(["--seed=1", "--members=3", &faults]);
        assert!(
            !ended.status.success() && error.contains(message),
            "{error}"
        );
    }
}
