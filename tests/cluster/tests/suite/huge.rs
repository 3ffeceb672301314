//! Measures operations on a huge store whose members have 8 GiB of memory. `make bench-huge` runs it, and the lines of its
//! output that begin with `|` are the table of the results.

use std::fmt::Write;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::memory_limit::MemoryLimit;
use metastore_cluster_tests::{ENGINE_MEMORY, VALUE_CACHE};
use metastore_harness::requests::{RangeExt, WatchExt, physical_compaction, put, watch_prefix};
use metastore_harness::{Clients, Engine, Exit, Process, metastore_binary};
use metastore_proto::etcdserverpb::DefragmentRequest;
use rand::Rng;
use rustix::fs::{Advice, fadvise};

use crate::members::ChangingCluster;
use crate::memory::{Memory, list, put_keys};
use crate::offline::save;

/// The memory limit of each member. It includes the files that the kernel caches for it.
const LIMIT_MEBIBYTES: u64 = 8 << 10;
/// Timeout of a step.
const WAIT: Duration = Duration::from_secs(4 * 3600);
/// Number of random bytes of which the values are parts, so that they cannot be compressed.
const RANDOM_BYTES: usize = 64 << 20;
/// Time between two puts of the other client, and between two readings of a binary's memory.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A cluster, and the rows of the finished steps.
struct HugeStore {
    membership: ChangingCluster,
    /// One for each member. They are dropped after the members.
    limits: [MemoryLimit; 2],
    keys: usize,
    table: String,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make bench-huge"]
async fn a_huge_store_fits_into_eight_gibibytes() -> Result<()> {
    let (keys, value_bytes) = (read_setting("KEYS")?, read_setting("VALUE_BYTES")?);
    let mut store = HugeStore::start(keys).await?;
    let result = store.run_steps(value_bytes).await;
    eprintln!("\n{}", store.table);
    result
}

fn read_setting(name: &str) -> Result<usize> {
    let text = std::env::var(name).with_context(|| format!("the variable {name}"))?;
    text.parse()
        .with_context(|| format!("{name} is a number, not {text}"))
}

impl HugeStore {
    async fn start(keys: usize) -> Result<Self> {
        let flags = [
            "--max-txn-ops=1000",
            "--quota-backend-bytes=-1",
            ENGINE_MEMORY,
            VALUE_CACHE,
        ];
        let limit = || MemoryLimit::new(LIMIT_MEBIBYTES);
        let limits = [limit()?, limit()?];
        let mut membership = ChangingCluster::start_with(Engine::RocksDb, 1, 1, &flags).await?;
        limits[0].add(membership.cluster.member(0).process()?.id())?;
        let head =
            "| step | time in s | peak memory in MiB | longest put of another client in ms |";
        Ok(Self {
            membership,
            limits,
            keys,
            table: format!("{head}\n|---|---|---|---|\n"),
        })
    }

    async fn run_steps(&mut self, value_bytes: usize) -> Result<()> {
        let (keys, mut clients) = (self.keys, self.membership.cluster.clients(0).await?);
        let writing = write_all(&clients, keys, value_bytes);
        self.measure("write all keys", writing).await?;
        let written = check_count(&mut clients, keys).await?;
        let writing = write_all(&clients, keys, value_bytes);
        self.measure("overwrite all keys", writing).await?;
        self.measure("list all keys", list_all(&mut clients, keys))
            .await?;
        let watching = watch_all(&clients, keys, written + 1);
        self.measure("watch all overwrites", watching).await?;
        let compaction = physical_compaction(check_count(&mut clients, keys).await?);
        self.measure("compact", clients.kv.compact(compaction))
            .await?;
        let defragmenting = clients.maintenance.defragment(DefragmentRequest {});
        self.measure("defragment", defragmenting).await?;
        let file = self.membership.cluster.directory().join("snapshot.db");
        self.measure("save a snapshot", save(&clients, &file))
            .await?;
        self.membership.cluster.member(0).stop().await?;
        self.start_member("restart", 0).await?;
        self.restore(&file).await?;
        self.start_member("start the restored member", 0).await?;
        self.membership.add(1, true).await?;
        self.start_member("join with a new member", 1).await
    }

