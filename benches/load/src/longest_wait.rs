//! How long puts, reads and lease renewals wait while the cluster works on another request.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use metastore_harness::requests::{get, put};
use metastore_proto::etcdserverpb::LeaseKeepAliveRequest;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use tokio::sync::watch;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use crate::bench::Bench;
use crate::client::{allow_timeout, connect, grant};
use crate::sample::Sample;

/// The lease that is renewed meanwhile.
const RENEWED_LEASE: i64 = 2;
/// Time between two requests of the same kind. The next one also waits for the response.
const PAUSE: Duration = Duration::from_millis(2);
/// Requests continue for so long after the work, because the member may not have finished it.
const AFTERWARDS: Duration = Duration::from_secs(3);
/// Time before the work, in which the member writes what it still has in memory.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// Measures the longest wait of each kind of request during `work`.
pub(crate) fn measure<W>(bench: &mut Bench<'_>, work: W) -> Result<Sample>
where
    W: AsyncFnOnce(Channel) -> Result<(), Status>,
{
    std::thread::sleep(SETTLE_TIME);
    let url = bench.cluster.url();
    let before = bench.cluster.memory_bytes("VmRSS")?;
    let mut sample = Sample::default();
    bench.runtime.block_on(async {
        grant(connect(&url).await?, RENEWED_LEASE).await?;
        let (stop, is_stopped) = watch::channel(false);
        let puts = tokio::spawn(longest_put(connect(&url).await?, is_stopped.clone()));
        let ranges = tokio::spawn(longest_range(connect(&url).await?, is_stopped.clone()));
        let renewals = tokio::spawn(longest_renewal(connect(&url).await?, is_stopped));
        let started = Instant::now();
        allow_timeout(work(connect(&url).await?).await)?;
        sample.set("work_ms", milliseconds(started.elapsed()));
        tokio::time::sleep(AFTERWARDS).await;
        stop.send(true)?;
        sample.set("longest_put_ms", milliseconds(puts.await??));
        sample.set("longest_range_ms", milliseconds(ranges.await??));
        sample.set("longest_renewal_ms", milliseconds(renewals.await??));
        anyhow::Ok(())
    })?;
    let mib = f64::from(1 << 20);
    let peak = bench.cluster.peak_memory_bytes()?;
    sample.set("memory_before_mib", before as f64 / mib);
    sample.set("memory_mib", peak as f64 / mib);
    Ok(sample)
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

async fn longest_put(channel: Channel, is_stopped: watch::Receiver<bool>) -> Result<Duration> {
    let send = move || {
        let mut kv = KvClient::new(channel.clone());
        async move { kv.put(put("meanwhile", "x")).await }
    };
    longest_call(send, is_stopped).await
}

/// Linearizable reads of one key.
async fn longest_range(channel: Channel, is_stopped: watch::Receiver<bool>) -> Result<Duration> {
    let send = move || {
        let mut kv = KvClient::new(channel.clone());
        async move { kv.range(get("meanwhile")).await }
    };
    longest_call(send, is_stopped).await
}

/// Repeats a call until it is stopped, and returns the longest time that it took.
async fn longest_call<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
    is_stopped: watch::Receiver<bool>,
) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    while !*is_stopped.borrow() {
        let started = Instant::now();
        allow_timeout(call().await)?;
        longest = longest.max(started.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(longest)
}

async fn longest_renewal(channel: Channel, is_stopped: watch::Receiver<bool>) -> Result<Duration> {
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    let mut leases = LeaseClient::new(channel);
    let stream = leases.lease_keep_alive(ReceiverStream::new(receiver));
    let request = LeaseKeepAliveRequest { id: RENEWED_LEASE };
    requests.send(request).await?;
    let mut responses = stream.await?.into_inner();
    let mut longest = Duration::ZERO;
    let mut started = Instant::now();
    loop {
        responses.next().await.context("the stream has ended")??;
        longest = longest.max(started.elapsed());
        if *is_stopped.borrow() {
            return Ok(longest);
        }
        tokio::time::sleep(PAUSE).await;
        started = Instant::now();
        requests.send(request).await?;
    }
}
