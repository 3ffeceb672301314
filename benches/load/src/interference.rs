//! Puts at a steady rate while the members do something else.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::client;
use crate::cluster::{Cluster, wait_until_healthy};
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
    let keys = bench.scale.of(300_000);
    bench.fill_at_once(keys, 256)?;
    bench.fill_at_once(keys, 256)?;
    measure_during(bench, |_| Ok(()), async |url| client::defragment(url).await)
}

pub(crate) fn during_compaction(bench: &mut Bench<'_>) -> Result<Sample> {
    let mut revision = 0;
    for _ in 0..10 {
        let keys = bench.scale.of(100_000);
        revision = bench.fill(keys, 256)?;
    }
    measure_during(
        bench,
        |_| Ok(()),
        async |url| client::compact(url, revision).await,
    )
}

/// A client takes a snapshot.
pub(crate) fn during_backup(bench: &mut Bench<'_>) -> Result<Sample> {
    let keys = bench.scale.of(300_000);
    bench.fill_at_once(keys, 1024)?;
    measure_during(
        bench,
        |_| Ok(()),
        async |url| client::take_snapshot(url).await,
    )
}

/// A follower restarts after the log was purged, and receives a snapshot.
pub(crate) fn during_snapshot(bench: &mut Bench<'_>) -> Result<Sample> {
    let keys = bench.scale.of(300_000);
    let (follower, follower_url) = bench.cluster.stop_follower()?;
    bench.fill_at_once(keys, 1024)?;
    bench.fill(LOG_ENTRIES, 256)?;
    let sample = measure_during(
        bench,
        |cluster| cluster.launch(follower),
        async |_| wait_until_healthy(&follower_url).await,
    )?;
    ensure!(
        bench.cluster.snapshots_sent() > 0,
        "no state was sent to the member"
    );
    Ok(sample)
}
