//! With default flags, a member in a container serves concurrent lists that together far exceed its memory limit.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use metastore_cluster_tests::memory_limit::MemoryLimit;
use metastore_cluster_tests::proxy::Proxy;
use metastore_harness::requests::put;
use metastore_harness::{Clients, Cluster, Engine, Metrics, Spec, Target, connect};
use tokio::task::JoinSet;

use crate::memory::{Memory, list, put_keys};

const MEBIBYTES: u64 = 256;
/// Each list has 40 MiB, and all together have almost five times the limit.
const LISTS: usize = 30;
const KEYS: usize = 2_560;
const VALUE_BYTES: usize = 16 << 10;
/// The pause of a slow client after 64 KiB.
const PACE: Duration = Duration::from_millis(5);
const PUT_INTERVAL: Duration = Duration::from_millis(20);

/// Reads the list on a connection of its own. Returns the number of keys.
async fn read_list(url: String, is_streamed: bool) -> Result<usize> {
    let mut kv = Clients::new(connect(&url).await?).kv;
    if !is_streamed {
        return Ok(kv.range(list()).await?.into_inner().kvs.len());
    }
    let (mut parts, mut keys) = (kv.range_stream(list()).await?.into_inner(), 0);
    while let Some(part) = parts.message().await? {
        keys += part.range_response.map_or(0, |response| response.kvs.len());
    }
    Ok(keys)
}

/// Reads all lists at once while another client writes. Every third list is read slowly, and every fourth is a stream.
async fn read_lists(cluster: &Cluster) -> Result<()> {
    let member = &cluster.members()[0];
    let (_proxy, slow_url) = Proxy::for_clients(member, PACE).await?;
    let mut lists = JoinSet::new();
    for number in 0..LISTS {
        let url = [&slow_url, member.client_url(), member.client_url()][number % 3];
        lists.spawn(read_list(url.to_owned(), number % 4 == 0));
    }
    let mut neighbour = cluster.clients(0).await?;
    while !lists.is_empty() {
        neighbour.kv.put(put("neighbour", "x")).await?;
        tokio::time::sleep(PUT_INTERVAL).await;
        while let Some(keys) = lists.try_join_next() {
            let keys = keys??;
            ensure!(keys == KEYS, "a list has {keys} keys");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_that_exceed_the_memory_limit_together_are_all_served() -> Result<()> {
    let limit = MemoryLimit::new(MEBIBYTES)?;
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 1))?;
    cluster.member(0).set_runner(limit.runner());
    cluster.member(0).start().await?;
    let metrics = Metrics::scrape(cluster.members()[0].client_url()).await?;
    let budget = metrics.value("metastore_response_budget_bytes")? as u64 >> 20;
    ensure!(budget == MEBIBYTES / 4, "a budget of {budget} MiB");
    let key = |number: usize| format!("/registry/pods/default/{number:05}");
    let value = Bytes::from(vec![7; VALUE_BYTES]);
    put_keys(&cluster.clients(0).await?, KEYS, &key, &|_| value.clone()).await?;
    let result = read_lists(&cluster).await;
    let is_running = cluster.member(0).process()?.is_running();
    result.with_context(|| format!("the member is running: {is_running}"))?;
    let peak = Memory::of(&mut cluster, 0)?.peak()?;
    eprintln!("peak: {} MiB of {MEBIBYTES}", peak >> 20);
    Ok(())
}
