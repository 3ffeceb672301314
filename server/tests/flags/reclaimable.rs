//! The estimate of the disk space that a defragmentation frees.

use anyhow::{Result, ensure};
use metastore_harness::requests::{physical_compaction, put};
use metastore_harness::{Cluster, Engine, Metrics, eventually};
use metastore_proto::etcdserverpb::DefragmentRequest;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::member;

#[tokio::test]
async fn reclaimable_bytes_are_what_a_defragmentation_frees() -> Result<()> {
    let cluster = Cluster::start(&member(Engine::RocksDb, &[])).await?;
    let url = cluster.members()[0].client_url();
    let mut clients = cluster.clients(0).await?;
    let sizes = async || {
        let metrics = Metrics::scrape(url).await?;
        let disk = metrics.value("metastore_engine_disk_bytes")?;
        anyhow::Ok((disk, metrics.value("metastore_engine_reclaimable_bytes")?))
    };
    let mut random = StdRng::seed_from_u64(1);
    for number in 0..32 {
        // Half of each value can be compressed, and the small keys stay.
        let mut value = vec![0_u8; 128 << 10];
        random.fill(&mut value[..64 << 10]);
        clients
            .kv
            .put(put(format!("large/{}", number % 8), value))
            .await?;
        clients.kv.put(put(format!("small/{number}"), "1")).await?;
    }
    let mut defragment = async || clients.maintenance.defragment(DefragmentRequest {}).await;
    // A compaction waits until the engine has all revisions, and a defragmentation flushes them.
    clients.kv.compact(physical_compaction(2)).await?;
    defragment().await?;
    let (before, with_history) = sizes().await?;
    ensure!(with_history < 1.0, "history counts: {with_history}");

    clients.kv.compact(physical_compaction(65)).await?;
    let (_, estimate) = sizes().await?;
    ensure!(estimate > before / 2.0, "{estimate} of {before}");
    defragment().await?;
    // RocksDB deletes replaced files in the background.
    eventually(&format!("{estimate} freed bytes"), async || {
        let (after, rest) = sizes().await?;
        Ok(rest < 1.0 && (0.9..1.1).contains(&((before - after) / estimate)))
    })
    .await
}
