//! Compares MetaStore with etcd in one run: the same machine, the same client, fsync on, alternating runs, medians.
//!
//! The absolute numbers depend on the machine; the ratios are the result.

mod bench;
mod bytes_written;
mod client;
mod cluster;
#[path = "../../../tests/cluster/src/control_group.rs"]
#[expect(unreachable_pub, dead_code, reason = "the cluster tests export it")]
mod control_group;
mod cpu_time;
#[path = "../../../tests/cluster/src/disk.rs"]
#[expect(unreachable_pub, dead_code, reason = "the cluster tests export it")]
mod disk;
mod element_counter;
mod goal;
mod idle;
mod interference;
mod large_deletion;
mod large_store;
mod loads;
mod longest_wait;
mod many_users;
#[path = "../../../tests/cluster/src/memory_limit.rs"]
#[expect(unreachable_pub, reason = "the cluster tests export it")]
mod memory_limit;
mod neighbours;
mod objects;
mod paced;
mod page;
mod process;
mod published;
mod raw_grpc;
mod record;
mod report;
mod sample;

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;

use bench::{Bench, Scale};
use cluster::{Binaries, Cluster, Target};
use loads::{LOADS, Load};
use published::PublishedFigures;
use record::{Measurement, Record};

#[derive(Parser)]
#[command(about = "Runs MetaStore and etcd side by side under the same loads")]
struct Arguments {
    /// The etcd server (v3.7).
    #[arg(long)]
    etcd: PathBuf,
    /// The MetaStore member, a release build with RocksDB.
    #[arg(long)]
    metastore: PathBuf,
    /// An earlier MetaStore member, which is measured in turn with the other two.
    #[arg(long, conflicts_with = "neighbours")]
    earlier: Option<PathBuf>,
    /// The commit that it was built from, for the report.
    #[arg(long, requires = "earlier")]
    earlier_commit: Option<String>,
    /// etcd's benchmark client.
    #[arg(long, default_value = "benchmark")]
    benchmark: PathBuf,
    /// Instead of the usual loads, prints a table of what the load of one client does to another one.
    #[arg(long, conflicts_with_all = ["members", "output"])]
    neighbours: bool,
    /// Adds the time of `metastore top` with 10 M keys to that table.
    #[arg(long, requires = "neighbours")]
    usage: bool,
    /// Members of each cluster.
    #[arg(long, default_value_t = 1)]
    members: usize,
    /// Alternating runs of each load.
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// Share of each load's full size.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Only loads whose name contains this, or ends with it before a `$`; may be repeated.
    #[arg(long)]
    only: Vec<String>,
    /// Only one of the targets: `etcd`, or `metastore` with its earlier version.
    #[arg(long)]
    target: Option<String>,
    /// Stops the members after each load instead of killing them. Only then does a build for
    /// profile-guided optimisation write its counts.
    #[arg(long)]
    stop_gracefully: bool,
    /// Where data directories are made.
    #[arg(long, default_value = ".")]
    data: PathBuf,
    /// Directory of the record of the published figures, and of its tables. Loads that are not
    /// selected keep their recorded results.
    #[arg(long)]
    output: Option<PathBuf>,
    /// The commit that MetaStore was built from, for the report.
    #[arg(long, default_value = "not told")]
    commit: String,
    /// Today, for the report.
    #[arg(long, default_value = "not told")]
    date: String,
    /// Rejected, because a measurement without fsync is meaningless.
    #[arg(long, hide = true)]
    unsafe_no_fsync: bool,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.unsafe_no_fsync {
        bail!("--unsafe-no-fsync is refused: a measurement without fsync says nothing");
    }
    if arguments.target.is_some() && arguments.output.is_some() {
        bail!("--output is for measurements of both targets");
    }
    if arguments.neighbours {
        return neighbours::run(&arguments);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let mut record = match &arguments.output {
        Some(directory) => Record::open(directory, arguments.members)?,
        None => Record::default(),
    };
    let published_figures = PublishedFigures::parse()?;
    let mut this_run = Record::default();

    print(report::HEAD);
    for load in LOADS
        .iter()
        .filter(|load| is_selected(load.name, &arguments.only))
        .filter(|load| load.members.contains(&arguments.members))
    {
        if load.is_on_request && arguments.only.is_empty() {
            continue;
        }
        if load.setup.has_own_disk && arguments.only.is_empty() && ensure_root().is_err() {
            eprintln!("not measured, because it needs root: {}", load.name);
            continue;
        }
        let measurement = measure(load, &arguments, &runtime)?;
        print(&report::rows(load.name, &measurement.samples, Target::Etcd));
        if let Some(published) = published_figures.select(load, arguments.members, &measurement) {
            record.add(load.name, published)?;
        }
        this_run.add(load.name, measurement)?;
        if let Some(directory) = &arguments.output {
            report::write(&record, directory, arguments.members)?;
        }
    }
    // The goals may have changed even if no load is selected.
    if let Some(directory) = &arguments.output {
        report::write(&record, directory, arguments.members)?;
    }
    print(&report::changes(&this_run));
    print(&report::goals(&record, arguments.members));
    Ok(())
}

#[expect(clippy::print_stdout, reason = "the report is what this binary is for")]
fn print(text: &str) {
    println!("{}", text.trim_end());
}

/// Runs one load on the targets in turn.
fn measure(
    load: &Load,
    arguments: &Arguments,
    runtime: &tokio::runtime::Runtime,
) -> Result<Measurement> {
    let binaries = arguments.binaries();
    let mut measurement = Measurement {
        commit: arguments.commit.clone(),
        earlier_commit: arguments.earlier_commit.clone(),
        date: arguments.date.clone(),
        scale: arguments.scale,
        ..Measurement::default()
    };
    for _ in 0..arguments.runs {
        for target in arguments.targets()? {
            let mut cluster = Cluster::prepare(
                target,
                &binaries,
                arguments.members,
                &arguments.data,
                load.setup,
                runtime.handle().clone(),
            )?;
            cluster.start_members()?;
            let mut bench = Bench {
                binaries: &binaries,
                cluster: &mut cluster,
                scale: Scale(arguments.scale),
                runtime,
            };
            let mut sample = (load.run)(&mut bench)
                .with_context(|| format!("{} on {}", load.name, target.name()))?;
            // A load that restarts the members has already measured these.
            let mib = f64::from(1 << 20);
            for (name, value) in [
                ("fdatasyncs", cluster.fsyncs() as f64),
                ("memory_mib", cluster.peak_memory_bytes()? as f64 / mib),
                ("disk_mib", cluster.disk_bytes() as f64 / mib),
            ] {
                sample.figures.entry(name.to_owned()).or_insert(value);
            }
            let command_line = cluster.command_line.clone();
            measurement.commands.insert(target, command_line);
            let samples = measurement.samples.entry(target).or_default();
            samples.push(sample);

            if arguments.stop_gracefully {
                cluster.stop_members()?;
            }
        }
    }
    Ok(measurement)
}

fn is_selected(name: &str, only: &[String]) -> bool {
    let name = format!("{name}$");
    only.is_empty() || only.iter().any(|part| name.contains(part.as_str()))
}

/// [`memory_limit`] and [`disk`] call this, too.
fn ensure_root() -> Result<()> {
    let is_root = rustix::process::geteuid().is_root();
    ensure!(is_root, "memory limits and loop devices need root");
    Ok(())
}

impl Arguments {
    fn binaries(&self) -> Binaries {
        Binaries {
            etcd: self.etcd.clone(),
            metastore: self.metastore.clone(),
            earlier: self.earlier.clone(),
            benchmark: self.benchmark.clone(),
        }
    }

    fn targets(&self) -> Result<Vec<Target>> {
        let mut targets = match self.target.as_deref() {
            None => vec![Target::Etcd, Target::MetaStore],
            Some("etcd") => return Ok(vec![Target::Etcd]),
            Some("metastore") => vec![Target::MetaStore],
            Some(other) => bail!("unknown target {other}"),
        };
        targets.extend(self.earlier.as_ref().map(|_| Target::Earlier));
        Ok(targets)
    }
}
