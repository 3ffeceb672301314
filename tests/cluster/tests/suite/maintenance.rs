//! Defragmentation and a large compaction do not delay requests; automatic compaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::lazy_clients;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::urls;
use metastore_cluster_tests::{STABLE_LEADER, soak};
use metastore_harness::requests::{RangeExt, get, physical_compaction, put};
use metastore_harness::{Cluster, Engine, Metrics, Spec, Target};
use metastore_linearizability::Writes;
use metastore_proto::etcdserverpb::DefragmentRequest;
use tokio::task::JoinSet;

const KEYS: usize = 64;
const VALUE_BYTES: usize = 512;
/// No request may take longer during that time. The test's clients and the member share a machine of two cores.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum number of reads, and of writes, during each operation.
const OVERLAP: usize = 20;

fn key(number: usize) -> String {
    format!("hot/{number:02}")
}

/// Puts the same keys repeatedly. Returns the newest revision.
async fn create_revisions(url: &str, revisions: usize) -> Result<i64> {
    let mut writers = JoinSet::new();
    for number in 0..KEYS {
        let mut clients = lazy_clients(url)?;
        writers.spawn(async move {
            let mut revision = 0;
            for round in 0..revisions / KEYS {
                let value = vec![round as u8; VALUE_BYTES];
                let response = clients.kv.put(put(key(number), value)).await?.into_inner();
                revision = response.header.unwrap_or_default().revision;
            }
            anyhow::Ok(revision)
        });
    }
    let mut newest = 0;
    while let Some(revision) = writers.join_next().await {
        newest = newest.max(revision??);
    }
    Ok(newest)
}

/// When a request was sent, and its response time.
type Sample = (Instant, Duration);

/// Clients that read continuously.
struct Readers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Result<Vec<Sample>>>,
}

impl Readers {
    fn start(url: &str) -> Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for serializable in [false, true] {
            let (mut clients, stop) = (lazy_clients(url)?, stop.clone());
            tasks.spawn(async move {
                let mut samples = Vec::new();
                for number in 0.. {
                    if stop.load(Ordering::SeqCst) {
                        break;
                    }
                    let request = if serializable {
                        get(key(number % KEYS)).with_serializable()
                    } else {
                        get(key(number % KEYS))
                    };
                    let started = Instant::now();
                    let response = clients.kv.range(request).await?.into_inner();
                    samples.push((started, started.elapsed()));
                    ensure!(response.count == 1, "{response:?}");
                }
                Ok(samples)
            });
        }
        Ok(Self { stop, tasks })
    }

    async fn finish(mut self) -> Result<Vec<Sample>> {
        self.stop.store(true, Ordering::SeqCst);
        let mut all_samples = Vec::new();
        while let Some(samples) = self.tasks.join_next().await {
            all_samples.extend(samples.context("a reader panicked")??);
        }
        Ok(all_samples)
    }
}

/// An operation of an administrator, with its start and end.
struct Operation {
    name: &'static str,
    started: Instant,
    ended: Instant,
}

impl Operation {
    /// Returns the number of requests during the operation, and the longest response time.
    fn overlapping_requests(&self, samples: &[Sample]) -> (usize, Duration) {
        let overlapping = samples
            .iter()
            .filter(|(sent, elapsed)| *sent < self.ended && *sent + *elapsed > self.started);
        overlapping.fold((0, Duration::ZERO), |(count, worst), (_, elapsed)| {
            (count + 1, worst.max(*elapsed))
        })
    }

    fn check(&self, reads: &[Sample], writes: &[Sample]) -> Result<()> {
        let duration = self.ended - self.started;
        for (kind, samples) in [("reads", reads), ("writes", writes)] {
            let (count, worst) = self.overlapping_requests(samples);
            let summary = format!(
                "{} took {duration:?} and met {count} {kind}, of which one took {worst:?}",
                self.name
            );
            ensure!(count >= OVERLAP && worst < TIMEOUT, "{summary}");
        }
        Ok(())
    }
}

/// Returns the number of revisions that compactions have removed.
async fn compacted_revisions(url: &str) -> Result<f64> {
    let name = "etcd_debugging_mvcc_db_compaction_keys_total";
    Metrics::scrape(url).await?.value(name)
}

fn samples(writes: &Writes) -> Vec<Sample> {
    let acknowledged = writes.acknowledged.values();
    acknowledged
        .map(|write| (write.sent_at, write.response_time))
        .collect()
}

/// Defragments and compacts this number of revisions while clients read and write, and checks that no request fails.
/// Returns the operations, the reads and the writes.
async fn maintain_under_load(
    revisions: usize,
) -> Result<(Vec<Operation>, Vec<Sample>, Vec<Sample>)> {
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1).with_flags([STABLE_LEADER]);
    let cluster = Cluster::start(&spec).await?;
    let endpoints = urls(&cluster);
    let revision = create_revisions(&endpoints[0], revisions).await?;
    let readers = Readers::start(&endpoints[0])?;
    let options = LoadOptions {
        writers: 4,
        ..LoadOptions::default()
    };
    let load = Load::start("beside", &endpoints, &options)?;
    load.progress(100, Duration::from_secs(60)).await?;
    let mut clients = lazy_clients(&endpoints[0])?;
    let mut operations = Vec::new();
    for name in ["Defragment", "Compact", "Defragment"] {
        let started = Instant::now();
        if name == "Compact" {
            clients.kv.compact(physical_compaction(revision)).await?;
        } else {
            clients.maintenance.defragment(DefragmentRequest {}).await?;
        }
        let ended = Instant::now();
        operations.push(Operation {
            name,
            started,
            ended,
        });
        load.progress(100, Duration::from_secs(60)).await?;
    }
    let compacted = compacted_revisions(&endpoints[0]).await?;
    ensure!(
        compacted >= (revisions - KEYS) as f64,
        "{compacted} revisions were compacted"
    );
    let reads = readers.finish().await?;
    let writes = load.finish().await?;
    ensure!(writes.errors.is_empty(), "{:?}", writes.errors);
    Ok((operations, reads, samples(&writes)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_served_during_defragmentation_and_compaction() -> Result<()> {
    let (operations, reads, writes) = maintain_under_load(25_600).await?;
    for (kind, samples) in [("reads", reads), ("writes", writes)] {
        let counts = operations
            .iter()
            .map(|operation| operation.overlapping_requests(&samples).0);
        let count: usize = counts.sum();
        ensure!(count >= OVERLAP, "the operations met {count} {kind}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_defragmentation_and_compaction_do_not_delay_requests() -> Result<()> {
    let (operations, reads, writes) = maintain_under_load(102_400).await?;
    operations
        .iter()
        .try_for_each(|operation| operation.check(&reads, &writes))
}

/// Like etcd, the member checks the revisions every five minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_compacts_by_revision() -> Result<()> {
    let flags = [
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=100",
    ];
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1).with_flags(flags);
    let cluster = Cluster::start(&spec).await?;
    let mut clients = lazy_clients(cluster.members()[0].client_url())?;
    let mut newest = 0;
    for _ in 0..300 {
        let response = clients.kv.put(put("a", "1")).await?.into_inner();
        newest = response.header.unwrap_or_default().revision;
    }
    let range_at = |revision| get("a").with_revision(revision);
    let started = Instant::now();
    while clients.kv.range(range_at(newest - 101)).await.is_ok() {
        let elapsed = started.elapsed();
        ensure!(elapsed < Duration::from_secs(330), "nothing is compacted");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    clients.kv.range(range_at(newest - 100)).await?;
    soak::report("of 300 revisions the newest 100 are kept");
    Ok(())
}