    /// Measures requests to the first member, while another client puts a key again and again.
    async fn measure<T, E: Into<anyhow::Error>>(
        &mut self,
        step: &str,
        requests: impl Future<Output = Result<T, E>>,
    ) -> Result<()> {
        let memory = Memory::of(&mut self.membership.cluster, 0)?;
        let mut other = self.membership.cluster.clients(0).await?;
        memory.reset_peak()?;
        let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
        let putting = tokio::spawn(async move {
            let mut longest = Duration::ZERO;
            while stopped.try_recv().is_err() {
                let started = Instant::now();
                other.kv.put(put("meanwhile", "x")).await?;
                longest = longest.max(started.elapsed());
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            anyhow::Ok(longest)
        });
        let started = Instant::now();
        let result = requests.await.map_err(Into::into);
        result.with_context(|| step.to_owned())?;
        let elapsed = started.elapsed();
        // The task has ended if a put failed.
        let _ = stop.send(());
        let longest = putting.await?.with_context(|| step.to_owned())?;
        self.add_row(step, elapsed, memory.peak()?, Some(longest))
    }

    /// Measures the start of a member until it serves all keys.
    async fn start_member(&mut self, step: &str, index: usize) -> Result<()> {
        let (cluster, started) = (&mut self.membership.cluster, Instant::now());
        let member = cluster.member(index);
        member.launch()?;
        self.limits[index].add(member.process()?.id())?;
        member.ready_within(WAIT).await?;
        let elapsed = started.elapsed();
        check_count(&mut cluster.clients(index).await?, self.keys).await?;
        let peak = Memory::of(cluster, index)?.peak()?;
        self.add_row(step, elapsed, peak, None)
    }

    /// Replaces the data of the first member by a snapshot, and deletes the file.
    async fn restore(&mut self, file: &Path) -> Result<()> {
        let member = self.membership.cluster.member(0);
        member.stop().await?;
        fs::remove_dir_all(member.data_dir())?;
        // The restore must not read pages that are cached outside of its limit.
        let snapshot = File::open(file)?;
        snapshot.sync_all()?;
        fadvise(snapshot, 0, None, Advice::DontNeed)?;
        let mut command = Command::new(metastore_binary()?);
        command
            .args(["snapshot", "restore", "--name=m1"])
            .arg(file)
            .arg(format!("--data-dir={}", member.data_dir().display()))
            .arg(format!("--initial-cluster=m1={}", member.peer_url()))
            .args(["--initial-advertise-peer-urls", member.peer_url()]);
        let started = Instant::now();
        let mut process = Process::spawn("restore", &mut command, &file.with_extension("log"))?;
        self.limits[0].add(process.id())?;
        let (memory, mut peak) = (Memory::of_process(&process), 0);
        while process.is_running() && started.elapsed() < WAIT {
            // A process that has just exited has no memory.
            peak = memory.peak().unwrap_or(peak);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let exit = process.wait(POLL_INTERVAL).await?;
        ensure!(exit == Exit::Code(0), "{exit:?}: {}", process.tail(10));
        self.add_row("restore the snapshot", started.elapsed(), peak, None)?;
        Ok(fs::remove_file(file)?)
    }

    fn add_row(
        &mut self,
        step: &str,
        elapsed: Duration,
        peak_bytes: u64,
        longest_put: Option<Duration>,
    ) -> Result<()> {
        let (seconds, mebibytes) = (elapsed.as_secs_f64(), peak_bytes >> 20);
        let put = longest_put.map_or(String::new(), |time| time.as_millis().to_string());
        eprintln!("{step}: {seconds:.0} s");
        let row = writeln!(
            self.table,
            "| {step} | {seconds:.0} | {mebibytes} | {put} |"
        );
        Ok(row?)
    }
}

/// Puts all keys with new values. Consecutive keys are in different namespaces.
async fn write_all(clients: &Clients, keys: usize, value_bytes: usize) -> Result<()> {
    let mut random = vec![0; RANDOM_BYTES + value_bytes];
    rand::rng().fill_bytes(&mut random);
    let random = Bytes::from(random);
    let key = |number: usize| {
        format!(
            "/registry/pods/namespace-{:03}/pod-{number:08}",
            number % 1000
        )
    };
    let value = |number: usize| {
        let start = number * value_bytes % RANDOM_BYTES;
        random.slice(start..start + value_bytes)
    };
    put_keys(clients, keys, &key, &value).await
}

/// Checks the number of keys on a member, and returns its revision.
async fn check_count(clients: &mut Clients, keys: usize) -> Result<i64> {
    let request = list().with_count_only().with_serializable();
    let response = clients.kv.range(request).await?.into_inner();
    ensure!(response.count == keys as i64, "{} keys", response.count);
    Ok(response.header.context("a header")?.revision)
}

async fn list_all(clients: &mut Clients, keys: usize) -> Result<()> {
    let mut parts = clients.kv.range_stream(list()).await?.into_inner();
    let mut listed = 0;
    while let Some(part) = parts.message().await? {
        listed += part.range_response.map_or(0, |range| range.kvs.len());
    }
    ensure!(listed == keys, "{listed} keys");
    Ok(())
}

async fn watch_all(clients: &Clients, keys: usize, start_revision: i64) -> Result<()> {
    let watches = [watch_prefix("/registry/").with_start_revision(start_revision)];
    let mut responses = clients.open_watches(watches).await?;
    let mut events = 0;
    while events < keys {
        let response = responses.message().await?.context("a response")?;
        ensure!(!response.canceled, "{}", response.cancel_reason);
        events += response.events.len();
    }
    ensure!(events == keys, "{events} events");
    Ok(())
}
