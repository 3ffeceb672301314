//! The feature level of clusters with a member that has never started. `upgrade` has the cases with earlier releases.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, retry, write};
use metastore_cluster_tests::verify::urls;
use metastore_harness::{Cluster, Engine, Metrics, Spec, Target};
use metastore_proto::FeatureLevel;

const WAIT: Duration = Duration::from_secs(60);
const METASTORE: Target = Target::MetaStore(Engine::Memory);

/// Waits until these members of the current version have a level.
pub(crate) async fn wait_level(urls: &[String], level: FeatureLevel) -> Result<()> {
    retry("the feature level", WAIT, async || {
        for url in urls {
            let metrics = Metrics::scrape(url).await?;
            let actual = metrics.value("metastore_cluster_feature_level")?;
            ensure!(
                actual == f64::from(level.0),
                "{url}: {actual}, not {level:?}"
            );
        }
        Ok(())
    })
    .await
}

/// Waits until these members report the indexes of a level: with the revision, or the positions in the log. The operator
/// of 1f7b0e9 compares them, and restarts no member while another one seems to lag.
pub(crate) async fn wait_comparable_indexes(urls: &[String], level: FeatureLevel) -> Result<()> {
    let counts_revisions = level >= FeatureLevel::COUNTS_REVISIONS;
    retry("comparable indexes", WAIT, async || {
        for url in urls {
            let status = lazy_clients(url)?.status().await?;
            let revision = status.header.unwrap_or_default().revision.unsigned_abs();
            let offset = if counts_revisions { revision } else { 0 };
            ensure!(
                status.raft_index == status.committed_position() + offset
                    && status.raft_applied_index == status.applied_position() + offset,
                "{url}: {status:?}"
            );
        }
        Ok(())
    })
    .await
}

async fn expect_full_level_without_the_third(mut cluster: Cluster) -> Result<()> {
    cluster.start_members(0..2).await?;
    let running = &urls(&cluster)[..2];
    wait_level(running, FeatureLevel::SUPPORTED).await?;
    wait_comparable_indexes(running, FeatureLevel::SUPPORTED).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_count_revisions_while_a_member_has_never_started() -> Result<()> {
    expect_full_level_without_the_third(Cluster::prepare(&Spec::new(METASTORE, 3))?).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_count_revisions_while_a_member_has_only_run_etcd() -> Result<()> {
    let mut cluster = Cluster::start(&Spec::new(Target::Etcd, 3)).await?;
    for url in urls(&cluster) {
        write(&url, "key", "value").await?;
    }
    for index in 0..3 {
        cluster.member(index).stop().await?;
        cluster.member(index).set_target(METASTORE);
    }
    expect_full_level_without_the_third(cluster).await
}
