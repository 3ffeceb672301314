//! Tests that a seed determines a simulation.

use std::process::Command;

/// Returns the hash of the trace of a simulation that has no errors.
fn trace(arguments: &[&str]) -> String {
    let binary = env!("CARGO_BIN_EXE_metastore-simulation");
    let ended = Command::new(binary).args(arguments).output();
    let ended = ended.expect("started");
    let (result, error) = (ended.stdout, ended.stderr);
    let error = String::from_utf8_lossy(&error);
    assert!(ended.status.success(), "{arguments:?}: {error}");
    let result = String::from_utf8(result).expect("text");
    let (_, trace) = result.trim().rsplit_once(' ').expect("several words");
    trace.to_owned()
}

#[test]
fn the_same_seed_does_the_same() {
    for members in ["1", "3", "5"] {
        let arguments = [
            "--members",
            members,
            "--seconds",
            "20",
            "--faults",
            "--seed",
        ];
        let [first, again, other] =
            ["7", "7", "8"].map(|seed| trace(&[&arguments[..], &[seed]].concat()));
        assert_eq!(first, again, "{members} members");
        // This seed has faults during the first start.
        let other_again = trace(&[&arguments[..], &["8"]].concat());
        assert_eq!(other, other_again, "{members} members");
        assert_ne!(first, other, "{members} members");
        let with_trace = trace(&[&arguments[..], &["7", "--transcript"]].concat());
        assert_eq!(first, with_trace, "{members} members");
    }
}
