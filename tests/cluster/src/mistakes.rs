//! A generator of administrators' mistakes and of disk damage, against real processes.
//!
//! A seed gives a `plan`, which a `sequence` performs and the `checker` judges. The seed decides the steps, but not the
//! timing of the processes.

mod checker;
mod files;
mod motif;
mod plan;
mod sequence;
mod statistics;
mod step;
mod verdict;
mod writes;

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
pub use motif::Motif;
use plan::Plan;
use sequence::Sequence;
use statistics::Statistics;

use crate::soak;

/// Returns the situations that the sequence of a seed aims at.
pub fn motifs(seed: u64) -> Vec<Motif> {
    Plan::generate(seed).motifs
}

/// Runs the sequences of all seeds, at most `parallel` at a time. Prints each failure, and then the statistics.
/// With `has_automation`, the members repair themselves and keep backups.
pub fn run(seeds: &[u64], parallel: usize, has_automation: bool) -> Result<()> {
    let (mut total, mut failed) = (Statistics::default(), Vec::new());
    let mut waiting = seeds.iter().copied();
    let mut running: Vec<(u64, JoinHandle<_>)> = Vec::new();
    while waiting.len() + running.len() > 0 {
        let has_room = has_spare_cpu() && running.len() < parallel || running.is_empty();
        if has_room && let Some(seed) = waiting.next() {
            running.push((
                seed,
                thread::spawn(move || {
                    let mut statistics = Statistics::default();
                    (
                        run_sequence(seed, has_automation, &mut statistics),
                        statistics,
                    )
                }),
            ));
        }
        for (seed, thread) in running.extract_if(.., |(_, thread)| thread.is_finished()) {
            let panicked = |_| (Err(anyhow!("the test has panicked")), Statistics::default());
            let (result, statistics) = thread.join().unwrap_or_else(panicked);
            total.merge(statistics);
            if let Err(error) = result {
                eprintln!("seed {seed} failed: {error:#}\n");
                failed.push(seed);
            }
        }
    }
    total.lines().for_each(|line| eprintln!("{line}"));
    soak::report(&format!("{} sequences", seeds.len()));
    failed.sort_unstable();
    ensure!(
        failed.is_empty(),
        "{} of {} sequences failed: {failed:?}",
        failed.len(),
        seeds.len()
    );
    Ok(())
}

/// Sleeps for a moment, and returns whether the thread woke up in time. Starved members elect no leader, so a busy
/// machine runs fewer sequences at a time.
fn has_spare_cpu() -> bool {
    const NAP: Duration = Duration::from_millis(10);
    const NAPS: u32 = 30;
    let began = Instant::now();
    (0..NAPS).for_each(|_| thread::sleep(NAP));
    began.elapsed() < NAP * NAPS * 3 / 2
}

/// Each sequence has its own thread and runtime, because it blocks while it copies and searches files.
fn run_sequence(seed: u64, has_automation: bool, statistics: &mut Statistics) -> Result<()> {
    let Plan {
        setup,
        motifs,
        steps,
    } = Plan::generate(seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut sequence = Sequence::prepare(setup)?;
    if has_automation {
        sequence.enable_automation();
    }
    let result = runtime.block_on(sequence.run(&steps));
    *statistics = std::mem::take(&mut sequence.statistics);
    result.or_else(|error| {
        Err(anyhow!(
            "{error:#}\n{motifs:?} {setup:?}\n{}",
            sequence.preserve(seed)?
        ))
    })
}
