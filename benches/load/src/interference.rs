//! Puts at a steady rate while the members do something else.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::client;
use crate::cluster::Cluster;
use crate::sample::Sample;

/// More entries than etcd retains in its log for an unreachable member.
const LOG_ENTRIES: u64 = 10_000;

/// Puts in a second.
const STEADY: u64 = 500;

/// Measures puts first without other work and then, after `prepare`, during `work`.
fn measure_during<W>(
    bench: &mut Bench<'_>,
    prepare: impl FnOnce(&mut Cluster) -> Result<()>,
    work: W,
) -> Result<Sample>
where
    W: AsyncFnOnce(&str) -> Result<()>,
{
    let url = bench.cluster.url();
    let time = Duration::from_secs_f64((15.0 * bench.scale.0).max(3.0));
    let baseline = bench
        .runtime
        .block_on(client::steady_puts(&url, STEADY, time))?;
    prepare(bench.cluster)?;
    let busy = bench.runtime.block_on(async {
        let (busy, work_result) = tokio::join!(client::steady_puts(&url, STEADY, time), work(&url));
        work_result?;
        busy
    })?;
    let mut sample = busy;
    sample.set("quiet_p99.9", baseline.figures["p99.9"]);
    sample.set(
        "busy_to_quiet",
        sample.figures["p99.9"] / baseline.figures["p99.9"],
    );
    Ok(sample)
}

pub(crate) fn during_defragment(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let keys = bench.scale.of(300_000);
    bench
        .runtime
        .block_on(client::fill_at_once(&url, keys, 256))?;
    bench
        .runtime
        .block_on(client::fill_at_once(&url, keys, 256))?;
    measure_during(bench, |_| Ok(()), async |url| client::defragment(url).await)
}

pub(crate) fn during_compaction(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let mut revision = 0;
    for _ in 0..10 {
        let keys = bench.scale.of(100_000);
        revision = bench.runtime.block_on(client::fill(&url, keys, 256))?;
    }
    measure_during(
        bench,
        |_| Ok(()),
        async |url| client::compact(url, revision).await,
    )
}

/// A client takes a snapshot.
pub(crate) fn during_backup(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let keys = bench.scale.of(300_000);
    bench
        .runtime
        .block_on(client::fill_at_once(&url, keys, 1024))?;
    measure_during(
        bench,
        |_| Ok(()),
        async |url| client::take_snapshot(url).await,
    )
}

/// A follower restarts after the log was purged, and receives a snapshot.
pub(crate) fn during_snapshot(bench: &mut Bench<'_>) -> Result<Sample> {
    let url = bench.cluster.url();
    let keys = bench.scale.of(300_000);
    let stopped = bench.cluster.stop_follower()?;
    bench
        .runtime
        .block_on(client::fill_at_once(&url, keys, 1024))?;
    let entries = client::fill(&url, LOG_ENTRIES, 256);
    bench.runtime.block_on(entries)?;
    let port = stopped.client_port();
    let sample = measure_during(
        bench,
        |cluster| cluster.launch_again(stopped),
        async |_| Cluster::wait_until_healthy(port).await,
    )?;
    ensure!(
        bench.cluster.snapshots_sent() > 0,
        "no state was sent to the member"
    );
    Ok(sample)
}
