//! Tests of the harness with etcd.

use anyhow::{Result, ensure};
use metastore_harness::{Cluster, Exit, Spec, Target, get, requests};

async fn put(cluster: &Cluster, member: usize, key: &'static str) -> Result<i64> {
    let mut kv = cluster.clients(member).await?.kv;
    let reply = kv.put(requests::put(key, "v")).await?.into_inner();
    let header = reply.header.unwrap_or_default();
    ensure!(
        header.cluster_id == cluster.id(),
        "the cluster id is the computed one"
    );
    ensure!(
        header.member_id == cluster.members()[member].id(),
        "the member id is the computed one"
    );
    Ok(header.revision)
}

#[tokio::test]
async fn one_member_starts_stops_and_keeps_its_data() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 1)).await?;
    assert_eq!(put(&cluster, 0, "a").await?, 2);
    assert_eq!(cluster.member(0).stop().await?, Exit::Signal(15));
    cluster.member(0).start().await?;
    assert_eq!(put(&cluster, 0, "a").await?, 3);
    assert_eq!(cluster.member(0).kill()?, Exit::Signal(9));
    cluster.member(0).start().await?;
    assert_eq!(put(&cluster, 0, "a").await?, 4);
    assert_eq!(
        get(cluster.members()[0].client_url(), "/health")
            .await?
            .status,
        200
    );
    Ok(())
}

#[tokio::test]
async fn three_members_serve_requests_without_one() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3)).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    assert_eq!(put(&cluster, follower, "a").await?, 2);
    cluster.member(follower).pause()?;
    assert_eq!(put(&cluster, leader, "a").await?, 3);
    cluster.member(follower).resume()?;
    let mut kv = cluster.clients(follower).await?.kv;
    let reply = kv.range(requests::get("a")).await?.into_inner();
    assert_eq!(reply.kvs[0].version, 2);
    Ok(())
}

#[tokio::test]
async fn a_client_port_with_tls_requires_a_certificate() -> Result<()> {
    let cluster = Cluster::start(&Spec::new(Target::Etcd, 1).with_client_tls()).await?;
    assert_eq!(put(&cluster, 0, "a").await?, 2);
    let ca = cluster.ca().expect("the cluster has a CA");
    let channel =
        metastore_harness::connect_tls(cluster.members()[0].client_url(), ca, None).await?;
    let mut clients = metastore_harness::Clients::new(channel);
    assert!(clients.kv.put(requests::put("a", "")).await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_member_that_exits_at_the_start_is_an_error_with_its_log() -> Result<()> {
    let spec = Spec::new(Target::Etcd, 1).with_flags(["--no-such-flag"]);
    let error = Cluster::start(&spec)
        .await
        .err()
        .expect("it cannot start")
        .to_string();
    assert!(
        error.contains("flag provided but not defined: -no-such-flag"),
        "{error}"
    );
    assert!(error.contains("Code(2)"), "{error}");
    Ok(())
}
