//! Measures consistent lists of kube-apiserver on etcd and on MetaStore, and prints a table. `introduction.md` describes the load.

#![expect(clippy::print_stdout, reason = "the table is the output")]

use std::env;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use metastore_apiserver_tests::objects::{CONFIG_MAPS, SECRETS, config_map, secret};
use metastore_apiserver_tests::{ApiServer, Client, Options, Version, create_many};
use metastore_harness::{Cluster, Engine, Spec, Target, median_and_range};
use serde_json::Value;

const RUNS: usize = 3;
const TURNS: usize = 10;
const TURN: Duration = Duration::from_secs(3);
/// The intervals have no common divisor, so that reads do not keep their distance from writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const LIST_INTERVAL: Duration = Duration::from_millis(23);
const GET_INTERVAL: Duration = Duration::from_millis(47);
/// The unit of CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Three members and one kube-apiserver, and what was measured with them.
struct ControlPlane {
    apiserver: ApiServer,
    _cluster: Cluster,
    api: Client,
    turns: usize,
    samples: Samples,
}

#[derive(Default)]
struct Samples {
    gets: Vec<Duration>,
    lists: Vec<Duration>,
    cpu_seconds: f64,
}

impl Samples {
    /// Returns the figures in the order of the table's columns.
    fn figures(&mut self) -> [f64; 4] {
        [
            percentile_ms(&mut self.gets, 50),
            percentile_ms(&mut self.lists, 50),
            percentile_ms(&mut self.lists, 99),
            self.cpu_seconds,
        ]
    }
}

impl ControlPlane {
    async fn start(
        version: Version,
        target: Target,
        binary: Option<&PathBuf>,
        endpoints: usize,
    ) -> Result<Self> {
        let spec = Spec::new(target, 3).with_flags(["--watch-progress-notify-interval=5s"]);
        let mut cluster = Cluster::prepare(&spec)?;
        for index in 0..3 {
            cluster.member(index).set_binary(binary.cloned());
        }
        cluster.start_members(0..3).await?;
        // A single endpoint is a follower with both stores, because reads are faster on the leader.
        let leader = cluster.leader().await?;
        let stores = (1..=endpoints).map(|offset| &cluster.members()[(leader + offset) % 3]);
        let apiserver = ApiServer::start(Options {
            version,
            stores: stores.map(|member| member.client_url().into()).collect(),
            tls: None,
            flags: Vec::new(),
            environment: Vec::new(),
        })
        .await?;
        let api = apiserver.client().await?;
        api.create(CONFIG_MAPS, &config_map("one", "x")).await?;
        // Each write of a turn has its own Secret, because writes that overlap would conflict.
        let names = (0..requests_per_turn(WRITE_INTERVAL)).map(|number| format!("s{number}"));
        create_many(&api, SECRETS, names.map(|name| secret(&name, ""))).await?;
        let mut plane = Self {
            apiserver,
            _cluster: cluster,
            api,
            turns: 0,
            samples: Samples::default(),
        };
        plane.take_turn().await?;
        plane.samples = Samples::default();
        Ok(plane)
    }

    async fn take_turn(&mut self) -> Result<()> {
        let cpu_before = self.cpu_seconds()?;
        let (api, datum) = (&self.api, self.turns.to_string());
        let one = format!("{CONFIG_MAPS}/one");
        let (_, lists, gets) = tokio::try_join!(
            at_intervals(WRITE_INTERVAL, async |number| {
                let object = secret(&format!("s{number}"), &datum);
                api.replace(&format!("{SECRETS}/s{number}"), &object).await
            }),
            at_intervals(LIST_INTERVAL, async |_| api.get(CONFIG_MAPS).await),
            at_intervals(GET_INTERVAL, async |_| api.get(&one).await),
        )?;
        self.turns += 1;
        self.samples.lists.extend(lists);
        self.samples.gets.extend(gets);
        self.samples.cpu_seconds += self.cpu_seconds()? - cpu_before;
        Ok(())
    }

    /// Returns the CPU time of kube-apiserver.
    fn cpu_seconds(&mut self) -> Result<f64> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.apiserver.process()?.id()))?;
        let (_, after_name) = stat.rsplit_once(") ").context("no name in /proc")?;
        let times = after_name.split(' ').skip(11).take(2);
        let ticks: Result<f64, _> = times.map(str::parse::<f64>).sum();
        Ok(ticks? / TICKS_PER_SECOND)
    }
}

fn requests_per_turn(interval: Duration) -> u32 {
    TURN.div_duration_f64(interval) as u32
}

/// Starts a request in each interval of a turn, however long the earlier ones take. Returns their durations.
async fn at_intervals(
    interval: Duration,
    request: impl AsyncFn(u32) -> Result<Value>,
) -> Result<Vec<Duration>> {
    let request = &request;
    try_join_all((0..requests_per_turn(interval)).map(|number| async move {
        tokio::time::sleep(interval * number).await;
        let since = Instant::now();
        request(number).await?;
        Ok(since.elapsed())
    }))
    .await
}

fn percentile_ms(durations: &mut [Duration], percent: usize) -> f64 {
    durations.sort_unstable();
    durations[durations.len() * percent / 100].as_secs_f64() * 1000.0
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let version = Version::named(&env::var("METASTORE_KUBERNETES").context("use run.sh")?)?;
    let metastore = Target::MetaStore(Engine::RocksDb);
    let mut stores = vec![("etcd", Target::Etcd, None), ("MetaStore", metastore, None)];
    if let Some(binary) = env::var_os("BASELINE_BIN") {
        stores.push(("baseline", metastore, Some(PathBuf::from(binary))));
    }
    println!(
        "| endpoints | store | GET, median (ms) | list, median (ms) | list, p99 (ms) | CPU time of kube-apiserver (s) |"
    );
    println!("|---|---|---|---|---|---|");
    for endpoints in [1, 3] {
        let mut columns = vec![[const { Vec::new() }; 4]; stores.len()];
        for _ in 0..RUNS {
            let starts = stores.iter().map(|(_, target, binary)| {
                ControlPlane::start(version, *target, binary.as_ref(), endpoints)
            });
            let mut planes = try_join_all(starts).await?;
            for _ in 0..TURNS {
                for plane in &mut planes {
                    plane.take_turn().await?;
                }
            }
            for (columns, plane) in columns.iter_mut().zip(&mut planes) {
                for (column, figure) in columns.iter_mut().zip(plane.samples.figures()) {
                    column.push(figure);
                }
            }
        }
        for ((name, ..), columns) in stores.iter().zip(columns) {
            let cells = columns.map(|column| median_and_range(&column));
            println!("| {endpoints} | {name} | {} |", cells.join(" | "));
        }
    }
    Ok(())
}
