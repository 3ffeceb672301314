//! The load of a control plane on an ordinary day: one update at a time, with pauses between them.
//!
//! Each write finds all threads asleep, and needs a sync of its own. So it costs much more than one
//! of many concurrent writes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join;
use metastore_harness::requests::{WatchExt, watch_prefix};
use tokio::time::{MissedTickBehavior, interval};

use crate::bench::Bench;
use crate::client::{WatchStream, percentiles};
use crate::objects::Objects;
use crate::sample::Sample;

const OBJECTS: u64 = 1_000;
const VALUE_BYTES: usize = 3_000;
const UPDATES: u64 = 4_000;
const UPDATE_INTERVAL: Duration = Duration::from_millis(5);

/// Updates objects through the leader, while one watcher receives their previous values.
pub(crate) fn measure(bench: &mut Bench<'_>) -> Result<Sample> {
    let updates = bench.scale.of(UPDATES);
    let clients = bench.cluster.leader_clients()?;
    let channel = clients.channel.clone();
    let creating = Objects::create(channel, 0, OBJECTS, VALUE_BYTES..=VALUE_BYTES);
    let objects = bench.runtime.block_on(creating)?;

    let watch = watch_prefix("/registry/")
        .with_start_revision(objects.revision + 1)
        .with_prev_kv();
    let events = bench.runtime.block_on(clients.open_watches([watch]))?;

    bench.measure(updates, async {
        let (sample, ()) = try_join(update(objects, updates), receive(events, updates)).await?;
        Ok(sample)
    })
}

async fn update(mut objects: Objects, updates: u64) -> Result<Sample> {
    let mut tick = interval(UPDATE_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let started = Instant::now();

    let mut latencies = Vec::new();
    for _ in 0..updates {
        tick.tick().await;
        let sent_at = Instant::now();
        objects.update().await?;
        latencies.push(sent_at.elapsed().as_secs_f64() * 1e3);
    }
    Ok(percentiles(latencies, started.elapsed()))
}

async fn receive(mut events: WatchStream, count: u64) -> Result<()> {
    let mut received = 0;
    while received < count {
        let response = events.message().await?.context("the watch has ended")?;
        received += response.events.len() as u64;
    }
    Ok(())
}
