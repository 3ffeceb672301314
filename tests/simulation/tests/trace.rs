//! Tests what the trace of a simulation says.

use std::process::Command;

/// Returns the trace of three members whose clients let leases expire.
fn trace(option: &str) -> String {
    let ended = Command::new(env!("CARGO_BIN_EXE_metastore-simulation"))
        .args(["--seed=1", "--members=3", "--seconds=3", "--clients=leases"])
        .args(["--fault-list=kill:1:0@1000..2000", option])
        .output()
        .expect("started");
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{error}");
    String::from_utf8(ended.stdout).expect("text")
}

fn assert_line(trace: &str, parts: &[&str]) {
    let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(trace.lines().any(has_parts), "no {parts:?} in {trace}");
}

#[test]
fn a_trace_has_the_faults_the_leaders_and_the_numbers_of_messages() {
    let trace = trace("--trace");
    assert_line(&trace, &["member1 is killed"]);
    assert_line(&trace, &["is the leader in term"]);
    assert_line(&trace, &["to member", "× Heartbeat"]);
}

#[test]
fn a_transcript_shows_requests_votes_and_the_commands_of_the_log() {
    let trace = trace("--transcript");
    assert_line(&trace, &["member1 is killed"]);
    assert_line(&trace, &["clients to member", "KV/Put", "{key:\"leased/"]);
    assert_line(&trace, &["to clients", "KV/Put", "returns", "revision:"]);
    assert_line(&trace, &["Peer/Vote", "returns", "granted:true"]);
    assert_line(&trace, &["Propose", "lease_grant:{"]);
    assert_line(&trace, &["Append", "lease_revoke:{"]);
    assert_line(&trace, &["Append", "data:blank"]);
    assert!(!trace.contains("(malformed"), "{trace}");
}
