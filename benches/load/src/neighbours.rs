//! What the load of one client does to another client, the neighbour. `neighbours.md` describes the loads.

mod floods;
mod lists;
mod neighbour;
mod usage;
mod watches;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::median_and_range;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::bench::{Bench, Scale};
use crate::cluster::{Cluster, Setup, Target};
use crate::memory_limit::MemoryLimit;
use crate::record::{Samples, figures};
use crate::sample::Sample;
use crate::{Arguments, client, is_selected, print};

/// A load that has not ended by then is reported as far as it has come.
const LOAD_TIMEOUT: Duration = Duration::from_secs(40);
const FILL_TIMEOUT: Duration = Duration::from_secs(120);

/// A row of the table.
struct Row {
    /// The name for `--only`.
    name: &'static str,
    load: &'static str,
    memory_limit_mib: Option<u64>,
    /// Returns figures whose names are their captions.
    run: fn(&mut Bench<'_>) -> Result<Sample>,
}

const ROWS: &[Row] = &[
    Row {
        name: "idle",
        load: "none",
        memory_limit_mib: None,
        run: neighbour::measure_alone,
    },
    Row {
        name: "lists-unary",
        load: "30 lists of 200 MB at once, a third read slowly, member limited to 1 GiB",
        memory_limit_mib: Some(1024),
        run: |bench| lists::measure(bench, "KV/Range"),
    },
    Row {
        name: "lists-stream",
        load: "the same with RangeStream",
        memory_limit_mib: Some(1024),
        run: |bench| lists::measure(bench, "KV/RangeStream"),
    },
    Row {
        name: "flood-sorted",
        load: "one connection floods with sorted ranges",
        memory_limit_mib: None,
        run: floods::sorted_ranges,
    },
    Row {
        name: "flood-filtered",
        load: "the same with filtered ranges",
        memory_limit_mib: None,
        run: floods::filtered_ranges,
    },
    Row {
        name: "flood-puts",
        load: "the same with puts of 1 MB",
        memory_limit_mib: None,
        run: floods::large_puts,
    },
    Row {
        name: "flood-transactions",
        load: "the same with transactions that contain a put and a sorted range",
        memory_limit_mib: None,
        run: floods::transactions,
    },
    Row {
        name: "watches-resume",
        load: "2,000 watches of one key each resume 50,000 revisions back, each on its own stream",
        memory_limit_mib: None,
        run: watches::resume,
    },
    Row {
        name: "watches-stalled",
        load: "a watcher catches up while 32 others have stopped reading",
        memory_limit_mib: None,
        run: watches::beside_stalled,
    },
    Row {
        name: USAGE,
        load: "the request of `metastore top` with 10 M keys",
        memory_limit_mib: None,
        run: usage::measure,
    },
];

/// The row that only MetaStore has, and that runs only with `--usage`.
const USAGE: &str = "usage";

/// Prints the table. A row that fails does not prevent the others.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let rows = ROWS
        .iter()
        .filter(|row| is_selected(row.name, &arguments.only))
        .filter(|row| row.name != USAGE || arguments.usage);
    let rows: Vec<_> = rows.collect();
    ensure!(!rows.is_empty(), "--only selects no row");
    let targets = arguments.targets()?;
    // With one thread, the load cannot take more than one core from the member.
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let mut failures = 0;
    print("| load | figure | etcd | MetaStore |\n|---|---|---|---|");
    for row in rows {
        let mut samples = Samples::new();
        let has_row = |target: &&Target| row.name != USAGE || **target != Target::Etcd;
        for &target in targets.repeat(arguments.runs).iter().filter(has_row) {
            match measure(row, target, arguments, &runtime) {
                Ok(sample) => samples.entry(target).or_default().push(sample),
                Err(error) => {
                    eprintln!("{} on {} failed: {error:#}", row.name, target.name());
                    failures += 1;
                }
            }
        }
        print_figures(row.load, &samples);
    }
    ensure!(failures == 0, "{failures} measurements have failed");
    Ok(())
}

fn print_figures(mut load: &str, samples: &Samples) {
    let all = samples.values().flatten();
    let names: BTreeSet<_> = all.flat_map(|sample| sample.figures.keys()).collect();
    for name in names {
        let [etcd, metastore] = [Target::Etcd, Target::MetaStore]
            .map(|target| median_and_range(&figures(samples, target, name)));
        print(&format!("| {load} | {name} | {etcd} | {metastore} |"));
        load = "";
    }
}

/// Runs a load on a new member.
fn measure(row: &Row, target: Target, arguments: &Arguments, runtime: &Runtime) -> Result<Sample> {
    let binaries = arguments.binaries();
    let limit = row.memory_limit_mib.map(MemoryLimit::new).transpose()?;
    let handle = runtime.handle().clone();
    let mut cluster =
        Cluster::prepare(target, &binaries, 1, &arguments.data, Setup::PLAIN, handle)?;
    if let Some(limit) = &limit {
        cluster.limit_memory(limit);
    }
    cluster.start_members()?;
    (row.run)(&mut Bench {
        binaries: &binaries,
        cluster: &mut cluster,
        scale: Scale(arguments.scale),
        runtime,
    })
}

/// Writes `count` keys, `batch` of them in each request. Returns the last revision.
fn fill(bench: &Bench<'_>, count: u64, value_bytes: usize, batch: u64) -> Result<i64> {
    let url = bench.cluster.url();
    let writes = client::fill(&url, count, value_bytes, batch, 0);
    let writes = async { timeout(FILL_TIMEOUT, writes).await };
    let result = bench.runtime.block_on(writes);
    result.context("the keys were not written in time")?
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
