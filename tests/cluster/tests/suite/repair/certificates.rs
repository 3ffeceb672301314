//! Each side of a repair checks who the other is.

use std::fs;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::retry;
use metastore_harness::{Cluster, Engine, Spec, Target, connect};
use metastore_proto::etcdserverpb::MemberListRequest;
use metastore_proto::peerpb::OfferRequest;
use metastore_proto::peerpb::repair_client::RepairClient;

use super::{FLAG, WAIT, corrupt, wait_for_log, wait_repaired};
use crate::damage_while_running::etcdctl;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_certificate_is_not_repaired_until_it_is_replaced() -> Result<()> {
    const LOST: usize = 2;
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_peer_tls();
    let mut cluster = Cluster::start(&spec).await?;
    cluster.member(LOST).kill()?;
    fs::remove_dir_all(cluster.member(LOST).data_dir())?;

    // A certificate with the name of a member replaces its files.
    let ca = cluster.ca().context("no CA")?;
    let list = cluster.directory().join("revoked.crl");
    ca.revoke(&[&ca.issue("m3", &["127.0.0.1"])?], &list)?;
    for index in 0..3 {
        let member = cluster.member(index);
        member.add_flag(FLAG);
        member.add_flag(format!("--peer-crl-file={}", list.display()));
    }
    for index in 0..LOST {
        cluster.member(index).kill()?;
    }
    cluster.start_members(0..LOST).await?;

    let lost = cluster.member(LOST);
    lost.launch()?;
    let is_called_in_vain =
        |line: &str| line.contains("rejected connection") && line.contains("remote error");
    lost.process()?
        .wait_for_line(is_called_in_vain, WAIT)
        .await?;
    lost.kill()?;
    // It may have begun to found the cluster again.
    fs::create_dir_all(lost.data_dir())?;
    fs::remove_dir_all(lost.data_dir())?;
    let lost_id = lost.id();
    let mut members = cluster.clients(0).await?.cluster;
    let listed = members.member_list(MemberListRequest::default()).await?;
    let listed = listed.into_inner().members;
    ensure!(listed.iter().any(|member| member.id == lost_id));

    cluster.ca().context("no CA")?.issue("m3", &["127.0.0.1"])?;
    cluster.member(LOST).launch()?;
    wait_repaired(&mut cluster, LOST).await
}

/// The table of guards has the member that has run with the flag, and has lost its state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_gets_the_flag_late_reads_from_its_state_that_it_needs_certificates()
-> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::MetaStore(Engine::RocksDb), 1)).await?;
    let cluster_id = cluster.id();
    let member = cluster.member(0);
    etcdctl(member, &["user", "add", "root", "--no-password"])?;
    etcdctl(member, &["auth", "enable"])?;
    member.stop().await?;
    corrupt(member)?;
    member.add_flag(FLAG);
    member.launch()?;

    let offer = OfferRequest {
        cluster_id,
        receiver: member.id(),
        engine: "rocksdb".to_owned(),
        ..OfferRequest::default()
    };
    retry("an offer", WAIT, async || {
        let mut client = RepairClient::new(connect(member.peer_url()).await?);
        Ok(client.offer(offer.clone()).await?)
    })
    .await?;
    wait_for_log(member, "authentication is enabled, so a repair needs").await
}
