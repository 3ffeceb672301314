//! Memory remains bounded for any behaviour of clients. The tests measure the peak memory of the member's process.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::client::retry;
use metastore_cluster_tests::faults::leader;
use metastore_cluster_tests::{ENGINE_MEMORY, STABLE_LEADER, VALUE_CACHE, soak};
use metastore_harness::requests::{
    IntoOp, WatchExt, compaction, get, put, range, txn, watch_prefix,
};
use metastore_harness::{Clients, Cluster, Engine, Metrics, Process, Spec, Target, connect};
use metastore_proto::etcdserverpb::{RangeRequest, SnapshotRequest};
use tokio::task::JoinSet;
use tonic::Code;
use tonic::transport::Endpoint;

const WAIT: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;

/// The memory of a member's process.
pub(crate) struct Memory {
    process: u32,
}

impl Memory {
    pub(crate) fn of(cluster: &mut Cluster, index: usize) -> Result<Self> {
        Ok(Self::of_process(cluster.member(index).process()?))
    }

    pub(crate) fn of_process(process: &Process) -> Self {
        Self {
            process: process.id(),
        }
    }

    /// Returns the peak since [`Memory::reset_peak`], in bytes.
    pub(crate) fn peak(&self) -> Result<u64> {
        self.field("VmHWM:")
    }

    pub(crate) fn current(&self) -> Result<u64> {
        self.field("VmRSS:")
    }

    fn field(&self, name: &str) -> Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process))?;
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|value| value.trim().strip_suffix("kB"));
        let kib: u64 = kib.with_context(|| format!("no {name}"))?.trim().parse()?;
        Ok(kib << 10)
    }

    /// Resets the peak to the current memory.
    pub(crate) fn reset_peak(&self) -> Result<()> {
        Ok(fs::write(
            format!("/proc/{}/clear_refs", self.process),
            "5",
        )?)
    }
}

fn ensure_below(description: &str, growth: u64, bound: u64) -> Result<()> {
    ensure!(
        growth < bound,
        "{description}: {} MiB more than before, the bound is {} MiB",
        growth / MIB,
        bound / MIB
    );
    Ok(())
}

pub(crate) async fn start_single() -> Result<Cluster> {
    start_single_with(ENGINE_MEMORY).await
}

async fn start_single_with(engine_memory: &str) -> Result<Cluster> {
    let flags = [
        "--max-txn-ops=1000",
        "--quota-backend-bytes=8589934592",
        STABLE_LEADER,
        engine_memory,
        VALUE_CACHE,
    ];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1).with_flags(flags);
    Cluster::start(&spec).await
}

/// Connects with small flow control windows, so that the server can send only a little at a time.
async fn connect_slow_reader(url: &str) -> Result<Clients> {
    let endpoint = Endpoint::from_shared(url.to_owned())?
        .initial_stream_window_size(64 << 10)
        .initial_connection_window_size(64 << 10);
    Ok(Clients::new(endpoint.connect().await?))
}

