//! The plan controls a simulated cluster on a simulated Kubernetes. Pods fail and restart, volumes are lost, users
//! change their requests or request what cannot run, and the operator's observations are incomplete or outdated. In all
//! cases the quorum survives the operator's steps, no acknowledged write is lost, and no identity is used twice. After
//! the last fault the cluster reaches the requested state.
//!
//! Every rule of `plan::rules::safety` is needed for that: if any of them is removed, the same simulation fails.

// A panic is how a test fails.
#![allow(clippy::unwrap_used)]

#[path = "../common/mod.rs"]
mod common;
mod episode;
mod maintenance;
mod reapplied;
mod template;
mod world;

use std::collections::BTreeSet;

use common::seeds;
use episode::mistakes::{self, MISTAKES};
use episode::{Conditions, CrashPoint, Interruptions, rescues, run};
use metastore_plan::Step;
use metastore_plan::rules::Rule;
use metastore_plan::rules::safety::SAFETY_RULES;

/// Number of passes in one episode.
const ROUNDS: u64 = 1_000;

/// Returns where the operator was interrupted.
fn episodes(
    ignored: &[Rule],
    conditions: Conditions,
    seeds: impl Iterator<Item = u64>,
) -> Result<Interruptions, String> {
    let mut interruptions = Interruptions::new();
    for seed in seeds {
        let points = run(ignored, conditions, seed, ROUNDS)
            .map_err(|violation| format!("seed {seed}, {conditions:?}: {violation}"))?;
        interruptions.extend(points);
    }
    Ok(interruptions)
}

fn assert_safety(seed_count: u64) {
    for conditions in [Conditions::Exact, Conditions::Stale] {
        episodes(&[], conditions, seeds(seed_count))
            .unwrap_or_else(|violation| panic!("{violation}"));
    }
}

#[test]
fn random_steps_lose_no_quorum_no_write_and_no_identity() {
    assert_safety(100);
}

#[test]
#[ignore = "part of `make soak`"]
fn soak_a_million_random_steps_lose_no_quorum_no_write_and_no_identity() {
    assert_safety(500);
}

#[test]
fn the_operator_can_crash_at_any_point_of_a_step() {
    let interruptions = episodes(&[], Conditions::Interrupted, seeds(400))
        .unwrap_or_else(|violation| panic!("{violation}"));
    let steps_at = |point: CrashPoint| -> BTreeSet<&str> {
        let matching = interruptions
            .iter()
            .filter(|interruption| interruption.1 == point);
        matching.map(|(step, _)| *step).collect()
    };
    let mut steps: BTreeSet<&str> = Step::NAMES.iter().copied().collect();
    steps.remove(Step::NoOp.name());
    for point in [CrashPoint::Before, CrashPoint::After, CrashPoint::Again] {
        assert_eq!(steps_at(point), steps, "interrupted: {point:?}");
    }
    let steps_with_several_changes = BTreeSet::from([
        "Compact",
        "Defragment",
        "DetachVolumes",
        "Discard",
        "Remember",
        "Restore",
        "Revert",
    ]);
    assert_eq!(steps_at(CrashPoint::Within), steps_with_several_changes);
}

#[test]
fn members_on_local_volumes_outlast_their_nodes() {
    assert_episodes(episode::nodes::run, 48);
}

#[test]
#[ignore = "part of `make soak`"]
fn soak_members_outlast_their_nodes_with_many_seeds() {
    assert_episodes(episode::nodes::run, 500);
}

#[test]
fn tolerations_that_admission_adds_or_that_are_not_understood_cost_no_volume() {
    assert_episodes(episode::volumes::roll_out_on_tainted_nodes, 8);
}

#[test]
fn only_time_with_a_quorum_and_an_api_server_counts_before_a_volume_is_given_up() {
    for seed in seeds(40) {
        episode::volumes::outlast_outages(seed)
            .unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn a_condition_warns_exactly_if_an_autoscaler_could_take_the_quorum() {
    assert_episodes(episode::volumes::warn_of_autoscalers, 20);
}

#[test]
fn no_drain_takes_a_needed_copy_and_passing_faults_pass() {
    assert_episodes(episode::drains::run, 48);
}

#[test]
#[ignore = "part of `make soak`"]
fn soak_no_drain_takes_a_needed_copy_with_many_seeds() {
    assert_episodes(episode::drains::run, 500);
}

#[test]
fn a_restore_stops_members_only_if_it_can_finish_without_the_failed_nodes() {
    assert_episodes(rescues::restore_after_node_failures, 40);
}

#[test]
fn a_cluster_is_recovered_in_the_remaining_one_of_two_zones() {
    assert_episodes(rescues::recover_without_a_zone, 40);
}

fn assert_episodes(run: fn(Conditions, u64) -> Result<(), String>, seed_count: u64) {
    for conditions in [
        Conditions::Exact,
        Conditions::Stale,
        Conditions::Interrupted,
    ] {
        for seed in seeds(seed_count) {
            run(conditions, seed)
                .unwrap_or_else(|violation| panic!("seed {seed}, {conditions:?}: {violation}"));
        }
    }
}

#[test]
fn a_mistake_is_undone_within_30_seconds_by_correcting_the_spec() {
    for mistake in MISTAKES {
        for seed in seeds(300) {
            mistakes::run(mistake, seed)
                .unwrap_or_else(|violation| panic!("seed {seed}, {mistake:?}: {violation}"));
        }
    }
}

#[test]
fn the_simulation_fails_without_any_one_of_the_rules() {
    for missing in SAFETY_RULES {
        let result = episodes(&[*missing], Conditions::Exact, 0..300);
        assert!(result.is_err(), "nothing needs the rule: {}", missing.name);
    }
}
