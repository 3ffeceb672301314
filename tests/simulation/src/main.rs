//! Runs clusters in one thread, with virtual time, under a seed.
//!
//! A simulation consists of complete members, from the client API to the files of the log, and of clients. Its seed
//! determines everything that happens, so a failure can be repeated. Guarantees: no sockets are opened. The result does not
//! depend on the real time that the simulation takes.

mod address;
mod checks;
mod clients;
mod clock;
mod cluster;
mod disk;
mod faults;
mod member;
mod network;
mod panics;
mod seeds;
mod shrink;
mod simulation;
mod small_limits;
mod system_calls;
mod trace;
mod trace_writer;
mod trial;
mod virtual_time;
mod world;

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Parser;
use tracing::Level;

use clients::ClientKind;
use faults::Fault;
use seeds::Seeds;
use simulation::conditions::Condition;
use simulation::{Bug, Plan, Summary, simulate};
use trace::Log;
use trace_writer::Detail;
use trial::Trial;

/// The allocator of members, which is also faster than glibc's.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A simulation that takes longer in real time has an endless loop in which no simulated time passes.
const REAL_TIME_LIMIT: Duration = Duration::from_secs(600);

/// Simulates clusters of MetaStore.
#[derive(Parser, Debug)]
struct Arguments {
    /// Runs the simulation of one seed
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Runs the simulations of a range of seeds, on all cores: 1..100
    #[arg(long, value_parser = parse_range, default_value = "1..11")]
    seeds: Range<u64>,
    /// Then runs simulations of new seeds for this time: 90s, 2m
    #[arg(long = "for", value_name = "TIME", value_parser = parse_time, conflicts_with = "seed")]
    new_seeds_for: Option<Duration>,
    /// The first new seed; by default, it is random
    #[arg(long, value_name = "SEED", requires = "new_seeds_for")]
    first_new: Option<u64>,
    /// Number of members; by default, the seed selects one, three or five
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=9))]
    members: Option<u8>,
    /// Kinds of clients, separated by commas; by default, the seed selects them
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    clients: Option<Vec<ClientKind>>,
    /// Adds faults that follow from the seed: members are killed, messages do not arrive, disks are full, ...
    #[arg(long)]
    faults: bool,
    /// Adds only these faults, separated by commas: kind:member:value@begin..end, with times in milliseconds
    #[arg(long, value_name = "FAULTS", value_delimiter = ',', value_parser = Fault::parse, requires = "seed")]
    fault_list: Option<Vec<Fault>>,
    /// Adds conditions that last, separated by commas: round-trip:MS, sync:MS, bandwidth:KB_PER_SECOND, throttle:MS,
    /// no-new-connections:MS, hanging-sync:MEMBERS, half-broken:NUMBER, needed-leader:SECONDS,
    /// slow-entry:SECONDS. The cluster must keep its leader and execute every request
    #[arg(long, value_delimiter = ',', value_parser = Condition::parse, conflicts_with_all = ["faults", "fault_list", "bug"])]
    conditions: Vec<Condition>,
    /// Begins with clients and faults when the members start, instead of when all serve clients
    #[arg(long)]
    from_first_start: bool,
    /// Adds an error on purpose, which the checks must find
    #[arg(long)]
    bug: Option<Bug>,
    /// How many simulated seconds the clients send requests
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Prints the logs of the members up to this level, with the simulated time
    #[arg(long)]
    log: Option<Level>,
    /// Prints a summary of the trace: faults, leaders and the numbers of messages
    #[arg(long, alias = "story", requires = "seed")]
    trace: bool,
    /// Prints the whole trace, with the content of each message
    #[arg(long, requires = "seed", conflicts_with = "trace")]
    transcript: bool,
    /// If the simulation fails, searches for the smallest one with the same error, as for a range of seeds
    #[arg(long, requires = "seed")]
    shrink: bool,
}

impl Arguments {
    /// Returns the form of the trace, if one is requested.
    fn trace_detail(&self) -> Option<Detail> {
        let transcript = self.transcript.then_some(Detail::Transcript);
        transcript.or(self.trace.then_some(Detail::Summary))
    }

    /// Returns the simulation of a seed.
    fn trial(&self, seed: u64) -> Trial {
        let default_members = [1, 3, 5][(seed % 3) as usize];
        let members = self.members.map_or(default_members, usize::from);
        let faults = match &self.fault_list {
            Some(faults) => faults.clone(),
            None if self.faults => {
                faults::generate(seed, members, Duration::from_secs(self.seconds))
            }
            None => Vec::new(),
        };
        let clients = self.clients.clone();
        let are_generated = self.faults && self.fault_list.is_none();
        Trial {
            seed,
            members,
            seconds: self.seconds,
            clients: clients.unwrap_or_else(|| clients::select(seed)),
            faults,
            conditions: self.conditions.clone(),
            from_first_start: self.from_first_start
                || (are_generated && faults::is_from_first_start(seed)),
            bug: self.bug,
        }
    }
}

