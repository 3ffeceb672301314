//! Limits of requests.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::{Cluster, Engine};
use metastore_proto::requests::{get, put};
use tonic::Code;

use crate::member;

const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_accept_64_mib_from_each_other_for_any_max_request_bytes() -> Result<()> {
    let flags = ["--max-request-bytes=200000000"];
    let mut cluster = Cluster::start(&member(Engine::Memory, &flags)).await?;
    let is_warning = |line: &str| line.contains("members take no larger requests from each other");
    let process = cluster.member(0).process()?;
    let line = process
        .wait_for_line(is_warning, Duration::from_secs(60))
        .await?;
    ensure!(line.contains("67108864"), "{line}");
    let mut clients = cluster.clients(0).await?;
    clients.kv.put(put("large", vec![1; 63 * MIB])).await?;
    let rejection = clients.kv.put(put("larger", vec![1; 64 * MIB])).await;
    let rejection = rejection.err().context("a command of more than 64 MiB")?;
    ensure!(
        rejection.code() == Code::InvalidArgument
            && rejection.message() == "etcdserver: request is too large",
        "{rejection:?}"
    );
    let rejection = clients
        .kv
        .put(put("larger still", vec![1; 100 * MIB]))
        .await;
    let rejection = rejection
        .err()
        .context("a message above the limit of gRPC")?;
    ensure!(rejection.code() == Code::ResourceExhausted, "{rejection:?}");
    let response = clients.kv.range(get("large")).await?.into_inner();
    ensure!(response.kvs[0].value.len() == 63 * MIB);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_response_budget_follows_its_flag() -> Result<()> {
    let flags = ["--response-memory-bytes=4194304"];
    let mut cluster = Cluster::start(&member(Engine::Memory, &flags)).await?;
    let metrics = metastore_harness::Metrics::scrape(cluster.member(0).client_url()).await?;
    ensure!(metrics.value("metastore_response_budget_bytes")? == 4_194_304.0);
    Ok(())
}
