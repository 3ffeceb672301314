//! Generated sequences of administrators' mistakes and disk damage.

use std::env;
use std::num::NonZeroUsize;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::mistakes::{self, Motif};
use metastore_cluster_tests::soak;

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

#[test]
fn serves_the_right_data_or_none() -> Result<()> {
    for (seed, motif) in SEEDS {
        ensure!(
            mistakes::motifs(seed).contains(&motif),
            "seed {seed} no longer has {motif:?}: select one that fails with 0d5b666"
        );
    }
    mistakes::run(&SEEDS.map(|(seed, _)| seed), SEEDS.len(), false)
}

/// The previous release helps a rolled-back member to a second history. After its upgrade, its report has a gap where
/// the histories fork. The outcome depends on timing, so the sequence runs four times.
#[test]
#[ignore = "needs the previous release"]
fn soak_a_diverged_member_refuses_an_upgraded_leader() -> Result<()> {
    const SEED: u64 = 1_248_836_917;
    ensure!(
        mistakes::motifs(SEED) == [Motif::LossBesideLaggingMember; 2],
        "seed {SEED} has other motifs now: select one that fails without `check_entries`"
    );
    mistakes::run(&[SEED; 4], 4, false)
}

#[test]
#[ignore = "takes minutes, and needs the previous release"]
fn soak_serves_the_right_data_or_none() -> Result<()> {
    run_selected(false)
}

#[test]
#[ignore = "takes minutes, and needs the previous release"]
fn soak_members_repair_themselves_and_keep_backups() -> Result<()> {
    run_selected(true)
}

/// `METASTORE_MISTAKES` selects seeds, such as `1..1001` or `7,12`, and `METASTORE_MISTAKES_PARALLEL` how many run at a time.
fn run_selected(has_automation: bool) -> Result<()> {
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
    mistakes::run(&seeds, parallel, has_automation)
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
