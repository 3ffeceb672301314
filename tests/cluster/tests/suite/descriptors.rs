//! A member whose ports are full of idle connections still has file descriptors for its files and for its peers.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::retry;
use metastore_harness::requests::put;
use metastore_harness::{Clients, Cluster, Engine, Port, Spec, Target, connect, idle_connections};

const OPEN_FILES: u32 = 300;
const CONNECTIONS: usize = 400;
/// Enough for new files of the log and of the engine.
const WRITES: usize = 30;
const VALUE_BYTES: usize = 1 << 20;
const WAIT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_reach_each_other_while_all_ports_are_full() -> Result<()> {
    let mut cluster = Cluster::prepare(&Spec::new(Target::MetaStore(Engine::RocksDb), 3))?;
    let metrics = Port::reserve()?;
    let member = cluster.member(0);
    member.limit_open_files(OPEN_FILES);
    let flag = format!("--listen-metrics-urls={}", metrics.url());
    member.add_flag(flag);
    let ports = [
        member.client_url().to_owned(),
        member.peer_url().to_owned(),
        metrics.url(),
    ];
    cluster.start_members(0..3).await?;
    let clients = Clients::new(connect(&ports[0]).await?);
    let mut idle = Vec::new();
    for port in &ports {
        idle.push(idle_connections(port, CONNECTIONS).await?);
    }
    // Without the third member, each write needs the second one, which has to create new connections.
    cluster.member(1).stop().await?;
    cluster.member(1).start().await?;
    cluster.member(2).stop().await?;
    for number in 0..WRITES {
        retry("a write", WAIT, || {
            let mut kv = clients.kv.clone();
            let request = put(format!("key{number}"), vec![b'v'; VALUE_BYTES]);
            async move { Ok(kv.put(request).await.map(drop)?) }
        })
        .await?;
    }
    let lines = cluster.member(0).process()?.lines();
    for kind in ["client", "peer", "metrics"] {
        let is_warning = |line: &&String| {
            line.contains("too many open connections")
                && line.contains(&format!("\"kind\":\"{kind}\""))
        };
        let warnings = lines.iter().filter(is_warning).count();
        ensure!(
            warnings == 1,
            "{warnings} warnings about {kind} connections"
        );
    }
    drop(idle);
    let page = retry("the metrics", WAIT, || {
        metastore_harness::get(&ports[2], "/metrics")
    });
    ensure!(page.await?.status == 200);
    Ok(())
}
