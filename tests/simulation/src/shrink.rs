//! Searches for the smallest simulation that fails with the same error.

use std::io;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::trial::{Trial, error_kind};

/// The search ends after this time, with the smallest simulation so far.
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// The number of lines that are printed of an error and of its trace.
const ERROR_LINES: usize = 15;
const TRACE_LINES: usize = 60;

/// Reports a failed simulation: its error, the smallest one that fails alike, the command that repeats it, and its trace.
/// Always returns an error.
pub(crate) fn report(trial: &Trial, output: &str) -> Result<()> {
    eprintln!("{}", first_lines(output, ERROR_LINES));
    eprintln!("to repeat it: {}", trial.command()?);
    let kind = error_kind(output);
    let Some(smallest) = shrink(trial, &kind)? else {
        bail!(
            "seed {} has failed, but not again with the same error",
            trial.seed
        );
    };
    let trace = match smallest.run(true)? {
        Ok(output) | Err(output) => output,
    };
    eprintln!("the smallest simulation with this error:");
    eprintln!("{}", first_lines(&trace, TRACE_LINES));
    eprintln!("to repeat it: {}", smallest.command()?);
    eprintln!("with --transcript, this command prints all messages");
    bail!("seed {} has failed: {kind}", trial.seed)
}

fn first_lines(text: &str, count: usize) -> String {
    let mut lines: Vec<&str> = text.lines().take(count).collect();
    if text.lines().nth(count).is_some() {
        lines.push("…");
    }
    lines.join("\n")
}

/// Returns the smallest simulation that fails with this kind of error; none if `trial` does not.
fn shrink(trial: &Trial, kind: &str) -> io::Result<Option<Trial>> {
    let mut search = Search {
        smallest: trial.clone(),
        kind,
        end: Instant::now() + TIME_LIMIT,
    };
    if !search.accept(trial.clone())? {
        return Ok(None);
    }
    loop {
        let before = search.smallest.clone();
        // Other clients change the timing, which the errors of short simulations depend on most.
        search.remove_clients()?;
        search.remove_faults()?;
        search.reduce_time()?;
        search.remove_members()?;
        if search.smallest == before {
            return Ok(Some(before));
        }
    }
}

struct Search<'a> {
    smallest: Trial,
    kind: &'a str,
    end: Instant,
}

impl Search<'_> {
    /// Replaces the smallest simulation if this one fails with the same kind of error.
    fn accept(&mut self, trial: Trial) -> io::Result<bool> {
        if Instant::now() >= self.end {
            return Ok(false);
        }
        let is_same = match trial.run(false)? {
            Ok(_) => false,
            Err(output) => error_kind(&output) == self.kind,
        };
        if is_same {
            self.smallest = trial;
        }
        Ok(is_same)
    }

    /// Removes all faults, then each half, each quarter and so on.
    fn remove_faults(&mut self) -> io::Result<()> {
        let mut count = self.smallest.faults.len();
        while count > 0 {
            let mut at = 0;
            while at < self.smallest.faults.len() {
                let mut smaller = self.smallest.clone();
                let end = (at + count).min(smaller.faults.len());
                smaller.faults.drain(at..end);
                if !self.accept(smaller)? {
                    at += count;
                }
            }
            count /= 2;
        }
        Ok(())
    }

    fn reduce_time(&mut self) -> io::Result<()> {
        let mut step = self.smallest.seconds / 2;
        while step > 0 {
            let is_accepted = self.smallest.seconds > step && {
                let seconds = self.smallest.seconds - step;
                self.accept(with_seconds(&self.smallest, seconds))?
            };
            if !is_accepted {
                step /= 2;
            }
        }
        Ok(())
    }

    fn remove_members(&mut self) -> io::Result<()> {
        for members in 1..self.smallest.members {
            let mut smaller = self.smallest.clone();
            smaller.members = members;
            smaller.faults.retain(|fault| fault.fits(members));
            if self.accept(smaller)? {
                break;
            }
        }
        Ok(())
    }

    fn remove_clients(&mut self) -> io::Result<()> {
        for kind in self.smallest.clients.clone() {
            let mut smaller = self.smallest.clone();
            smaller.clients.retain(|other| *other != kind);
            if !smaller.clients.is_empty() {
                self.accept(smaller)?;
            }
        }
        Ok(())
    }
}

/// Returns the simulation with less time. Its faults end earlier, too.
fn with_seconds(trial: &Trial, seconds: u64) -> Trial {
    let limit = seconds * 1_000;
    let mut shorter = trial.clone();
    shorter.seconds = seconds;
    shorter.faults.retain(|fault| fault.begin < limit);
    for fault in &mut shorter.faults {
        fault.end = fault.end.min(limit);
    }
    shorter
}
