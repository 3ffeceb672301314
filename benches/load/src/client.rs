//! A client for loads that etcd's benchmark client does not support: prepared data, watch delays, puts at a steady rate
//! while the server does something else.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use metastore_harness::Clients;
use metastore_harness::requests::{IntoOp, PutExt, physical_compaction, put, txn, watch_prefix};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    DefragmentRequest, LeaseGrantRequest, PutRequest, SnapshotRequest,
};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::sample::Sample;

/// Number of random bytes of which values are parts. Adjacent keys get different parts, which cannot be compressed together.
const RANDOM_BYTES: usize = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// Watchers, and the puts that they receive.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WatchLoad {
    pub(crate) connections: u64,
    pub(crate) watchers: u64,
    /// Number of prefixes among which the watchers and the puts are divided.
    pub(crate) prefixes: u64,
    pub(crate) puts: u64,
    pub(crate) per_second: u64,
}

pub(crate) async fn connect(url: &str) -> Result<Channel> {
    Ok(Endpoint::from_shared(url.to_owned())?
        .tcp_nodelay(true)
        .connect()
        .await?)
}

/// The key of a number, as a Kubernetes object's path.
pub(crate) fn key(number: u64) -> Vec<u8> {
    format!("/registry/pods/default/pod-{number:08}").into_bytes()
}

/// Grants a lease that does not expire during a load.
pub(crate) async fn grant(channel: Channel, id: i64) -> Result<()> {
    let request = LeaseGrantRequest { id, ttl: 3_600 };
    LeaseClient::new(channel).lease_grant(request).await?;
    Ok(())
}

/// Writes `count` keys, `batch` of them in each request. Returns the last revision.
pub(crate) async fn fill(
    url: &str,
    count: u64,
    value_bytes: usize,
    batch: u64,
    lease: i64,
) -> Result<i64> {
    let next = Arc::new(AtomicU64::new(0));
    let random = Bytes::from(random_bytes(RANDOM_BYTES + value_bytes));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let kv = KvClient::new(connect(url).await?);
        for _ in 0..64_u64.div_ceil(batch) {
            let (mut kv, next) = (kv.clone(), next.clone());
            let random = random.clone();
            let value = move |number: u64| {
                let start = number as usize * value_bytes % RANDOM_BYTES;
                random.slice(start..start + value_bytes)
            };
            tasks.spawn(async move {
                let mut revision = 0;
                loop {
                    let first = next.fetch_add(batch, Ordering::Relaxed);
                    if first >= count {
                        return Ok::<i64, tonic::Status>(revision);
                    }
                    let numbers = first..(first + batch).min(count);
                    let puts =
                        numbers.map(|number| put(key(number), value(number)).with_lease(lease));
                    revision = write(&mut kv, puts.collect()).await?;
                }
            });
        }
    }
    let mut last = 0;
    while let Some(result) = tasks.join_next().await {
        last = last.max(result??);
    }
    Ok(last)
}

/// One put as it is, several as a transaction; returns the revision.
async fn write(
    kv: &mut KvClient<Channel>,
    mut puts: Vec<PutRequest>,
) -> Result<i64, tonic::Status> {
    let header = if puts.len() == 1 {
        kv.put(puts.remove(0)).await?.into_inner().header
    } else {
        let success = puts.into_iter().map(IntoOp::op);
        kv.txn(txn([], success, [])).await?.into_inner().header
    };
    Ok(header.map_or(0, |header| header.revision))
}

pub(crate) fn random_bytes(count: usize) -> Vec<u8> {
    // The bytes differ, so that an engine with compression has no advantage.
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    (0..count)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        })
        .collect()
}

/// Latencies in milliseconds, gathered by any number of tasks.
pub(crate) fn percentiles(mut latencies: Vec<f64>, elapsed: Duration) -> Sample {
    let mut sample = Sample::default();
    sample.set("rate", latencies.len() as f64 / elapsed.as_secs_f64());
    latencies.sort_by(f64::total_cmp);
    let percentile = |share: f64| {
        latencies
            .get(((latencies.len() as f64 * share) as usize).min(latencies.len().saturating_sub(1)))
    };
    for (name, share) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)] {
        sample.set(name, percentile(share).copied().unwrap_or(0.0));
    }
    sample
}

/// The latencies of all tasks together.
pub(crate) async fn gather<E>(
    mut tasks: tokio::task::JoinSet<Result<Vec<f64>, E>>,
    started: Instant,
) -> Result<Sample>
where
    E: Into<anyhow::Error> + Send + 'static,
{
    let mut latencies = Vec::new();
    while let Some(result) = tasks.join_next().await {
        latencies.extend(result?.map_err(Into::into)?);
    }
    Ok(percentiles(latencies, started.elapsed()))
}

/// etcd ends requests that have waited for seven seconds. Their time counts like that of a response.
pub(crate) fn allow_timeout<T>(result: Result<T, Status>) -> Result<()> {
    match result {
        Err(status) if !status.message().contains("request timed out") => Err(status.into()),
        _ => Ok(()),
    }
}