/// Puts `count` values of 100 KiB to ten keys in turn.
async fn put_large(url: &str, count: usize) -> Result<()> {
    let value = Bytes::from(vec![7; 100 << 10]);
    let clients = Clients::new(connect(url).await?);
    let mut writers = JoinSet::new();
    for writer in 0..10 {
        let (mut kv, value) = (clients.kv.clone(), value.clone());
        writers.spawn(async move {
            for _ in 0..count / 10 {
                kv.put(put(format!("large/{writer}"), value.clone()))
                    .await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(result) = writers.join_next().await {
        result??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_that_never_reads_uses_no_memory() -> Result<()> {
    let mut cluster = start_single().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let memory = Memory::of(&mut cluster, 0)?;
    put_large(&url, 3_000).await?;
    let without_watcher = memory.peak()?;
    let watcher = connect_slow_reader(&url).await?;
    let watches = [watch_prefix("large/").with_prev_kv()];
    let mut responses = watcher.open_watches(watches).await?;
    let created = responses.message().await?.context("a response")?;
    ensure!(created.created);
    put_large(&url, 3_000).await?;
    let with_watcher = memory.peak()?;
    ensure_below(
        "300 MiB with previous values that are not read",
        with_watcher.saturating_sub(without_watcher),
        64 * MIB,
    )?;
    // The slow watcher still receives all events.
    let mut events = 0;
    while events < 3_000 {
        let response = tokio::time::timeout(WAIT, responses.message()).await??;
        let response = response.context("the watch has ended")?;
        ensure!(!response.canceled, "{}", response.cancel_reason);
        for event in &response.events {
            let previous = event.prev_kv.as_ref().context("a previous value")?;
            ensure!(previous.value.len() == 100 << 10);
        }
        events += response.events.len();
    }
    ensure!(events == 3_000, "{events} events");
    Ok(())
}

const TOO_MANY: &str = "etcdserver: too many requests";

/// The number of puts by their result.
#[derive(Debug, Default)]
struct PutCounts {
    succeeded: usize,
    rejected: usize,
    unknown: usize,
}

/// What the streams of a flood do after their planned puts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FloodEnd {
    Stop,
    /// The streams go on until a put of any stream is rejected. The member rejects puts only while
    /// nearly all streams wait, and on a busy machine the first puts time out before the last begin.
    WaitForRejection,
}

/// The number of puts after which a stream gives up waiting for a rejection.
const MAX_STREAM_PUTS: usize = 5;

/// Puts this number of values of 1 MiB on each of many streams of many connections.
async fn flood(url: &str, puts: usize, end: FloodEnd) -> Result<PutCounts> {
    let value = Bytes::from(vec![7; 1 << 20]);
    let must_go_on = Arc::new(AtomicBool::new(end == FloodEnd::WaitForRejection));

    let mut streams = JoinSet::new();
    for connection in 0..20 {
        let clients = Clients::new(connect(url).await?);
        for stream in 0..60 {
            let mut kv = clients.kv.clone();
            let request = put(format!("flood/{connection}/{stream}"), value.clone());
            let must_go_on = must_go_on.clone();
            streams.spawn(async move {
                let mut counts = PutCounts::default();
                for sent in 0..MAX_STREAM_PUTS {
                    if sent >= puts && !must_go_on.load(Ordering::Relaxed) {
                        break;
                    }
                    match kv.put(request.clone()).await {
                        Ok(_) => counts.succeeded += 1,
                        Err(status)
                            if (status.code(), status.message()) == (Code::Unknown, TOO_MANY) =>
                        {
                            counts.rejected += 1;
                            must_go_on.store(false, Ordering::Relaxed);
                        }
                        Err(_) => counts.unknown += 1,
                    }
                }
                counts
            });
        }
    }

    let mut total = PutCounts::default();
    while let Some(counts) = streams.join_next().await {
        let counts = counts?;
        total.succeeded += counts.succeeded;
        total.rejected += counts.rejected;
        total.unknown += counts.unknown;
    }
    Ok(total)
}

/// The memory that continuous puts may use: 256 MiB of admitted requests, as much in the windows of those that wait, and the
/// buffers of the log and the engine. The clients send 1.2 GiB at a time.
const FLOOD: u64 = 960 * MIB;

async fn flood_without_a_quorum(puts: usize) -> Result<()> {
    let flags = [STABLE_LEADER, ENGINE_MEMORY, VALUE_CACHE];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 3).with_flags(flags);
    let mut cluster = Cluster::start(&spec).await?;
    let leader_index = leader(&cluster).await?;
    let url = cluster.members()[leader_index].client_url().to_owned();
    let memory = Memory::of(&mut cluster, leader_index)?;
    let baseline = memory.current()?;
    // Nothing is committed while the other members are paused, so pending requests accumulate.
    for other in (0..3).filter(|other| *other != leader_index) {
        cluster.member(other).pause()?;
    }
    let counts = flood(&url, puts, FloodEnd::WaitForRejection).await?;
    let peak = memory.peak()?;
    ensure!(counts.rejected > 0, "nothing was refused: {counts:?}");
    ensure_below("puts without end", peak.saturating_sub(baseline), FLOOD)?;
    for other in (0..3).filter(|other| *other != leader_index) {
        cluster.member(other).resume()?;
    }
    retry("the cluster serves again", WAIT, async || {
        let mut clients = Clients::new(connect(&url).await?);
        clients.kv.put(put("after", "all")).await?;
        let read = clients.kv.range(get("after")).await?.into_inner();
        ensure!(read.count == 1);
        Ok(())
    })
    .await
}

async fn flood_single_member(puts: usize) -> Result<()> {
    let mut cluster = start_single().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let memory = Memory::of(&mut cluster, 0)?;
    let baseline = memory.current()?;
    let counts = flood(&url, puts, FloodEnd::Stop).await?;
    let peak = memory.peak()?;
    ensure!(counts.succeeded > 0, "nothing was written: {counts:?}");
    ensure_below("puts without end", peak.saturating_sub(baseline), FLOOD)?;
    let mut clients = Clients::new(connect(&url).await?);
    clients.kv.put(put("after", "all")).await?;
    ensure!(clients.kv.range(get("after")).await?.into_inner().count == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn continuous_writes_without_a_quorum_are_eventually_rejected() -> Result<()> {
    flood_without_a_quorum(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_survives_continuous_writes() -> Result<()> {
    flood_single_member(1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_floods_members_repeatedly() -> Result<()> {
    flood_without_a_quorum(4).await?;
    flood_single_member(4).await
}

/// Fills a member with `count` keys like those of small objects.
pub(crate) async fn fill(clients: &Clients, count: usize) -> Result<()> {
    let key = |number: usize| format!("/registry/pods/namespace/{number:08}");
    put_keys(clients, count, &key, &|_| Bytes::from_static(&[7; 200])).await
}

/// Puts `count` keys, in transactions of at most one MiB of values.
pub(crate) async fn put_keys(
    clients: &Clients,
    count: usize,
    key: &dyn Fn(usize) -> String,
    value: &dyn Fn(usize) -> Bytes,
) -> Result<()> {
    let batch = ((1 << 20) / value(0).len().max(1)).clamp(1, 1_000);
    let mut transactions = JoinSet::new();
    for first in (0..count).step_by(batch) {
        let numbers = first..count.min(first + batch);
        let request = txn(
            [],
            numbers.map(|number| put(key(number), value(number)).op()),
            [],
        );
        let mut kv = clients.kv.clone();
        transactions.spawn(async move { kv.txn(request).await });
        if transactions.len() == 8 {
            transactions.join_next().await.context("one of them")???;
        }
    }
    while let Some(result) = transactions.join_next().await {
        result??;
    }
    Ok(())
}

pub(crate) fn list() -> RangeRequest {
    range("/registry/", "/registry0")
}

/// Reads the list as a stream, with a `pause` after each of the first hundred parts. Returns the number of keys.
async fn read_slowly(url: &str, pause: Duration) -> Result<usize> {
    let mut clients = connect_slow_reader(url).await?;
    let mut parts = clients.kv.range_stream(list()).await?.into_inner();
    let (mut keys, mut number) = (0, 0);
    while let Some(part) = parts.message().await? {
        keys += part.range_response.map_or(0, |response| response.kvs.len());
        if number < 100 {
            tokio::time::sleep(pause).await;
        }
        number += 1;
    }
    Ok(keys)
}

/// Returns the additional memory that lists of `count` keys use: as a stream, and as one response.
async fn measure_lists(count: usize, pause: Duration) -> Result<(u64, u64)> {
    // A list fills the cache of the engine, so that cache must be smaller than the bound.
    let mut cluster = start_single_with("--engine-memory-bytes=16777216").await?;
    let url = cluster.members()[0].client_url().to_owned();
    let memory = Memory::of(&mut cluster, 0)?;
    let mut clients = Clients::new(connect(&url).await?);
    fill(&clients, count).await?;
    memory.reset_peak()?;
    let baseline = memory.current()?;
    let keys = read_slowly(&url, pause).await?;
    ensure!(keys == count, "{keys} keys");
    let streamed = memory.peak()?.saturating_sub(baseline);
    memory.reset_peak()?;
    let baseline = memory.current()?;
    let response = clients.kv.range(list()).await?.into_inner();
    ensure!(response.kvs.len() == count, "{} keys", response.kvs.len());
    let unary = memory.peak()?.saturating_sub(baseline);
    Ok((streamed, unary))
}

/// Memory that a list of any length may use, including that of the engine during the same time.
const LIST_MEMORY: u64 = 32 * MIB;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_many_keys_is_not_copied() -> Result<()> {
    let (streamed, unary) = measure_lists(200_000, Duration::from_millis(20)).await?;
    ensure_below("a list as a stream", streamed, LIST_MEMORY)?;
    ensure_below("a list in one answer", unary, LIST_MEMORY)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_lists_a_million_keys() -> Result<()> {
    let (streamed, unary) = measure_lists(1_000_000, Duration::from_millis(100)).await?;
    soak::report(&format!(
        "a list of 1 000 000 keys: {} MiB as a stream read slowly, {} MiB in one answer",
        streamed / MIB,
        unary / MIB
    ));
    ensure_below("a list as a stream", streamed, LIST_MEMORY)?;
    ensure_below("a list in one answer", unary, LIST_MEMORY)
}

/// The measured costs of a snapshot.
#[derive(Debug)]
struct SnapshotCost {
    bytes: u64,
    /// The memory in addition to that of the idle member.
    memory: u64,
    /// Duration of the longest put during that time.
    longest_put: Duration,
}

/// Waits until the engine has stored all puts, so that this work is not attributed to later requests.
pub(crate) async fn wait_until_stored(url: &str) -> Result<()> {
    retry("everything is stored", WAIT, async || {
        let pending = Metrics::scrape(url)
            .await?
            .value("metastore_store_pending_bytes")?;
        ensure!(pending == 0.0, "{pending} bytes are pending");
        Ok(())
    })
    .await
}

/// Puts until the member has exited, and compacts as soon as possible. Returns the duration of the longest put.
async fn write_continuously(mut writer: Clients, may_compact: Arc<AtomicBool>) -> Duration {
    let (mut longest, mut revision) = (Duration::ZERO, 0);
    loop {
        let started = Instant::now();
        let response = writer.kv.put(put("meanwhile", "x")).await;
        let Ok(response) = response else {
            return longest;
        };
        longest = longest.max(started.elapsed());
        let newest = response
            .into_inner()
            .header
            .map_or(0, |header| header.revision);
        if newest > revision + 100 && may_compact.load(Ordering::Relaxed) {
            revision = newest;
            // A late compaction is rejected.
            drop(writer.kv.compact(compaction(revision)).await);
        }
    }
}

/// Fetches a snapshot of `count` values of 100 KiB while puts and compactions continue.
async fn snapshot(count: usize) -> Result<SnapshotCost> {
    let mut cluster = start_single().await?;
    let url = cluster.members()[0].client_url().to_owned();
    let memory = Memory::of(&mut cluster, 0)?;
    put_large(&url, count).await?;
    wait_until_stored(&url).await?;
    let writer = Clients::new(connect(&url).await?);
    let mut clients = Clients::new(connect(&url).await?);
    memory.reset_peak()?;
    let baseline = memory.current()?;
    let is_pinned = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn(write_continuously(writer, is_pinned.clone()));
    let mut pieces = clients.maintenance.snapshot(SnapshotRequest {}).await?;
    let first = pieces.get_mut().message().await?;
    let mut bytes = first.context("a first piece")?.blob.len() as u64;
    is_pinned.store(true, Ordering::Relaxed);
    // The state was read completely once, and the memory of the puts was released, so the measurement restarts.
    let counting = memory.peak()?.saturating_sub(baseline);
    memory.reset_peak()?;
    let baseline = memory.current()?;
    while let Some(piece) = pieces.get_mut().message().await? {
        bytes += piece.blob.len() as u64;
    }
    let sending = memory.peak()?.saturating_sub(baseline);
    ensure!(
        !writing.is_finished(),
        "a put has failed during the snapshot"
    );
    drop(cluster);
    Ok(SnapshotCost {
        bytes,
        memory: counting.max(sending),
        longest_put: writing.await?,
    })
}

/// The memory that a snapshot of any size may use, including that of concurrent puts and compactions.
const SNAPSHOT: u64 = 64 * MIB;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_needs_little_memory() -> Result<()> {
    let cost = snapshot(2_000).await?;
    ensure!(cost.bytes > 190 * MIB, "{cost:?}");
    ensure_below("a snapshot", cost.memory, SNAPSHOT)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_a_snapshot_does_not_delay_requests() -> Result<()> {
    let cost = snapshot(2_000).await?;
    ensure!(cost.longest_put < Duration::from_secs(2), "{cost:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_snapshots_a_gibibyte_and_serves_a_lone_slow_reader() -> Result<()> {
    let cost = snapshot(11_000).await?;
    soak::report(&format!(
        "a snapshot of {} MiB: {} MiB more memory, the slowest put took {:?}",
        cost.bytes / MIB,
        cost.memory / MIB,
        cost.longest_put
    ));
    ensure!(cost.bytes > 1 << 30, "{cost:?}");
    ensure_below("a snapshot", cost.memory, SNAPSHOT)?;
    let cluster = start_single().await?;
    let url = cluster.members()[0].client_url().to_owned();
    put_large(&url, 1_000).await?;
    let mut clients = connect_slow_reader(&url).await?;
    let mut pieces = clients.maintenance.snapshot(SnapshotRequest {}).await?;
    let first = pieces.get_mut().message().await?.context("no piece")?;
    ensure!(first.remaining_bytes > 0);
    // After 30 seconds the client is slow, but nothing needs what it occupies.
    tokio::time::sleep(Duration::from_secs(45)).await;
    let mut bytes = 0;
    while let Some(piece) = pieces.get_mut().message().await? {
        bytes += piece.blob.len() as u64;
    }
    ensure!(bytes >= first.remaining_bytes, "only {bytes} bytes");
    let metrics = Metrics::scrape(&url).await?;
    ensure!(metrics.sum("metastore_response_stalls_total", &[]) == 0.0);
    Ok(())
}
