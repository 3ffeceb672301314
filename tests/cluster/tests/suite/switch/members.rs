//! The members change while one of them waits, so the voters of its import are outdated.

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_cluster_tests::load::{Load, LoadOptions};
use metastore_cluster_tests::verify::finish_and_verify;
use metastore_harness::{Cluster, Spec, Target};
use metastore_proto::etcdserverpb::{MemberListRequest, MemberRemoveRequest};

use super::check::expect_result;
use super::{
    METASTORE, STARTED, WAIT, expect_fence, has_logged, relaunch, switch_and_forward,
    switch_and_start, wait_for_log,
};
use crate::members::ChangingCluster;

/// Starts three members under load, of which the first waits.
async fn start_waiting() -> Result<(ChangingCluster, Load)> {
    // Otherwise etcd adds no voter, because it cannot reach the waiting member.
    let spec = Spec::new(Target::Etcd, 3).with_flags(["--strict-reconfig-check=false"]);
    let mut changing = ChangingCluster::new(Cluster::start(&spec).await?, 3);
    let load = Load::start("members", &changing.urls(), &LoadOptions::light())?;
    switch_and_forward(changing.cluster.member(0)).await?;
    Ok((changing, load))
}

async fn add_etcd(changing: &mut ChangingCluster) -> Result<()> {
    let index = changing.cluster.prepare_member()?;
    changing.add(index, false).await?;
    // etcd exits if the member that it asks has not applied the addition yet.
    let member = changing.cluster.member(index);
    metastore_harness::retry(WAIT, async || member.start().await).await
}

async fn remove(changing: &mut ChangingCluster, index: usize) -> Result<()> {
    let (id, url) = (changing.cluster.members()[index].id(), changing.url(0));
    changing.members.retain(|member| *member != index);
    retry("a member is removed", WAIT, async || {
        let mut cluster = lazy_clients(&url)?.cluster;
        let list = MemberListRequest { linearizable: true };
        let members = cluster.member_list(list).await?.into_inner().members;
        if members.iter().any(|member| member.id == id) {
            cluster.member_remove(MemberRemoveRequest { id }).await?;
        }
        Ok(())
    })
    .await?;
    changing.cluster.member(index).kill().map(drop)
}

/// Switches the remaining members, of which the first completes the majority.
async fn finish(mut changing: ChangingCluster, load: Load, remaining: &[usize]) -> Result<()> {
    for index in remaining {
        switch_and_start(changing.cluster.member(*index)).await?;
        wait_for_log(changing.cluster.member(0), STARTED).await?;
        write(&changing.url(0), "key", "started").await?;
    }
    changing.wait_for_voters().await?;
    finish_and_verify(load, &changing.urls()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_five_keep_waiting_although_the_first_has_imported_three_members() -> Result<()> {
    let (mut changing, load) = start_waiting().await?;
    add_etcd(&mut changing).await?;
    add_etcd(&mut changing).await?;
    // The second member has applied the additions when it acknowledges a write.
    write(&changing.url(1), "key", "added").await?;
    switch_and_forward(changing.cluster.member(1)).await?;
    for index in [0, 1] {
        write(&changing.url(index), "key", "forwarded").await?;
        load.progress(100, WAIT).await?;
        let has_started = has_logged(changing.cluster.member(index), STARTED)?;
        ensure!(!has_started, "member {index} has started");
    }
    finish(changing, load, &[3, 2, 4]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_completes_the_majority_although_the_first_import_lacks_it() -> Result<()> {
    let (mut changing, load) = start_waiting().await?;
    add_etcd(&mut changing).await?;
    remove(&mut changing, 2).await?;
    write(&changing.url(3), "key", "replaced").await?;
    finish(changing, load, &[3, 1]).await
}

#[tokio::test]
async fn a_learner_is_told_to_join_as_etcd_and_then_passes_the_check() -> Result<()> {
    let mut changing = ChangingCluster::new(Cluster::start(&Spec::new(Target::Etcd, 1)).await?, 1);
    let index = changing.cluster.prepare_member()?;
    changing.add(index, true).await?;
    let learner = changing.cluster.member(index);
    learner.set_target(METASTORE);
    let reason = "runs etcd, which MetaStore cannot join";
    metastore_harness::retry(WAIT, async || expect_failed_start(learner, 1, reason).await).await?;
    ensure!(learner.data_dir().join("member").read_dir()?.count() == 0);
    learner.set_target(Target::Etcd);
    learner.launch()?;
    wait_for_log(learner, "ready to serve client requests").await?;
    expect_result(&mut changing.cluster, index, &[], 0, "can forward them").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_still_refuses_the_directory_of_a_repaired_member() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3)).await?;
    for index in 0..3 {
        let variable = ("ETCD_AUTO_REPAIR".to_owned(), "true".to_owned());
        cluster.member(index).environment_mut().push(variable);
        relaunch(cluster.member(index), METASTORE).await?;
    }
    for index in 0..3 {
        cluster.member(index).ready_within(WAIT).await?;
    }

    let member = cluster.member(2);
    member.stop().await?;
    std::fs::remove_dir_all(member.data_dir().join("member"))?;
    member.launch()?;
    wait_for_log(member, "this member is repaired").await?;

    // A start must not remove the fence either.
    member.stop().await?;
    member.start().await?;
    member.stop().await?;
    expect_fence(member).await
}
