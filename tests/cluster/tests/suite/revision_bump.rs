//! `--force-new-cluster` on a member that was behind uses no revision again, and later members get the same state.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::verify::{same_hashes, wait_caught_up};
use metastore_harness::requests::get;
use metastore_harness::{Cluster, Engine, Metrics, Spec, Target, released_binary};
use metastore_proto::etcdserverpb::RangeRequest;

use crate::members::ChangingCluster;

const WAIT: Duration = Duration::from_secs(60);
const STANDBY: usize = 1;
const JOINING: usize = 2;

/// Forces a cluster on a learner that has `key` and misses a later write. Returns by how much that raises its revision.
async fn promote_standby(key: &str, flags: &[&str]) -> Result<(ChangingCluster, i64)> {
    let flags = [flags, &["--strict-reconfig-check=false"]].concat();
    let mut membership = ChangingCluster::start_with(Engine::RocksDb, 1, 2, &flags).await?;
    write(&membership.url(0), key, "kept").await?;
    let before = wait_caught_up(&mut lazy_clients(&membership.url(0))?).await?;
    membership.add(STANDBY, true).await?;
    membership.cluster.member(STANDBY).launch()?;
    let url = membership.url(STANDBY);
    // A member responds when it has caught up.
    retry("the learner starts", WAIT, || Metrics::scrape(&url)).await?;
    membership.cluster.member(STANDBY).kill()?;
    write(&membership.url(0), "lost", "").await?;
    membership.cluster.member(0).kill()?;

    let standby = membership.cluster.member(STANDBY);
    standby.add_flag("--force-new-cluster");
    standby.start().await?;
    standby.flags_mut().pop();
    membership.members = vec![STANDBY];
    let mut clients = lazy_clients(&url)?;
    ensure!(clients.kv.range(get(key.to_owned())).await?.get_ref().count == 1);
    let raised_by = wait_caught_up(&mut clients).await? - before;
    let earlier = RangeRequest {
        revision: before,
        ..get(key.to_owned())
    };
    let read = clients.kv.range(earlier).await;
    let is_compacted = read.is_err_and(|status| status.message().contains("has been compacted"));
    ensure!(is_compacted == (raised_by > 0), "raised by {raised_by}");
    Ok((membership, raised_by))
}

/// Restarts the recovered member with one binary, and adds a member with another.
async fn restart_and_join(survivor: Option<PathBuf>, joining: Option<PathBuf>) -> Result<()> {
    let (mut membership, raised_by) = promote_standby("compact_rev_key", &[]).await?;
    ensure!(raised_by == 1_000_000_000, "{raised_by}");
    let standby = membership.cluster.member(STANDBY);
    standby.kill()?;
    standby.set_binary(survivor);
    standby.start().await?;
    membership.add(JOINING, false).await?;
    membership.cluster.member(JOINING).set_binary(joining);
    membership.cluster.member(JOINING).start().await?;
    write(&membership.url(JOINING), "new", "").await?;
    let hash = same_hashes(&membership.urls()).await?;
    ensure!(hash.compact_revision / raised_by == 1, "{hash:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_kubernetes_gets_a_higher_revision_on_all_later_members() -> Result<()> {
    restart_and_join(None, None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flag_sets_the_amount_for_any_store() -> Result<()> {
    for (key, flags, expected) in [
        ("key", &[][..], 0),
        ("key", &["--force-new-cluster-bump-amount=500"], 500),
        ("compact_rev_key", &["--force-new-cluster-bump-amount=0"], 0),
    ] {
        let (_, raised_by) = promote_standby(key, flags).await?;
        ensure!(raised_by == expected, "{key}, {flags:?}: {raised_by}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_says_why_the_flag_has_no_effect() -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 1);
    let mut cluster = Cluster::prepare(&spec.with_flags(["--force-new-cluster-bump-amount=500"]))?;
    let member = cluster.member(0);

    for reason in ["--force-new-cluster is not set", "the only voter already"] {
        member.start().await?;
        let log = member.process()?.lines();
        ensure!(log.iter().any(|line| line.contains(reason)), "{log:#?}");
        member.stop().await?;
        member.add_flag("--force-new-cluster");
    }
    Ok(())
}

mod upgrade {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs the previous release"]
    async fn the_previous_release_opens_and_joins_the_result() -> Result<()> {
        restart_and_join(Some(released_binary()?), None).await?;
        restart_and_join(None, Some(released_binary()?)).await
    }
}
