//! The neighbour: small puts and lease renewals at a steady rate, with a connection and a thread of its own.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use metastore_harness::Clients;
use metastore_harness::requests::put;
use metastore_proto::etcdserverpb::LeaseKeepAliveRequest;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use crate::bench::Bench;
use crate::client::{connect, grant, percentiles};
use crate::process;
use crate::sample::Sample;

/// A put and a renewal are sent so often, however long the responses take.
const INTERVAL: Duration = Duration::from_millis(20);
const ALONE_TIME: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const LEASE: i64 = 1;
/// The priority of the neighbour's thread, so that its latencies do not include its own wait for a core.
const NICENESS: i32 = -10;

/// The latencies in milliseconds. A failed request counts with the time until its failure.
#[derive(Default)]
struct Latencies {
    puts: Vec<f64>,
    renewals: Vec<f64>,
    failures: usize,
    /// The longest time by which the neighbour itself has sent a request too late.
    max_lateness: Duration,
}

impl Latencies {
    /// Returns the percentile of the puts or of the renewals, whichever is higher.
    fn percentile(&self, name: &str) -> f64 {
        let of = |all: &[f64]| percentiles(all.to_vec(), INTERVAL).figures[name];
        of(&self.puts).max(of(&self.renewals))
    }
}

pub(super) fn measure_alone(bench: &mut Bench<'_>) -> Result<Sample> {
    let idle = async {
        sleep(ALONE_TIME).await;
        Ok(())
    };
    Ok(measure_during(bench, idle)?.1)
}

/// Measures the neighbour during `load`. Returns the load's result and the neighbour's figures.
pub(super) fn measure_during<T>(
    bench: &Bench<'_>,
    load: impl Future<Output = Result<T>>,
) -> Result<(T, Sample)> {
    let url = bench.cluster.url();
    let lease = async { grant(connect(&url).await?, LEASE).await };
    bench.runtime.block_on(lease)?;
    let cpu_seconds = || process::cpu_seconds(std::process::id());
    let (started, cpu_before) = (Instant::now(), cpu_seconds()?);
    let (result, loaded) = run_beside(&url, || bench.runtime.block_on(load))?;
    eprintln!(
        "the clients used {:.2} cores; the neighbour was at most {:.1?} late",
        (cpu_seconds()? - cpu_before) / started.elapsed().as_secs_f64(),
        loaded.max_lateness,
    );
    let mut sample = Sample::default();
    sample.set("neighbour's median (ms)", loaded.percentile("p50"));
    sample.set("neighbour's p99 (ms)", loaded.percentile("p99"));
    if loaded.failures > 0 {
        sample.set("neighbour's failed requests", loaded.failures as f64);
    }
    Ok((result?, sample))
}

fn run_beside<T>(url: &str, work: impl FnOnce() -> T) -> Result<(T, Latencies)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let clients = Clients::new(runtime.block_on(connect(url))?);
    let (stop, stopped) = oneshot::channel();
    let neighbour = thread::spawn(move || {
        // Linux applies this to the calling thread.
        if let Err(error) = rustix::process::setpriority_process(None, NICENESS) {
            eprintln!("failed to raise the neighbour's priority; it may be late: {error}");
        }
        runtime.block_on(send_until(clients, stopped))
    });
    let result = work();
    drop(stop);
    let latencies = neighbour.join();
    Ok((
        result,
        latencies.map_err(|_| anyhow!("the neighbour has panicked"))?,
    ))
}

async fn send_until(clients: Clients, mut stopped: oneshot::Receiver<()>) -> Latencies {
    let (mut latencies, mut rounds) = (Latencies::default(), JoinSet::new());
    let mut ticks = interval(INTERVAL);
    loop {
        let due = tokio::select! {
            due = ticks.tick() => due,
            _ = &mut stopped => break,
        };
        latencies.max_lateness = latencies.max_lateness.max(due.elapsed());
        let (mut kv, mut leases) = (clients.kv.clone(), clients.lease.clone());
        let write = time(async move { kv.put(put("neighbour", "x")).await });
        let renewal = time(async move {
            let request = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
            let responses = leases.lease_keep_alive(request).await?;
            let mut responses = responses.into_inner();
            responses.message().await?;
            // A stream that is dropped before its end is reset, and servers limit resets.
            tokio::spawn(async move { responses.message().await });
            Ok(())
        });
        rounds.spawn(async { tokio::join!(write, renewal) });
    }
    for ((write, is_written), (renewal, is_renewed)) in rounds.join_all().await {
        latencies.puts.push(write);
        latencies.renewals.push(renewal);
        latencies.failures += usize::from(!is_written) + usize::from(!is_renewed);
    }
    latencies
}

/// Returns the milliseconds that a request takes, and whether it succeeds.
async fn time<T>(request: impl Future<Output = tonic::Result<T>>) -> (f64, bool) {
    let started = Instant::now();
    let is_served = matches!(timeout(REQUEST_TIMEOUT, request).await, Ok(Ok(_)));
    (started.elapsed().as_secs_f64() * 1e3, is_served)
}