/// etcd rejects writes at once while 5,000 entries wait to be applied. Without a retry, they would count as fast ones.
async fn put_until_accepted(mut kv: KvClient<Channel>, put: PutRequest) -> Result<()> {
    let started = Instant::now();
    loop {
        match kv.put(put.clone()).await {
            Err(status) if status.message().contains("too many requests") => {
                ensure!(started.elapsed() < RETRY_TIMEOUT, status);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return allow_timeout(result),
        }
    }
}

/// Puts at a steady rate for a time, however long the responses take: latencies count from the time at which a put was
/// due.
pub(crate) async fn steady_puts(url: &str, per_second: u64, time: Duration) -> Result<Sample> {
    let kv = KvClient::new(connect(url).await?);
    let (started, value) = (Instant::now(), random_bytes(256));
    let mut tick = tokio::time::interval(Duration::from_micros(1_000_000 / per_second));
    let (mut waiting, mut latencies, mut number) = (FuturesUnordered::new(), Vec::new(), 0_u64);
    while started.elapsed() < time {
        tokio::select! {
            due = tick.tick() => {
                let kv = kv.clone();
                number += 1;
                let put = put(format!("steady-{}", number % 10_000), value.clone());
                waiting.push(async move { put_until_accepted(kv, put).await.map(|()| due.elapsed()) });
            }
            Some(response) = waiting.next(), if !waiting.is_empty() => latencies.push(response?.as_secs_f64() * 1e3),
        }
    }
    while let Some(response) = waiting.next().await {
        latencies.push(response?.as_secs_f64() * 1e3);
    }
    Ok(percentiles(latencies, started.elapsed()))
}

/// Makes the puts one after the other, and measures the delay of each watcher from the sending of a put to the
/// arrival of its event. The rate is of events delivered.
pub(crate) async fn watch_delay(url: &str, load: WatchLoad) -> Result<Sample> {
    let WatchLoad {
        connections,
        watchers,
        prefixes,
        puts,
        per_second,
    } = load;
    let sent: Arc<Vec<AtomicU64>> = Arc::new((0..puts).map(|_| AtomicU64::new(0)).collect());
    let started = Instant::now();
    let mut tasks = tokio::task::JoinSet::new();
    for connection in 0..connections {
        let own = (0..watchers).filter(|watcher| watcher % connections == connection);
        let watched: Vec<u64> = own.map(|watcher| watcher * prefixes / watchers).collect();
        let stream = open_watches(url, &watched).await?;
        let events = |prefix: &u64| puts.saturating_sub(*prefix).div_ceil(prefixes);
        let expected = watched.iter().map(events).sum();
        tasks.spawn(receive(stream, sent.clone(), started, expected));
    }
    let mut kv = KvClient::new(connect(url).await?);
    let mut tick = tokio::time::interval(Duration::from_micros(1_000_000 / per_second));
    let first = Instant::now();
    for number in 0..puts {
        tick.tick().await;
        sent[number as usize].store(started.elapsed().as_nanos() as u64, Ordering::Relaxed);
        let key = format!("watched/{}/key", number % prefixes);
        kv.put(put(key, number.to_string())).await?;
    }
    gather(tasks, first).await
}

pub(crate) type WatchStream = tonic::Streaming<metastore_proto::etcdserverpb::WatchResponse>;

/// Opens a connection with a watch for each of these numbered prefixes.
pub(crate) async fn open_watches(url: &str, prefixes: &[u64]) -> Result<WatchStream> {
    let watches = prefixes
        .iter()
        .map(|prefix| watch_prefix(&format!("watched/{prefix}/")));
    let mut stream = Clients::new(connect(url).await?)
        .open_watches(watches)
        .await?;
    for _ in prefixes {
        stream.message().await?;
    }
    Ok(stream)
}

async fn receive(
    mut stream: WatchStream,
    sent: Arc<Vec<AtomicU64>>,
    started: Instant,
    expected: u64,
) -> Result<Vec<f64>, tonic::Status> {
    let mut delays = Vec::new();
    while (delays.len() as u64) < expected {
        let Some(response) = stream.message().await? else {
            break;
        };
        let now = started.elapsed().as_nanos() as u64;
        for event in response.events {
            let number = event
                .kv
                .and_then(|kv| std::str::from_utf8(&kv.value).ok()?.parse::<usize>().ok());
            if let Some(sent_at) = number.and_then(|number| sent.get(number)) {
                delays.push(now.saturating_sub(sent_at.load(Ordering::Relaxed)) as f64 / 1e6);
            }
        }
    }
    Ok(delays)
}

pub(crate) async fn defragment(url: &str) -> Result<()> {
    MaintenanceClient::new(connect(url).await?)
        .defragment(DefragmentRequest {})
        .await?;
    Ok(())
}

/// Reads a member's snapshot to its end, as a backup does.
pub(crate) async fn take_snapshot(url: &str) -> Result<()> {
    let response = MaintenanceClient::new(connect(url).await?)
        .snapshot(SnapshotRequest {})
        .await?;
    let (mut pieces, mut remaining) = (response.into_inner(), None);
    while let Some(piece) = pieces.message().await? {
        remaining = Some(piece.remaining_bytes);
    }
    ensure!(remaining == Some(0), "a truncated snapshot");
    Ok(())
}

/// Compacts and waits until the old revisions are removed.
pub(crate) async fn compact(url: &str, revision: i64) -> Result<()> {
    KvClient::new(connect(url).await?)
        .compact(physical_compaction(revision))
        .await?;
    Ok(())
}
