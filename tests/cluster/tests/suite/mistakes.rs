//! Generated sequences of administrators' mistakes and disk damage.

use std::env;
use std::num::NonZeroUsize;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::mistakes::{self, CommandMotif, MachineMotif, Motif, Options, Scope};
use metastore_cluster_tests::soak;
use metastore_harness::binary_of_release;

/// Release 0d5b666 fails each of these sequences, in the motif beside it. None of them starts the previous release.
const SEEDS: [(u64, Motif); 6] = [
    // An emptied member elects a lagging one.
    (12, Motif::LossBesideLaggingMember),
    // Revisions are used again.
    (51, Motif::ForcedCluster),
    // etcd serves its outdated files.
    (26, Motif::EtcdAfterSwitch),
    // A flipped bit is restored.
    (69, Motif::BadArchive),
    // A flipped bit in `CURRENT` makes the start delete the state.
    (183, Motif::RandomSteps),
    // A newest segment of zeros is dropped.
    (372, Motif::DamagedFile),
];

/// Release 4545dd4 fails each of these sequences with machines, in the motif beside it.
const MACHINE_SEEDS: [(u64, MachineMotif); 12] = [
    // Members that were restored to different times form a cluster.
    (65, MachineMotif::DifferentFiles),
    // A merged copy offers a time that it cannot restore.
    (31, MachineMotif::ReturnFromImage),
    // The survivor offers times at which it was down.
    (88, MachineMotif::SurvivorWasDown),
    // A restore gives the state of another time.
    (37, MachineMotif::ClockAhead),
    // Small backups are deleted in vain.
    (54, MachineMotif::FullDisk),
    // An emptied founder serves beside its backups.
    (111, MachineMotif::EmptiedBesideBackups),
    // A clone takes the place of a member.
    (365, MachineMotif::ClonedMachine),
    // The founder of another cluster is adopted.
    (79, MachineMotif::ReusedAddress),
    // Two sole members with the same ids serve.
    (32, MachineMotif::SameCommandEverywhere),
    // Two emptied founders of five keep serving.
    (209, MachineMotif::EmptiedMinority),
    // All members wait after their logs were mounted.
    (341, MachineMotif::SeparateLog),
    // The snapshot of a copy has the writes of the live log.
    (76, MachineMotif::SeparateLog),
];

/// Two short sequences that together use each command.
const COMMAND_SEEDS: [(u64, [CommandMotif; 2]); 2] = [
    (
        22,
        [
            CommandMotif::AccidentInEtcd,
            CommandMotif::BackupThroughRestore,
        ],
    ),
    (
        60,
        [
            CommandMotif::UndeleteWithoutQuorum,
            CommandMotif::HurriedUndelete,
        ],
    ),
];

#[test]
fn commands_show_and_undo_only_what_has_happened() -> Result<()> {
    for (seed, motifs) in COMMAND_SEEDS {
        ensure!(
            mistakes::motifs(seed, Scope::Commands) == motifs.map(Motif::Commands),
            "seed {seed} no longer has {motifs:?}: select one that has"
        );
    }
    let options = Options::new(Scope::Commands, COMMAND_SEEDS.len());
    mistakes::run(&COMMAND_SEEDS.map(|(seed, _)| seed), options)
}

#[test]
fn the_fixed_seeds_for_machines_keep_their_motifs() -> Result<()> {
    for (seed, motif) in MACHINE_SEEDS {
        ensure!(
            mistakes::motifs(seed, Scope::Machines).contains(&Motif::Machines(motif)),
            "seed {seed} no longer has {motif:?}: select one that fails with 4545dd4"
        );
    }
    Ok(())
}

#[test]
#[ignore = "takes a minute, and needs root"]
fn soak_machines_pass_the_fixed_seeds() -> Result<()> {
    let options = Options::new(Scope::Machines, MACHINE_SEEDS.len());
    mistakes::run(&MACHINE_SEEDS.map(|(seed, _)| seed), options)
}

#[test]
fn serves_the_right_data_or_none() -> Result<()> {
    for (seed, motif) in SEEDS {
        ensure!(
            mistakes::motifs(seed, Scope::Directories).contains(&motif),
            "seed {seed} no longer has {motif:?}: select one that fails with 0d5b666"
        );
    }
    let options = Options::new(Scope::Directories, SEEDS.len());
    mistakes::run(&SEEDS.map(|(seed, _)| seed), options)
}

/// That release helps a rolled-back member to a second history. After its upgrade, its report has a gap where
/// the histories fork. The outcome depends on timing, so the sequence runs four times.
#[test]
#[ignore = "needs an earlier release"]
fn soak_a_diverged_member_refuses_a_leader_that_ran_0d5b666() -> Result<()> {
    const SEED: u64 = 1_248_836_917;
    ensure!(
        mistakes::motifs(SEED, Scope::Directories) == [Motif::LossBesideLaggingMember; 2],
        "seed {SEED} has other motifs now: select one that fails without `check_entries`"
    );
    let options = Options {
        previous_binary: || binary_of_release("0d5b666"),
        ..Options::new(Scope::Directories, 4)
    };
    mistakes::run(&[SEED; 4], options)
}

#[test]
#[ignore = "takes minutes, and needs the previous release"]
fn soak_serves_the_right_data_or_none() -> Result<()> {
    run_selected(Scope::Directories)
}

#[test]
#[ignore = "takes minutes, and needs the previous release"]
fn soak_members_repair_themselves_and_keep_backups() -> Result<()> {
    run_selected(Scope::Automation)
}

#[test]
#[ignore = "takes minutes, and needs root"]
fn soak_machines_claim_only_what_they_have_seen() -> Result<()> {
    run_selected(Scope::Machines)
}

#[test]
#[ignore = "takes minutes"]
fn soak_commands_show_and_undo_only_what_has_happened() -> Result<()> {
    run_selected(Scope::Commands)
}

/// `METASTORE_MISTAKES` selects seeds, such as `1..1001` or `7,12`, and `METASTORE_MISTAKES_PARALLEL` how many run at a time.
fn run_selected(scope: Scope) -> Result<()> {
    let seeds = match env::var("METASTORE_MISTAKES") {
        Ok(text) => {
            parse_seeds(&text).context("METASTORE_MISTAKES must be like 1..1001 or 7,12")?
        }
        Err(_) => {
            let (first, count) = (
                metastore_harness::seed(),
                soak::duration().as_secs().div_ceil(2),
            );
            (0..count)
                .map(|offset| first.wrapping_add(offset))
                .collect()
        }
    };
    ensure!(!seeds.is_empty(), "no seed is selected");
    let parallel = match env::var("METASTORE_MISTAKES_PARALLEL") {
        Ok(text) => text
            .parse::<NonZeroUsize>()
            .context("METASTORE_MISTAKES_PARALLEL")?
            .get(),
        Err(_) => 24,
    };
    mistakes::run(&seeds, Options::new(scope, parallel))
}

fn parse_seeds(text: &str) -> Result<Vec<u64>> {
    let mut seeds = Vec::new();
    for part in text.split(',').map(str::trim) {
        match part.split_once("..") {
            Some((first, end)) => seeds.extend(first.parse::<u64>()?..end.parse()?),
            None => seeds.push(part.parse()?),
        }
    }
    Ok(seeds)
}
