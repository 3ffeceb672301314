//! The loads, which use etcd's benchmark client or the client of this binary.

use std::ops::RangeInclusive;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::bench::Bench;
use crate::bytes_written;
use crate::client::{self, WatchLoad};
use crate::cluster::Setup;
use crate::goal::{Goal, metastore_at_least, metastore_at_most, ratio_at_least, ratio_at_most};
use crate::idle;
use crate::interference::{during_backup, during_compaction, during_defragment, during_snapshot};
use crate::large_deletion::{during_deletion, during_lease_end};
use crate::large_store;
use crate::many_users::during_user_add;
use crate::objects::{Objects, update_concurrently};
use crate::paced;
use crate::page::{self, Page};
use crate::process;
use crate::sample::{Sample, parse};

pub(crate) struct Load {
    pub(crate) name: &'static str,
    pub(crate) run: fn(&mut Bench<'_>) -> Result<Sample>,
    pub(crate) goals: &'static [Goal],
    /// The sizes of clusters that the load is for.
    pub(crate) members: RangeInclusive<usize>,
    pub(crate) setup: Setup,
    /// Whether the load runs only if `--only` selects it, because it needs much time and disk space.
    pub(crate) is_on_request: bool,
}

/// The default values of a load.
const DEFAULT_LOAD: Load = Load {
    name: "",
    run: |_| Ok(Sample::default()),
    goals: &[],
    members: 1..=usize::MAX,
    setup: Setup::PLAIN,
    is_on_request: false,
};

const TLS_LOAD: Load = Load {
    setup: Setup::TLS,
    ..DEFAULT_LOAD
};

/// No request waits long for another one.
const LONGEST_WAITS: &[Goal] = &[
    metastore_at_most("longest_put_ms", 100.0),
    metastore_at_most("longest_range_ms", 100.0),
    metastore_at_most("longest_renewal_ms", 100.0),
];

/// All loads, in the order in which they are reported.
pub(crate) const LOADS: &[Load] = &[
    Load {
        name: "put, 100 clients, mutual TLS",
        run: |bench| bench.put(100, 10, 150_000),
        goals: &[
            ratio_at_most("server_cpu", 0.24).with_members(3),
            ratio_at_least("rate", 3.2).with_members(3),
            ratio_at_most("memory_mib", 1.0),
        ],
        ..TLS_LOAD
    },
    Load {
        name: "put, 1 000 clients, mutual TLS",
        run: |bench| bench.put(1000, 100, 200_000),
        goals: &[ratio_at_most("memory_mib", 1.0)],
        ..TLS_LOAD
    },
    Load {
        name: "range of one key, linearizable, 100 clients, mutual TLS",
        run: |bench| bench.range("l"),
        ..TLS_LOAD
    },
    Load {
        name: "put, 1 client",
        run: |bench| bench.put(1, 1, 10_000),
        goals: &[ratio_at_most("p50", 1.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "put, 100 clients",
        run: |bench| bench.put(100, 10, 150_000),
        goals: &[
            ratio_at_most("server_cpu", 0.22).with_members(1),
            ratio_at_least("rate", 2.5).with_members(1),
            ratio_at_most("server_cpu", 0.2).with_members(3),
            ratio_at_least("rate", 3.2).with_members(3),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "put, 1 000 clients",
        run: |bench| bench.put(1000, 100, 200_000),
        goals: &[
            ratio_at_most("server_cpu", 0.35),
            ratio_at_least("rate", 2.0),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "range of one key, linearizable, 100 clients",
        run: |bench| bench.range("l"),
        goals: &[
            ratio_at_most("server_cpu", 0.33),
            ratio_at_least("rate", 1.8),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "range of one key, serializable, 100 clients",
        run: |bench| bench.range("s"),
        goals: &[
            ratio_at_most("server_cpu", 0.55),
            ratio_at_least("rate", 1.4),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "page of 1 000 out of 100 000 keys, 100 clients",
        run: newest_page,
        goals: &[ratio_at_least("rate", 20.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "page 50 of that list, 100 000 writes old, 100 clients",
        run: pinned_page,
        goals: &[ratio_at_least("rate", 5.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "txn of 8 puts, 100 clients",
        run: |bench| bench.txn(),
        goals: &[
            ratio_at_most("server_cpu", 0.4),
            ratio_at_least("rate", 1.5),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "Kubernetes' txn of 3 kB, 100 clients on one connection, one worker",
        run: update_objects,
        setup: Setup {
            has_one_worker: true,
            ..Setup::PLAIN
        },
        ..DEFAULT_LOAD
    },
    Load {
        name: "Kubernetes' txn of 3 kB, 200 a second, one watcher, mutual TLS",
        run: paced::measure,
        ..TLS_LOAD
    },
    Load {
        name: "bytes written by 150 updates a second",
        run: bytes_written::measure,
        goals: &[
            metastore_at_most("written_at_first", 4.0),
            metastore_at_most("written_later", 4.0),
        ],
        members: 1..=1,
        setup: Setup {
            has_own_disk: true,
            ..Setup::PLAIN
        },
        ..DEFAULT_LOAD
    },
    Load {
        name: "lease keepalive, 100 clients",
        run: |bench| bench.keepalive(),
        goals: &[
            ratio_at_most("server_cpu", 0.27).with_members(1),
            ratio_at_most("server_cpu", 0.3).with_members(3),
            ratio_at_least("rate", 1.8),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "1 000 watchers on 10 connections",
        run: |bench| bench.watch(1, 500, 50),
        goals: &[ratio_at_most("server_cpu", 0.5), ratio_at_most("p99", 1.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "1 000 watchers of 100 keys, 500 puts a second",
        run: |bench| bench.watch(100, 5000, 500),
        goals: &[ratio_at_most("server_cpu", 0.4).with_members(1)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "1 000 watchers of different keys, 500 puts a second",
        run: |bench| bench.watch(1000, 5000, 500),
        goals: &[ratio_at_most("server_cpu", 0.3)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "1 M keys of 256 B",
        run: fill_store,
        goals: &[
            ratio_at_most("memory_mib", 0.5),
            ratio_at_most("restart_ms", 0.3),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "300 000 objects of 4 kB (1.2 GB)",
        run: |bench| large_store::measure(bench, 300_000),
        goals: large_store::GOALS,
        ..DEFAULT_LOAD
    },
    Load {
        name: "kube-apiserver 1.34 starts on 300 000 ConfigMaps of 4 kB",
        run: |bench| large_store::apiserver::measure(bench, 300_000),
        goals: large_store::apiserver::GOALS,
        members: 1..=1,
        ..DEFAULT_LOAD
    },
    Load {
        name: "2 M objects of 4 kB (8 GB)",
        run: |bench| large_store::measure(bench, 2_000_000),
        goals: large_store::GOALS,
        members: 1..=1,
        setup: Setup {
            quota_bytes: 32 << 30,
            ..Setup::PLAIN
        },
        is_on_request: true,
    },
    Load {
        name: "1 M puts to one key",
        run: one_key,
        goals: &[metastore_at_least("last_to_first", 1.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "puts during Defragment",
        run: during_defragment,
        goals: &[metastore_at_most("busy_to_quiet", 3.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "puts during compaction of 1 M revisions",
        run: during_compaction,
        goals: &[metastore_at_most("busy_to_quiet", 3.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "puts during a snapshot to a client",
        run: during_backup,
        goals: &[metastore_at_most("busy_to_quiet", 3.0)],
        ..DEFAULT_LOAD
    },
    Load {
        name: "puts during a snapshot to a member",
        run: during_snapshot,
        goals: &[metastore_at_most("busy_to_quiet", 3.0)],
        members: 3..=usize::MAX,
        setup: Setup {
            // Less than the writes while the member is stopped; etcd retains some thousand entries.
            metastore_flags: &["--raft-log-retention-bytes=33554432"],
            ..Setup::PLAIN
        },
        ..DEFAULT_LOAD
    },
    Load {
        name: "requests while 1 M keys are deleted",
        run: during_deletion,
        goals: LONGEST_WAITS,
        ..DEFAULT_LOAD
    },
    Load {
        name: "requests while a lease with 1 M keys ends",
        run: during_lease_end,
        goals: LONGEST_WAITS,
        ..DEFAULT_LOAD
    },
    Load {
        name: "requests while the 10 000th user is added",
        run: during_user_add,
        goals: LONGEST_WAITS,
        ..DEFAULT_LOAD
    },
    Load {
        name: "no load",
        run: idle::members,
        goals: &[
            metastore_at_most("idle_cpu_ms", 30.0),
            metastore_at_most("anonymous_mib", 5.0),
            metastore_at_most("resident_mib", 24.0),
        ],
        ..DEFAULT_LOAD
    },
    Load {
        name: "no load, mutual TLS",
        run: idle::members,
        goals: &[ratio_at_most("idle_cpu_ms", 0.25)],
        members: 3..=usize::MAX,
        ..TLS_LOAD
    },
    Load {
        name: "connections with one watch",
        run: idle::connections,
        goals: &[metastore_at_most("connection_kb", 25.0)],
        ..DEFAULT_LOAD
    },
];

impl Bench<'_> {
    fn put(&mut self, clients: u64, connections: u64, total: u64) -> Result<Sample> {
        let command = "put --key-size 8 --val-size 256 --key-space-size 100000";
        self.benchmark(command, clients, connections, self.scale.of(total))
    }

    fn range(&mut self, consistency: &str) -> Result<Sample> {
        self.cluster.put((0..1000).map(client::key), 256)?;
        let key = String::from_utf8(client::key(7))?;
        let command = format!("range {key} --consistency {consistency}");
        self.benchmark(&command, 100, 10, self.scale.of(200_000))
    }

    fn txn(&mut self) -> Result<Sample> {
        let command = "txn-put --txn-ops 8 --val-size 256 --key-space-size 100000";
        self.benchmark(command, 100, 10, self.scale.of(60_000))
    }

    fn keepalive(&mut self) -> Result<Sample> {
        self.benchmark("lease-keepalive", 100, 10, self.scale.of(200_000))
    }

    /// Puts keys below `prefixes` prefixes, among which 1,000 watchers are divided.
    fn watch(&mut self, prefixes: u64, puts: u64, per_second: u64) -> Result<Sample> {
        let load = WatchLoad {
            connections: 10,
            watchers: 1000,
            prefixes,
            puts: self.scale.of(puts),
            per_second,
        };
        let url = self.cluster.url();
        let events = load.puts * load.watchers / prefixes;
        self.measure(events, client::watch_delay(&url, load))
    }

    /// Runs etcd's benchmark client and measures what the server and the client spent on it.
    fn benchmark(
        &mut self,
        command: &str,
        clients: u64,
        connections: u64,
        operations: u64,
    ) -> Result<Sample> {
        let (before, started) = (self.cluster.cpu_time()?, Instant::now());
        let client_before = process::ended_children_cpu_seconds()?;
        let output = Command::new(&self.binaries.benchmark)
            .arg("--endpoints")
            .arg(self.cluster.endpoints())
            .args(self.cluster.client_flags())
            .args(command.split(' '))
            .arg(format!("--clients={clients}"))
            .arg(format!("--conns={connections}"))
            .arg(format!("--total={operations}"))
            .output()
            .context("run the benchmark client")?;
        let report = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            bail!(
                "the benchmark client failed: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
        if let Some(errors) = report.split("Error distribution:").nth(1) {
            bail!("{command} after {:?}: errors:{errors}", started.elapsed());
        }
        let mut sample = parse(&report)?;
        self.cluster.report_cpu(&before, operations, &mut sample)?;
        sample.set(
            "client_cpu",
            (process::ended_children_cpu_seconds()? - client_before) * 1e6 / operations as f64,
        );
        Ok(sample)
    }

    fn pages(&mut self, page: Page) -> Result<Sample> {
        let url = self.cluster.url();
        let before = self.cluster.cpu_time()?;
        let (mut sample, count) = self.runtime.block_on(page::read(&url, PAGES_TIME, page))?;
        self.cluster.report_cpu(&before, count, &mut sample)?;
        Ok(sample)
    }

    /// Runs a load, and adds the CPU time of the members for each operation to its figures.
    pub(crate) fn measure<F: Future<Output = Result<Sample>>>(
        &mut self,
        operations: u64,
        load: F,
    ) -> Result<Sample> {
        let before = self.cluster.cpu_time()?;
        let mut sample = self.runtime.block_on(load)?;
        self.cluster.report_cpu(&before, operations, &mut sample)?;
        Ok(sample)
    }
}

const LIST_KEYS: u64 = 100_000;
/// The same at each scale and for each server, because the writes before still influence the first second.
const PAGES_TIME: Duration = Duration::from_secs(10);
const NEWEST: Page = Page {
    skip: 0,
    limit: 1_000,
    revision: 0,
};

fn newest_page(bench: &mut Bench<'_>) -> Result<Sample> {
    bench.fill_at_once(LIST_KEYS, 256)?;
    bench.pages(NEWEST)
}

fn pinned_page(bench: &mut Bench<'_>) -> Result<Sample> {
    let revision = bench.fill_at_once(LIST_KEYS, 256)?;
    bench.fill(LIST_KEYS, 256)?;
    let page = Page {
        skip: 50,
        revision,
        ..NEWEST
    };
    bench.pages(page)
}

/// A kube-apiserver sends all writes of one resource over one connection.
fn update_objects(bench: &mut Bench<'_>) -> Result<Sample> {
    const CLIENTS: u64 = 100;
    const OBJECTS_PER_CLIENT: u64 = 100;
    let channel = bench
        .runtime
        .block_on(client::connect(&bench.cluster.url()))?;
    let create = |client| {
        let first = client * OBJECTS_PER_CLIENT;
        let objects = Objects::create(channel.clone(), first, OBJECTS_PER_CLIENT, 3_000..=3_000);
        bench.runtime.block_on(objects)
    };
    let clients = (0..CLIENTS).map(create).collect::<Result<_>>()?;
    let updates = bench.scale.of(100_000) / CLIENTS;
    bench.measure(updates * CLIENTS, update_concurrently(clients, updates))
}

fn fill_store(bench: &mut Bench<'_>) -> Result<Sample> {
    let count = bench.scale.of(1_000_000);
    let (before, started) = (bench.cluster.cpu_time()?, Instant::now());
    bench.fill(count, 256)?;
    let mut sample = Sample::default();
    sample.set("rate", count as f64 / started.elapsed().as_secs_f64());
    bench.cluster.report_cpu(&before, count, &mut sample)?;
    sample.set("fdatasyncs", bench.cluster.fsyncs() as f64);
    sample.set(
        "memory_mib",
        bench.cluster.peak_memory_bytes()? as f64 / f64::from(1 << 20),
    );
    sample.set(
        "disk_mib",
        bench.cluster.disk_bytes() as f64 / f64::from(1 << 20),
    );
    sample.set("restart_ms", bench.cluster.restart()?.as_secs_f64() * 1e3);
    sample.set(
        "memory_after_restart_mib",
        bench.cluster.peak_memory_bytes()? as f64 / f64::from(1 << 20),
    );
    Ok(sample)
}

/// Compares the rate of the last tenth with that of the first.
fn one_key(bench: &mut Bench<'_>) -> Result<Sample> {
    let total = bench.scale.of(1_000_000) / 10;
    let command = "put --key-size 8 --val-size 64 --key-space-size 1";
    let mut rates = Vec::new();
    for _ in 0..10 {
        rates.push(bench.benchmark(command, 100, 10, total)?);
    }
    let (first, last) = (&rates[0], &rates[rates.len() - 1]);
    let mut sample = last.clone();
    sample.set(
        "last_to_first",
        last.figures["rate"] / first.figures["rate"],
    );
    Ok(sample)
}
