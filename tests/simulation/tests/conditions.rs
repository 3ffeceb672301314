//! Clusters elect a leader, keep it and serve under conditions that etcd survives with its default flags.

use std::process::Command;

/// Simulates three and five members. The leader of the first is killed, and that of the second loses its power.
fn endures(conditions: &str) {
    for (seed, members) in [(1, 3), (2, 5)] {
        simulate(seed, members, 30, conditions);
    }
}

fn simulate(seed: u64, members: usize, seconds: u32, conditions: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_metastore-simulation"));
    command.args([format!("--seed={seed}"), format!("--members={members}")]);
    command.args([&format!("--seconds={seconds}"), "--conditions", conditions]);
    let ended = command.output().expect("started");
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{conditions}: {error}");
}

#[test]
fn distance() {
    endures("round-trip:120");
    endures("round-trip:700");
}

#[test]
fn slow_disks() {
    endures("sync:600");
    endures("sync:1300");
}

#[test]
fn little_bandwidth() {
    endures("bandwidth:100");
}

/// The entries would be sent twice over a link that is already full.
#[test]
fn a_lost_packet_does_not_end_a_slow_append_session() {
    simulate(2, 5, 41, "bandwidth:100");
}

#[test]
fn few_processor_cycles() {
    endures("throttle:300");
}

/// The next leader also has to send a snapshot.
#[test]
fn no_new_connections() {
    endures("no-new-connections:2000");
}

/// Two disks leave a quorum of five members, but not of three.
#[test]
fn hanging_syncs() {
    endures("hanging-sync:2");
    endures("hanging-sync:5");
}

/// The first append of the new leader hangs, and openraft has the second one ready.
#[test]
fn a_hanging_follower_postpones_a_purge_only_once() {
    simulate(23, 5, 1, "hanging-sync:1");
}

/// A wrong MTU, each half of it, and lost acknowledgements. `make soak` has all blockages.
#[test]
fn half_broken_networks() {
    simulate(1, 3, 1, "half-broken:1");
    simulate(2, 5, 1, "half-broken:2");
    simulate(3, 3, 1, "half-broken:3");
    simulate(4, 3, 1, "half-broken:12");
}

#[test]
fn a_proposal_that_arrives_after_its_connection_was_given_up_ends_the_report() {
    simulate(7, 3, 2, "half-broken:14");
}

#[test]
fn a_leader_that_cannot_be_replaced_stays() {
    simulate(1, 3, 1, "needed-leader:15");
}

#[test]
fn the_bytes_of_a_slow_entry_are_progress() {
    simulate(1, 3, 1, "slow-entry:12");
}

#[test]
fn lost_data() {
    for kind in [
        "emptied",
        "emptied-founder",
        "flipped-bit",
        "rolled-back",
        "two-histories",
    ] {
        simulate(1, 3, 2, &format!("{kind}:2000"));
    }
}

#[test]
fn repairs() {
    simulate(1, 3, 2, "repair:25");
    simulate(2, 5, 2, "repair:10");
    // The leader has a connection to a member that then finds its files rolled back.
    simulate(21, 3, 2, "repair:2");
}

#[test]
fn all_together() {
    endures("round-trip:200,sync:400,bandwidth:200,throttle:100");
}
