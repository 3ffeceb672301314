//! Runs the simulations of many seeds on all cores, until one fails.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use parking_lot::Mutex;

use crate::system_calls::processor_time;
use crate::trial::Trial;

/// The result of each simulation is only printed for so many seeds.
const MAX_PRINTED_SEEDS: u64 = 20;

/// The seeds of the simulations: first a range, then new ones for some time.
pub(crate) struct Seeds {
    fixed: Range<u64>,
    next_new: u64,
    new_for: Duration,
    /// None before the first new seed.
    end: Option<Instant>,
}

impl Seeds {
    /// Creates the seeds. Without `first_new`, the first new seed is random.
    pub(crate) fn new(
        fixed: Range<u64>,
        new_for: Option<Duration>,
        first_new: Option<u64>,
    ) -> Self {
        Self {
            fixed,
            next_new: first_new.unwrap_or_else(|| rand::random::<u32>().into()),
            new_for: new_for.unwrap_or_default(),
            end: None,
        }
    }

    fn are_few(&self) -> bool {
        self.new_for.is_zero() && self.fixed.end - self.fixed.start <= MAX_PRINTED_SEEDS
    }
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        if let Some(seed) = self.fixed.next() {
            return Some(seed);
        }
        let now = Instant::now();
        let end = *self.end.get_or_insert(now + self.new_for);
        if now >= end {
            return None;
        }
        let seed = self.next_new;
        self.next_new = seed.wrapping_add(1);
        Some(seed)
    }
}

/// What all simulations have done.
#[derive(Default)]
struct Totals {
    simulations: u64,
    seconds: f64,
    faults: f64,
    responses: f64,
}

impl Totals {
    fn add(&mut self, summary: &str) {
        self.simulations += 1;
        self.seconds += amount(summary, " s");
        self.faults += amount(summary, " faults");
        self.responses += amount(summary, " responses");
    }
}

/// Returns the number before a unit in the summary of a simulation.
fn amount(summary: &str, unit: &str) -> f64 {
    let mut parts = summary.trim().split(", ");
    let number = parts.find_map(|part| part.strip_suffix(unit)?.parse().ok());
    number.unwrap_or(0.0)
}

/// Runs the simulations. Returns the failed one with the lowest seed, whichever ends first, and its output.
#[expect(clippy::print_stdout, reason = "the result")]
pub(crate) fn run(
    seeds: Seeds,
    new_trial: impl Fn(u64) -> Trial + Sync,
) -> Result<Option<(Trial, String)>> {
    let are_few = seeds.are_few();
    if !seeds.new_for.is_zero() {
        println!("the first new seed is {}", seeds.next_new);
    }
    let seeds = Mutex::new(seeds);
    let totals = Mutex::new(Totals::default());
    let failed = Mutex::new(Vec::new());
    let work = || -> Result<()> {
        while failed.lock().is_empty() {
            let seed = seeds.lock().next();
            let Some(seed) = seed else {
                break;
            };
            let trial = new_trial(seed);
            match trial.run(false)? {
                Ok(summary) => {
                    totals.lock().add(&summary);
                    if are_few {
                        print!("{summary}");
                    }
                }
                Err(output) => failed.lock().push((trial, output)),
            }
        }
        Ok(())
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| -> Result<()> {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        for thread in threads {
            thread.join().map_err(|_| anyhow!("a panic"))??;
        }
        Ok(())
    })?;
    let failed = failed.into_inner().into_iter();
    let failed = failed.min_by_key(|(trial, _)| trial.seed);
    let Totals {
        simulations,
        seconds,
        faults,
        responses,
    } = totals.into_inner();
    let speed = seconds / processor_time().as_secs_f64();
    println!(
        "soak: {simulations} simulations without an error: {:.1} hours of a cluster, {speed:.0} in an hour of a core, {faults} faults, {responses} responses",
        seconds / 3_600.0
    );
    Ok(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_seeds_follow_the_fixed_ones() {
        let none = Seeds::new(1..3, None, Some(7));
        assert!(none.are_few());
        assert_eq!(none.collect::<Vec<_>>(), [1, 2]);
        let hour = Duration::from_secs(3_600);
        let seeds = Seeds::new(1..3, Some(hour), Some(7));
        assert!(!seeds.are_few());
        assert_eq!(seeds.take(4).collect::<Vec<_>>(), [1, 2, 7, 8]);
    }

    #[test]
    fn the_summaries_are_added() {
        let mut totals = Totals::default();
        let summary = "seed 7: 3 members, 120 responses, 5 faults, revision 44, 62.5 s, 300 s per second of a processor, trace 00ff\n";
        totals.add(summary);
        totals.add(summary);
        let Totals {
            simulations,
            seconds,
            faults,
            responses,
        } = totals;
        assert_eq!((simulations, seconds), (2, 125.0));
        assert_eq!((faults, responses), (10.0, 240.0));
    }
}
