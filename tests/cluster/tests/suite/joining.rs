//! A member joins slowly while others fail or are removed: the API lists it as a voter before raft counts its vote.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::{leader, transfer_leadership};
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::proxy::Proxy;
use metastore_cluster_tests::verify::finish_and_verify;
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Spec, Target};
use metastore_proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};
use tokio::task::JoinHandle;

use crate::members::ChangingCluster;
use crate::snapshot::{
    INSTALLED, SENT, SLOW_WRITES, heavy_writes, wait_for_purge, wait_for_snapshot,
};

const WAIT: Duration = Duration::from_secs(60);
const MIB: u64 = 1 << 20;
/// With this pace, a connection transfers 64 KiB and then stops.
const STANDSTILL: Duration = Duration::from_secs(3600);
/// The member that joins three others.
const NEW: usize = 3;
/// The API rejects a removal without waiting for the log. A removal that outlasts this time, and then this number of
/// writes, waits for raft.
const REJECTION_TIME: Duration = Duration::from_secs(2);
const WRITES_DURING_REMOVAL: u64 = 20;

/// Requests a removal that would leave raft without a quorum, until the API accepts it. Returns the pending request.
async fn pending_removal(url: &str, id: u64, load: &Load) -> Result<JoinHandle<Result<()>>> {
    let started = Instant::now();
    loop {
        let mut cluster = lazy_clients(url)?.cluster;
        let removal = tokio::spawn(async move {
            let request = MemberRemoveRequest { id };
            cluster.member_remove(request).await?;
            anyhow::Ok(())
        });
        tokio::time::sleep(REJECTION_TIME).await;
        load.progress(WRITES_DURING_REMOVAL, WAIT).await?;
        if !removal.is_finished() {
            return Ok(removal);
        }
        let error = removal.await?.err().context("it was removed at once")?;
        ensure!(started.elapsed() < WAIT, "refused at once: {error:#}");
    }
}

/// One of three voters is dead, and the vote of a fourth member does not count yet. The members in the API have a
/// quorum without one more member, but the voters in raft do not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_waits_until_raft_has_a_quorum_without_the_member() -> Result<()> {
    // The stopped connection of the new member must not time out.
    let flags = [
        "--strict-reconfig-check=true",
        "--raft-read-timeout=2m",
        "--raft-write-timeout=2m",
        STABLE_LEADER,
    ];
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags(flags);
    let mut cluster = Cluster::prepare(&spec)?;
    cluster.prepare_member()?;
    let mut proxies = Vec::new();
    for index in 0..=NEW {
        proxies.push(Proxy::before(cluster.member(index), Duration::ZERO).await?);
    }
    cluster.start_members(0..NEW).await?;
    let mut membership = ChangingCluster::new(cluster, NEW);
    let dead = leader(&membership.cluster).await?;
    let (leader_index, removed) = ((dead + 1) % 3, (dead + 2) % 3);
    let url = membership.url(leader_index);
    // The new member does not receive this value, and then lacks more entries than a member that gets a vote may
    // lack.
    let large = put("large", vec![7_u8; 1 << 20]);
    let mut kv = lazy_clients(&url)?.kv;
    kv.put(large).await?;
    for _ in 0..200 {
        kv.put(put("small", "value")).await?;
    }
    // A member also gets a vote if it has all entries that the leader's log had two election timeouts ago. A new leader
    // remembers no log without the large value.
    transfer_leadership(&membership.cluster, leader_index).await?;
    let options = LoadOptions {
        writers: 4,
        pause: Duration::from_millis(5),
        ..LoadOptions::default()
    };
    let load = Load::start("removal", std::slice::from_ref(&url), &options)?;
    // The log reaches the new member over a connection that either of the two has opened.
    for index in [leader_index, NEW] {
        proxies[index].set_pace(STANDSTILL);
    }
    membership.add(NEW, false).await?;
    membership.cluster.member(NEW).launch()?;
    membership.cluster.member(dead).kill()?;

    let id = membership.cluster.members()[removed].id();
    let removal = pending_removal(&url, id, &load).await?;
    let list = MemberListRequest { linearizable: true };
    let current = lazy_clients(&url)?
        .cluster
        .member_list(list)
        .await?
        .into_inner();
    let is_member = current.members.iter().any(|member| member.id == id);
    ensure!(is_member, "removed before raft can do without it");
    for proxy in &proxies {
        proxy.set_pace(Duration::ZERO);
    }
    removal.await?.context("once the new member votes")?;
    membership.members.retain(|member| *member != removed);
    load.progress(50, WAIT).await?;

    membership.wait_for_exit(removed).await?;
    membership.cluster.member(NEW).ready().await?;
    membership.cluster.member(dead).start().await?;
    membership.wait_for_voters().await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_gets_the_state_although_the_sender_is_killed() -> Result<()> {
    let retention = format!("--raft-log-retention-bytes={}", 4 * MIB);
    let flags = ["--strict-reconfig-check=false", &retention, STABLE_LEADER];
    let mut membership = ChangingCluster::start_with(Engine::RocksDb, 3, 1, &flags).await?;
    // Slow enough that the test can interrupt the transfer.
    let pace = Duration::from_millis(5);
    let proxy = Proxy::before(membership.cluster.member(NEW), pace).await?;
    let options = LoadOptions {
        pause: Duration::from_millis(10),
        ..heavy_writes()
    };
    let load = Load::start("joining", &membership.urls(), &options)?;
    load.progress(2_500, WAIT).await?;
    load.set_pause(SLOW_WRITES);
    wait_for_purge(&membership.cluster, &[0, 1, 2], 1).await?;
    membership.add(NEW, false).await?;
    membership.cluster.member(NEW).launch()?;
    let sender = leader(&membership.cluster).await?;
    let process = membership.cluster.member(sender).process()?;
    process.wait_for_text(SENT, WAIT).await?;
    let before = proxy.forwarded();
    retry("a part of the state is there", WAIT, async || {
        let bytes = proxy.forwarded() - before;
        ensure!(bytes >= 4 * MIB, "{bytes} bytes");
        Ok(())
    })
    .await?;
    proxy.set_pace(STANDSTILL);
    let lines = membership.cluster.member(NEW).process()?.lines();
    let is_complete = lines.iter().any(|line| line.contains(INSTALLED));
    ensure!(!is_complete, "the state has arrived already");
    membership.cluster.member(sender).kill()?;

    // The cluster serves clients, whether the new member starts or not.
    load.progress(100, WAIT).await?;
    proxy.set_pace(Duration::ZERO);
    wait_for_snapshot(membership.cluster.member(NEW)).await?;
    membership.cluster.member(NEW).ready().await?;
    membership.cluster.member(sender).start().await?;
    membership.wait_for_voters().await?;
    finish_and_verify(load, &membership.urls()).await?;
    Ok(())
}
