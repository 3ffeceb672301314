//! Tests what the story of a simulation says.

use std::process::Command;

/// Returns the story of three members whose clients let leases expire.
fn story(option: &str) -> String {
    let ended = Command::new(env!("CARGO_BIN_EXE_metastore-simulation"))
        .args(["--seed=1", "--members=3", "--seconds=3", "--clients=leases"])
        .args(["--fault-list=kill:1:0@1000..2000", option])
        .output()
        .expect("started");
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{error}");
    String::from_utf8(ended.stdout).expect("text")
}

fn assert_line(story: &str, parts: &[&str]) {
    let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
    assert!(story.lines().any(has_parts), "no {parts:?} in {story}");
}

#[test]
fn a_story_has_the_faults_the_leaders_and_the_numbers_of_messages() {
    let story = story("--story");
    assert_line(&story, &["member1 is killed"]);
    assert_line(&story, &["is the leader in term"]);
    assert_line(&story, &["to member", "× Heartbeat"]);
}

#[test]
fn a_transcript_shows_requests_votes_and_the_commands_of_the_log() {
    let story = story("--transcript");
    assert_line(&story, &["member1 is killed"]);
    assert_line(&story, &["clients to member", "KV/Put", "{key:\"leased/"]);
    assert_line(&story, &["to clients", "KV/Put", "returns", "revision:"]);
    assert_line(&story, &["Peer/Vote", "returns", "granted:true"]);
    assert_line(&story, &["Propose", "lease_grant:{"]);
    assert_line(&story, &["Append", "lease_revoke:{"]);
    assert_line(&story, &["Append", "data:blank"]);
    assert!(!story.contains("(malformed"), "{story}");
}
