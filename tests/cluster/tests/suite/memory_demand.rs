//! The memory that a member reports as required must be enough for it, and not much more than it uses. `docs/en/sizing.md`
//! has the formula.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::{ENGINE_MEMORY, STABLE_LEADER, VALUE_CACHE, soak};
use metastore_harness::requests::watch;
use metastore_harness::{Clients, Engine, connect};
use metastore_proto::etcdserverpb::WatchResponse;
use tonic::Streaming;

use crate::members::ChangingCluster;
use crate::memory::{Memory, list, put_keys, wait_until_stored};

/// The log is short, so that a new member receives a snapshot.
const FLAGS: [&str; 6] = [
    "--max-txn-ops=1000",
    "--quota-backend-bytes=8589934592",
    "--raft-log-retention-bytes=4194304",
    STABLE_LEADER,
    ENGINE_MEMORY,
    VALUE_CACHE,
];
/// Number of watches on each connection.
const WATCHES: usize = 5;

/// The content and the clients of a member.
#[derive(Debug, Clone, Copy)]
struct Load {
    keys: usize,
    key_bytes: usize,
    value_bytes: usize,
    connections: usize,
}

/// The memory of a member in MiB.
#[derive(Debug)]
struct Measured {
    /// According to the member.
    required: u64,
    /// The peak while the keys are written and listed.
    running: u64,
    /// The peak of another member that joins afterwards.
    joining: u64,
    /// The peak of the next start.
    starting: u64,
}

/// Opens a connection with watches that receive no events. It is closed when the result is dropped.
async fn open_idle_watches(url: &str) -> Result<(Clients, Streaming<WatchResponse>)> {
    let clients = Clients::new(connect(url).await?);
    let watches = (0..WATCHES).map(|number| watch(format!("/watched/{number}")));
    let mut responses = clients.open_watches(watches).await?;
    for _ in 0..WATCHES {
        let response = responses.message().await?.context("a response")?;
        ensure!(response.created);
    }
    Ok((clients, responses))
}

async fn measure(load: Load) -> Result<Measured> {
    let mut membership = ChangingCluster::start_with(Engine::RocksDb, 1, 1, &FLAGS).await?;
    let url = membership.url(0);
    let memory = Memory::of(&mut membership.cluster, 0)?;
    let mut clients = Clients::new(connect(&url).await?);
    let mut watches = Vec::new();
    for _ in 0..load.connections {
        watches.push(open_idle_watches(&url).await?);
    }
    // The padding comes last, because the index stores a common prefix only once.
    let key = |number: usize| format!("/registry/{number:-<width$}", width = load.key_bytes - 10);
    let value = Bytes::from(vec![7; load.value_bytes]);
    put_keys(&clients, load.keys, &key, &|_| value.clone()).await?;
    // The list fills the cache of the storage engine.
    let mut parts = clients.kv.range_stream(list()).await?.into_inner();
    while parts.message().await?.is_some() {}
    wait_until_stored(&url).await?;
    let required = u64::try_from(clients.status().await?.required_memory)?;
    let running = memory.peak()?;
    drop(watches);
    membership.add(1, false).await?;
    membership.cluster.member(1).start().await?;
    membership.wait_for_voters().await?;
    let joining = Memory::of(&mut membership.cluster, 1)?.peak()?;
    let restarted = membership.cluster.member(0);
    restarted.stop().await?;
    restarted.start().await?;
    let starting = Memory::of(&mut membership.cluster, 0)?.peak()?;
    Ok(Measured {
        required: required >> 20,
        running: running >> 20,
        joining: joining >> 20,
        starting: starting >> 20,
    })
}

fn check(load: Load, measured: &Measured) -> Result<()> {
    let Measured {
        required,
        running,
        joining,
        starting,
    } = *measured;
    eprintln!("{load:?}: {measured:?}");
    ensure!(running <= required, "too little: {measured:?} for {load:?}");
    ensure!(
        running >= required / 2,
        "wasteful: {measured:?} for {load:?}"
    );
    let limit = running + running / 10;
    ensure!(
        joining <= limit,
        "an expensive join: {measured:?} for {load:?}"
    );
    ensure!(
        starting <= limit,
        "an expensive start: {measured:?} for {load:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_required_memory_is_enough_for_few_large_values() -> Result<()> {
    let load = Load {
        keys: 10_000,
        key_bytes: 40,
        value_bytes: 12_000,
        connections: 50,
    };
    check(load, &measure(load).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_required_memory_is_enough_for_many_small_values() -> Result<()> {
    let load = Load {
        keys: 300_000,
        key_bytes: 100,
        value_bytes: 200,
        connections: 200,
    };
    check(load, &measure(load).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_the_required_memory_is_enough_for_a_million_long_keys() -> Result<()> {
    let load = Load {
        keys: 1_000_000,
        key_bytes: 250,
        value_bytes: 400,
        connections: 400,
    };
    let measured = measure(load).await?;
    soak::report(&format!(
        "1 000 000 keys of 250 bytes: {} MiB required, {} MiB used, {} MiB for a join, {} MiB for a start",
        measured.required, measured.running, measured.joining, measured.starting
    ));
    check(load, &measured)
}
