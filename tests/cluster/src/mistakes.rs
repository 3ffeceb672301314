//! A generator of administrators' mistakes and of disk damage, against real processes.
//!
//! A seed gives a `plan`, which a `sequence` performs and the `checker` judges. The seed decides the steps, but not the
//! timing of the processes.

#[cfg(test)]
mod assumptions;
mod checker;
mod files;
mod motif;
mod past;
mod plan;
mod sequence;
mod statistics;
mod step;
mod timeline;
mod verdict;
mod writes;

use std::fs;
use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use metastore_harness::released_binary;
pub use motif::{CommandMotif, MachineMotif, Motif};
use plan::Plan;
pub use plan::Scope;
use sequence::Sequence;
use statistics::Statistics;

use crate::soak;

/// How sequences are run.
#[derive(Clone, Copy)]
pub struct Options {
    pub scope: Scope,
    /// The maximum number of sequences at a time.
    pub parallel: usize,
    /// Returns the binary that the sequences start as the previous release.
    pub previous_binary: fn() -> Result<PathBuf>,
}

impl Options {
    pub fn new(scope: Scope, parallel: usize) -> Self {
        Self {
            scope,
            parallel,
            previous_binary: released_binary,
        }
    }
}

/// Returns the situations that the sequence of a seed aims at.
pub fn motifs(seed: u64, scope: Scope) -> Vec<Motif> {
    Plan::generate(seed, scope).motifs
}

/// Runs the sequences of all seeds. Prints each failure, and then the statistics.
pub fn run(seeds: &[u64], options: Options) -> Result<()> {
    let (mut total, mut failed) = (Statistics::default(), Vec::new());
    let mut waiting = seeds.iter().copied();
    let mut running: Vec<(u64, JoinHandle<_>)> = Vec::new();
    while waiting.len() + running.len() > 0 {
        let has_room = has_spare_cpu()? && running.len() < options.parallel || running.is_empty();
        if has_room && let Some(seed) = waiting.next() {
            running.push((
                seed,
                thread::spawn(move || {
                    let mut statistics = Statistics::default();
                    (run_sequence(seed, options, &mut statistics), statistics)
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

/// Watches the machine for a moment, and returns whether few threads wait for a core. Starved
/// members elect no leader and leave gaps in their backups, so a busy machine runs fewer sequences
/// at a time. A sleep that ends in time proves nothing, because Linux prefers threads that wake.
fn has_spare_cpu() -> Result<bool> {
    const MAX_RUNNABLE_THREADS_PER_CORE: usize = 8;
    const SAMPLES: usize = 30;
    const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

    let mut sum = 0;
    for _ in 0..SAMPLES {
        thread::sleep(SAMPLE_INTERVAL);
        sum += count_runnable_threads()?;
    }

    let cores = thread::available_parallelism()?.get();
    Ok(sum / SAMPLES < cores * MAX_RUNNABLE_THREADS_PER_CORE)
}

/// The fourth field of `/proc/loadavg` has the runnable threads and all threads, such as `3/412`.
fn count_runnable_threads() -> Result<usize> {
    let text = fs::read_to_string("/proc/loadavg")?;
    let count = text
        .split([' ', '/'])
        .nth(3)
        .and_then(|field| field.parse().ok());
    count.with_context(|| format!("/proc/loadavg has no number of runnable threads: {text}"))
}

/// Each sequence has its own thread and runtime, because it blocks while it copies and searches files.
fn run_sequence(seed: u64, options: Options, statistics: &mut Statistics) -> Result<()> {
    let plan = Plan::generate(seed, options.scope);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut sequence = Sequence::prepare(&plan, options.previous_binary)?;

    let result = runtime.block_on(sequence.run(&plan.steps));
    *statistics = std::mem::take(&mut sequence.statistics);
    result.or_else(|error| {
        Err(anyhow!(
            "{error:#}\n{:?} {:?}\n{}",
            plan.motifs,
            plan.setup,
            sequence.preserve(seed)?
        ))
    })
}
