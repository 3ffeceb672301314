//! Many large lists at once.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use metastore_harness::requests::prefix;
use metastore_harness::{Exit, Signal};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{LOAD_TIMEOUT, fill, neighbour};
use crate::bench::Bench;
use crate::raw_grpc::{Connection, encode};
use crate::sample::Sample;

const LISTS: usize = 30;
const KEYS: u64 = 20_000;
const VALUE_BYTES: usize = 10_000;
const SLOW_BYTES_PER_SECOND: f64 = 20e6;

pub(super) fn measure(bench: &mut Bench<'_>, method: &'static str) -> Result<Sample> {
    let keys = bench.scale.of(KEYS);
    fill(bench, keys, VALUE_BYTES, 100)?;
    let url = bench.cluster.url();
    let (served, mut sample) = neighbour::measure_during(bench, async {
        let mut lists = JoinSet::new();
        for number in 0..LISTS {
            let is_slow = number % 3 == 0;
            let list = read(url.clone(), method, keys as usize * VALUE_BYTES, is_slow);
            lists.spawn(async { timeout(LOAD_TIMEOUT, list).await? });
        }
        let results = lists.join_all().await;
        if let Some(error) = results.iter().find_map(|result| result.as_ref().err()) {
            eprintln!("a list has failed: {error:#}");
        }
        Ok(results.iter().flatten().count())
    })?;
    match bench.cluster.exit()? {
        // The memory limit has killed the member, so the neighbour's latencies are those of errors.
        Some(Exit::Signal(signal)) if signal == Signal::KILL.as_raw() => sample = Sample::default(),
        Some(exit) => bail!("the member has exited: {exit:?}"),
        None => {
            let mib = bench.cluster.peak_memory_bytes()? >> 20;
            sample.set("peak memory (MiB)", mib as f64);
        }
    }
    sample.set("lists served", served as f64);
    Ok(sample)
}

/// Reads a list on a new connection, and discards it.
async fn read(url: String, method: &str, min_bytes: usize, is_slow: bool) -> Result<()> {
    let request = encode(&prefix("/registry/"));
    let mut connection = Connection::open(&url).await?;
    let mut response = connection.call(method, request).await?;
    let (mut first_chunk_at, mut bytes) = (None, 0);
    while let Some(chunk) = response.next_chunk().await? {
        bytes += chunk.len();
        if is_slow {
            let time = Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND);
            sleep_until(*first_chunk_at.get_or_insert_with(Instant::now) + time).await;
        }
    }
    ensure!(bytes >= min_bytes, "a list of only {bytes} bytes");
    Ok(())
}
