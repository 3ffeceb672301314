//! Tests with simulations that have failed before a fault was fixed.

use std::process::Command;

/// Runs a simulation, which must not fail. Returns its output.
fn simulate(arguments: &[&str]) -> String {
    let binary = env!("CARGO_BIN_EXE_metastore-simulation");
    let ended = Command::new(binary).args(arguments).output();
    let ended = ended.expect("started");
    let error = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{arguments:?}: {error}");
    String::from_utf8_lossy(&ended.stdout).into_owned()
}

#[test]
fn a_member_that_is_killed_at_any_moment_of_its_start_can_start_again() {
    const STOPPED_MILLIS: u64 = 50;
    let mut faults = Vec::new();
    let mut begin = 1_000;
    for running_millis in (4..200).step_by(4) {
        faults.push(format!("kill:1:0@{begin}..{}", begin + STOPPED_MILLIS));
        begin += STOPPED_MILLIS + running_millis;
    }
    let faults = format!("--fault-list={}", faults.join(","));
    simulate(&["--seed=3268426581", "--members=1", "--seconds=10", &faults]);
}

#[test]
fn clients_repeat_the_requests_that_a_learner_rejects() {
    let is_rejection = |line: &str| line.contains("KV/Range") && line.ends_with("for learner");

    // The voter must be killed while the new member serves, but is not promoted yet. About one seed
    // in eight does that, and any change of the members' random draws changes which.
    for seed in 1..=64 {
        for millis in [1_500, 1_600] {
            let seed = format!("--seed={seed}");
            let faults = format!("--fault-list=join:0:0@1000..3000,kill:1:0@{millis}..2500");
            let cluster = [&seed, "--members=1", "--seconds=3"];
            let options = ["--clients=kubernetes", "--transcript", &faults];
            let transcript = simulate(&[cluster, options].concat());
            if transcript.lines().any(is_rejection) {
                return;
            }
        }
    }
    panic!("no list has reached a learner");
}

#[test]
fn a_member_that_is_killed_at_any_step_of_its_first_start_survives_a_later_power_failure() {
    for steps in 1..=40 {
        let first_start = format!("kill:2:{steps}@0..500");
        let faults =
            format!("--fault-list=join:0:0@0..5000,{first_start},power-failure:2:0@3000..3100");
        simulate(&["--seed=1", "--members=1", "--seconds=5", &faults]);
    }
}

#[test]
fn a_disk_can_fail_at_any_step_of_a_purge() {
    for steps in 1..=10 {
        let faults = format!("--fault-list=lag:3:0@0..4000,kill:1:{steps}@0..4000");
        simulate(&["--seed=1", "--members=3", "--seconds=4", &faults]);
    }
}

#[test]
fn a_leader_that_regains_its_quorum_does_not_renew_a_lease_that_it_is_revoking() {
    for seed in 1..=40 {
        simulate(&[
            &format!("--seed={seed}"),
            "--members=3",
            "--seconds=7",
            "--clients=leases",
            "--fault-list=transfer:1:0@0..200,slow-disk:2:2000@500..7000,suspend:3:0@500..7000,cut:2:1@3000..4200",
        ]);
    }
}

#[test]
fn a_leader_that_resumes_out_of_reach_of_its_successor_returns_no_old_values() {
    for seed in 1..=10 {
        simulate(&[
            &format!("--seed={seed}"),
            "--members=3",
            "--seconds=6",
            "--clients=registers,readers",
            "--fault-list=transfer:1:0@0..500,suspend:1:0@1000..4000,cut:2:1@1000..5500",
        ]);
    }
}

/// Such an attempt ends at once, so the follower would repeat it in a busy loop, and the simulation would never end.
#[test]
fn a_follower_with_a_slow_disk_proposes_nothing_in_a_term_that_has_ended() {
    for seed in 1..=10 {
        simulate(&[
            &format!("--seed={seed}"),
            "--members=3",
            "--seconds=6",
            "--clients=registers",
            "--fault-list=transfer:2:0@0..500,slow-disk:1:2000@1000..6000,transfer:3:0@1100..1100,transfer:2:0@3300..3300",
        ]);
    }
}
