//! Clones of the only voter, which need no other member to elect themselves.

use std::fs;

use anyhow::{Context, Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::faults::expect_failed_start;
use metastore_harness::requests::{RangeExt, get};
use metastore_harness::{Cluster, Exit, Metrics, eventually};
use metastore_proto::etcdserverpb::MemberAddRequest;

use super::{
    COPY, LONGER_THAN_RETRIES, WAIT, clone_machine, keep_advertised_url, spec, wait_for_log,
};
use crate::offline::run;

const VOTER: usize = 0;
const LEARNER: usize = 1;
const DELETE_COPY: &str = "delete the copy";

/// Writes through the voter, and waits until the learner has that value.
async fn expect_learner_to_follow(cluster: &Cluster, value: &str) -> Result<()> {
    let members = cluster.members();
    write(members[VOTER].client_url(), "key", value).await?;
    retry("the value on the learner", WAIT, async || {
        let mut clients = lazy_clients(members[LEARNER].client_url())?;
        let response = clients.kv.range(get("key").with_serializable()).await?;
        let found = response.into_inner().kvs;
        ensure!(found.iter().any(|pair| pair.value == value), "{found:?}");
        Ok(())
    })
    .await
}

async fn start_with_learner() -> Result<Cluster> {
    let mut cluster = Cluster::start(&spec(1)).await?;
    cluster.prepare_member()?;
    let request = MemberAddRequest {
        peer_urls: vec![cluster.member(LEARNER).peer_url().to_owned()],
        is_learner: true,
    };
    let mut clients = lazy_clients(cluster.member(VOTER).client_url())?;
    clients.cluster.member_add(request).await?;
    cluster.set_initial_cluster(LEARNER, &[VOTER]);
    cluster.member(LEARNER).start().await?;

    expect_learner_to_follow(&cluster, "first").await?;
    Ok(cluster)
}

/// Clones the voter without a restart, so that the clone will have the later term.
fn clone_running_voter(cluster: &mut Cluster) -> Result<usize> {
    cluster.member(VOTER).pause()?;
    let clone = clone_machine(cluster, VOTER)?;
    cluster.member(VOTER).resume()?;
    Ok(clone)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_with_its_own_url_stops_although_it_has_elected_itself() -> Result<()> {
    let mut cluster = start_with_learner().await?;
    let clone = clone_running_voter(&mut cluster)?;

    let log = expect_failed_start(cluster.member(clone), 1, COPY).await?;
    ensure!(log.contains(DELETE_COPY), "{log}");
    ensure!(!log.contains("ready to serve client requests"), "{log}");

    expect_learner_to_follow(&cluster, "newest").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_clone_does_not_get_the_learner_while_the_voter_restarts() -> Result<()> {
    let mut cluster = start_with_learner().await?;
    let clone = clone_running_voter(&mut cluster)?;
    keep_advertised_url(&mut cluster, clone, VOTER);

    // With entries that the original lacks, the clone keeps running when it is rejected.
    cluster.member(LEARNER).stop().await?;
    cluster.member(clone).start().await?;
    write(cluster.member(clone).client_url(), "key", "clone").await?;
    cluster.member(LEARNER).start().await?;
    wait_for_log(cluster.member(LEARNER), "rejected a second process").await?;

    cluster.member(VOTER).stop().await?;
    let learner_url = cluster.member(LEARNER).client_url().to_owned();
    eventually("the learner follows the clone", async || {
        let metrics = Metrics::scrape(&learner_url).await?;
        Ok(metrics.value("etcd_server_has_leader")? == 0.0)
    })
    .await?;

    // A learner that follows the clone would stop as soon as it meets the original again.
    let learner = cluster.member(LEARNER).process()?;
    let exit = learner.wait(LONGER_THAN_RETRIES).await;
    ensure!(exit.is_err(), "{exit:?}\n{}", learner.tail(20));

    cluster.member(VOTER).start().await?;
    expect_learner_to_follow(&cluster, "newest").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_with_writes_of_its_own_is_to_be_saved_and_not_deleted() -> Result<()> {
    const OWN_VALUE: &str = "only the clone has this";

    let mut cluster = start_with_learner().await?;
    cluster.member(LEARNER).stop().await?;
    cluster.member(VOTER).stop().await?;
    let clone = clone_machine(&mut cluster, VOTER)?;
    keep_advertised_url(&mut cluster, clone, VOTER);

    // Both write in the same term, and the original has the longer log.
    cluster.start_members([VOTER, clone]).await?;
    write(cluster.member(clone).client_url(), "key", OWN_VALUE).await?;
    for _ in 0..10 {
        write(cluster.member(VOTER).client_url(), "key", "original").await?;
    }
    cluster.member(LEARNER).start().await?;

    let line = wait_for_log(cluster.member(clone), COPY).await?;
    ensure!(line.contains("snapshot save --data-dir"), "{line}");
    ensure!(!line.contains(DELETE_COPY), "{line}");
    ensure!(cluster.member(clone).process()?.wait(WAIT).await? == Exit::Code(1));
    expect_learner_to_follow(&cluster, "newest").await?;

    let file = cluster.directory().join("clone.db");
    let file = file.to_str().context("a path")?;
    let data_dir = format!("--data-dir={}", cluster.member(clone).data_dir().display());
    let output = run(&["snapshot", "save", &data_dir, file])?;
    ensure!(output.status.success(), "{output:?}");
    let saved = fs::read(file)?;
    ensure!(memchr::memmem::find(&saved, OWN_VALUE.as_bytes()).is_some());
    Ok(())
}
