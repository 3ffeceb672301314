//! Members that are far apart or have slow disks keep their leader and serve, as those of etcd do. `make test` simulates
//! these conditions (`tests/simulation/tests/conditions.rs`).

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_cluster_tests::client::lazy_clients;
use metastore_cluster_tests::distance::Distance;
use metastore_cluster_tests::soak;
use metastore_cluster_tests::verify::{urls, wait_settled};
use metastore_harness::requests::{get, put};
use metastore_harness::{Cluster, Engine, Spec, Target};

const TARGETS: [Target; 2] = [Target::Etcd, Target::MetaStore(Engine::Memory)];
/// How long clients send requests.
const TIME: Duration = Duration::from_secs(12);

/// Writes and reads through a member, which must be ready throughout. Returns the terms that it has reported.
async fn use_member(url: &str) -> Result<Vec<u64>> {
    let (mut clients, end) = (lazy_clients(url)?, Instant::now() + TIME);
    let mut terms = Vec::new();
    while Instant::now() < end {
        terms.push(clients.status().await?.raft_term);
        clients
            .kv
            .put(put("key", "value"))
            .await
            .context("a write")?;
        clients.kv.range(get("key")).await.context("a read")?;
        let ready = metastore_harness::get(url, "/readyz").await?;
        ensure!(ready.status == 200, "/readyz: {}", ready.body);
    }
    Ok(terms)
}

async fn check_service(cluster: &mut Cluster, condition: &str) -> Result<()> {
    cluster.start_members(0..3).await?;
    let (urls, target) = (urls(cluster), cluster.target());
    wait_settled(&urls).await?;
    let terms = try_join_all(urls.iter().map(|url| use_member(url))).await;
    let terms = terms
        .with_context(|| format!("{target}, {condition}"))?
        .concat();
    ensure!(
        terms.iter().all(|term| *term == terms[0]),
        "{target}, {condition}: terms {terms:?}"
    );
    soak::report(&format!(
        "{target}, {condition}: {} writes and reads under one leader",
        terms.len()
    ));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_members_serve_far_apart() -> Result<()> {
    let tuned = ["--heartbeat-interval=500", "--election-timeout=5000"];
    for (millis, flags) in [(120, &[][..]), (300, &tuned)] {
        for target in TARGETS {
            let mut cluster = Cluster::prepare(&Spec::new(target, 3).with_flags(flags))?;
            let mut distances = Vec::new();
            for index in 0..3 {
                distances.push(
                    Distance::before(cluster.member(index), Duration::from_millis(millis)).await?,
                );
            }
            check_service(&mut cluster, &format!("round trips of {millis} ms")).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_members_serve_with_slow_disks() -> Result<()> {
    let strace = "strace -D -f --seccomp-bpf --output=/dev/null --trace=fdatasync --inject=fdatasync:delay_enter=600ms";
    for target in TARGETS {
        let mut cluster = Cluster::prepare(&Spec::new(target, 3))?;
        for index in 0..3 {
            cluster
                .member(index)
                .set_runner(strace.split(' ').map(Into::into).collect());
        }
        check_service(&mut cluster, "syncs of 600 ms").await?;
    }
    Ok(())
}