/// Returns the simulation of a seed, if its members can have the faults.
fn checked_trial(arguments: &Arguments, seed: u64) -> Result<Trial> {
    let trial = arguments.trial(seed);
    let members = trial.members;
    if let Some(fault) = trial.faults.iter().find(|fault| !fault.fits(members)) {
        bail!("a cluster of {members} members cannot have the fault {fault}");
    }
    Ok(trial)
}

fn parse_range(text: &str) -> Result<Range<u64>> {
    let (first, end) = text
        .split_once("..")
        .context("a range is written as 1..100")?;
    let range = first.parse()?..end.parse()?;
    ensure!(!range.is_empty(), "the range is empty");
    Ok(range)
}

fn parse_time(text: &str) -> Result<Duration> {
    let units = [("s", 1), ("m", 60), ("h", 3_600)];
    let parsed = units.iter().find_map(|(unit, seconds)| {
        let number: u64 = text.strip_suffix(*unit)?.parse().ok()?;
        number.checked_mul(*seconds)
    });
    let seconds = parsed.context("a time is written as 90s, 2m or 1h")?;
    Ok(Duration::from_secs(seconds))
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let ended = match arguments.seed {
        Some(seed) if arguments.shrink => run_and_shrink(&arguments, seed),
        Some(seed) => run_seed(&arguments, seed),
        None => run_seeds(&arguments),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_seeds(arguments: &Arguments) -> Result<()> {
    let seeds = Seeds::new(
        arguments.seeds.clone(),
        arguments.new_seeds_for,
        arguments.first_new,
    );
    match seeds::run(seeds, |seed| arguments.trial(seed))? {
        None => Ok(()),
        Some((trial, output)) => shrink::report(&trial, &output),
    }
}

#[expect(clippy::print_stdout, reason = "the result")]
fn run_and_shrink(arguments: &Arguments, seed: u64) -> Result<()> {
    let trial = checked_trial(arguments, seed)?;
    match trial.run(false)? {
        Ok(summary) => {
            print!("{summary}");
            Ok(())
        }
        Err(output) => shrink::report(&trial, &output),
    }
}

fn exit_after_limit() {
    thread::sleep(REAL_TIME_LIMIT);
    eprintln!("the simulation has not ended within {REAL_TIME_LIMIT:?} of real time");
    std::process::exit(1);
}

#[expect(clippy::print_stdout, reason = "the result")]
fn run_seed(arguments: &Arguments, seed: u64) -> Result<()> {
    let trial = checked_trial(arguments, seed)?;
    let members = trial.members;
    let plan = Plan {
        seed,
        members,
        time: Duration::from_secs(trial.seconds),
        clients: trial.clients.leak(),
        faults: trial.faults.leak(),
        conditions: trial.conditions.leak(),
        from_first_start: trial.from_first_start,
        bug: trial.bug,
    };
    let log = Log {
        level: arguments.log.unwrap_or(Level::INFO),
        is_printed: arguments.log.is_some(),
    };
    let detail = arguments.trace_detail();
    let (sender, events) = trace_writer::queue();
    let directory = tempfile::tempdir()?;
    std::env::set_current_dir(directory.path())?;
    // A simulation waits for the reader of its transcript.
    if !arguments.transcript {
        thread::spawn(exit_after_limit);
    }
    panics::record();
    let simulation = thread::Builder::new()
        .name("simulation".to_owned())
        .spawn(move || {
            tracing::subscriber::set_global_default(log)?;
            if detail.is_some() {
                trace_writer::begin(sender);
            }
            let ended = catch_unwind(AssertUnwindSafe(|| simulate(plan)));
            // Other errors can be a consequence of a panic.
            let ended = panics::check().and(ended.unwrap_or_else(|_| Err(anyhow!("a panic"))));
            if let Err(error) = &ended {
                trace_writer::add_sentence(&format!("The simulation fails: {error:#}"));
            }
            trace_writer::end();
            ended
        })?;
    let printed = detail.map(|detail| trace_writer::write(events, detail, &mut io::stdout()));
    let ended = simulation.join().map_err(|_| anyhow!("a panic"));
    let Summary {
        responses,
        faults,
        revision,
        elapsed,
        trace,
    } = ended
        .and_then(|ended| ended)
        .with_context(|| format!("seed {seed}, {members} members"))?;
    printed.transpose().context("printing the trace")?;
    let speed = elapsed.as_secs_f64() / system_calls::processor_time().as_secs_f64();
    println!(
        "seed {seed}: {members} members, {responses} responses, {faults} faults, revision {revision}, {:.1} s, {speed:.0} s per second of a processor, trace {trace:016x}",
        elapsed.as_secs_f64()
    );
    Ok(())
}
