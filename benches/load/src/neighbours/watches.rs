//! Watches that start far in the past.

use std::time::Duration;

use anyhow::{Context, Result};
use metastore_harness::requests::{WatchExt, create_watch, watch, watch_prefix};
use metastore_proto::etcdserverpb::WatchCreateRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{LOAD_TIMEOUT, fill, milliseconds, neighbour};
use crate::bench::Bench;
use crate::client::key;
use crate::element_counter::{Elements, WATCH_EVENTS};
use crate::raw_grpc::{Connection, Response, encode};
use crate::sample::Sample;

const RESUMED_WATCHES: u64 = 2_000;
const REVISIONS_PER_KEY: u64 = 25;
const CONNECTIONS: usize = 100;

const STALLED_WATCHERS: usize = 32;
const PAST_REVISIONS: u64 = 20_000;
const PAST_VALUE_BYTES: usize = 5_000;
/// Time in which the member fills the buffers of the watchers that do not read.
const STALL_TIME: Duration = Duration::from_secs(2);

/// Each watch gets the past events of its own key.
pub(super) fn resume(bench: &mut Bench<'_>) -> Result<Sample> {
    let keys = bench.scale.of(RESUMED_WATCHES);
    for _ in 0..REVISIONS_PER_KEY {
        fill(bench, keys, 256, 1)?;
    }
    let url = bench.cluster.url();
    let watches = (0..keys).map(|number| watch(key(number))).collect();
    let load = catch_up(&url, watches, REVISIONS_PER_KEY);
    let (time, mut sample) = neighbour::measure_during(bench, load)?;
    sample.set("time to catch up (ms)", milliseconds(time));
    Ok(sample)
}

/// All watchers ask for all past events, and only one reads them.
pub(super) fn beside_stalled(bench: &mut Bench<'_>) -> Result<Sample> {
    let revisions = bench.scale.of(PAST_REVISIONS);
    fill(bench, revisions, PAST_VALUE_BYTES, 1)?;
    let url = bench.cluster.url();
    let read_all = || catch_up(&url, vec![watch_prefix("/registry/")], revisions);
    // The first watcher fills the caches, which the later ones find filled.
    bench.runtime.block_on(read_all())?;
    let alone = bench.runtime.block_on(read_all())?;
    let (time, mut sample) = neighbour::measure_during(bench, async {
        let mut stalled = Vec::new();
        for _ in 0..STALLED_WATCHERS {
            let watch = open(Connection::open(&url).await?, watch_prefix("/registry/"));
            stalled.push(timeout(LOAD_TIMEOUT, watch).await??);
        }
        sleep(STALL_TIME).await;
        read_all().await
    })?;
    sample.set("time to catch up (ms)", milliseconds(time));
    sample.set("time to catch up alone (ms)", milliseconds(alone));
    Ok(sample)
}

/// Opens a stream with one watch that starts at the first revision.
async fn open(mut connection: Connection, watch: WatchCreateRequest) -> Result<Response> {
    let request = encode(&create_watch(watch.with_start_revision(1)));
    connection.call("Watch/Watch", request).await
}

/// Returns the time until each watch has received its events, or [`LOAD_TIMEOUT`].
async fn catch_up(
    url: &str,
    watches: Vec<WatchCreateRequest>,
    events_each: u64,
) -> Result<Duration> {
    let mut connections = Vec::new();
    for _ in 0..watches.len().min(CONNECTIONS) {
        connections.push(Connection::open(url).await?);
    }
    let (started, mut watchers) = (Instant::now(), JoinSet::new());
    for (watch, connection) in watches.into_iter().zip(connections.iter().cycle().cloned()) {
        watchers.spawn(async move {
            let mut events = Elements::of(WATCH_EVENTS);
            let reading = async {
                let mut response = open(connection, watch).await?;
                while events.count() < events_each {
                    let chunk = response.next_chunk().await?;
                    events.read(&chunk.context("a watch has ended")?)?;
                }
                anyhow::Ok(response)
            };
            // The streams stay open until all have caught up, as those of real clients do.
            let response = timeout_at(started + LOAD_TIMEOUT, reading).await;
            response.ok().transpose()
        });
    }
    let results = watchers.join_all().await;
    let time = started.elapsed();
    results
        .into_iter()
        .try_for_each(|result| result.map(drop))?;
    Ok(time)
}
