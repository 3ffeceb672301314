//! An empty process is repaired only into its own cluster.

use anyhow::{Result, ensure};
use metastore_cluster_tests::client::{lazy_clients, write};
use metastore_harness::requests::get;
use metastore_harness::{Cluster, Engine};

use super::{spec, wait_for_log};

/// Both clusters have the same names, so only the other founders can tell them apart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_at_the_address_of_a_dead_member_stays_in_its_own_cluster() -> Result<()> {
    const REUSED: usize = 2;
    let mut production = Cluster::start(&spec(Engine::Memory, 3)).await?;
    write(production.member(0).client_url(), "production", "").await?;
    production.member(REUSED).kill()?;

    let mut staging = Cluster::prepare(&spec(Engine::Memory, 3))?;
    let reused_url = production.member(REUSED).peer_url().to_owned();
    let unused_url = staging.member(REUSED).peer_url().to_owned();
    for index in 0..3 {
        for flag in staging.member(index).flags_mut() {
            *flag = flag
                .to_string_lossy()
                .replace(&unused_url, &reused_url)
                .into();
        }
    }
    staging.start_members(0..REUSED).await?;

    let founder = staging.member(REUSED);
    founder.launch()?;
    wait_for_log(founder, "says that this process belongs to the cluster").await?;
    founder.ready().await?;
    write(founder.client_url(), "staging", "").await?;

    let mut own_peer = lazy_clients(staging.member(0).client_url())?;
    let found = own_peer.kv.range(get("staging")).await?.into_inner();
    ensure!(found.count == 1, "the write is in another cluster");
    Ok(())
}
