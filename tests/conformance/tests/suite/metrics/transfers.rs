//! Snapshot transfers to members whose log entries were purged, and their metrics on both sides.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Result, bail};
use metastore_conformance::build::put;
use metastore_conformance::{Session, repeat_if_etcd, runtime, targets};
use metastore_harness::{Cluster, Spec, Target, eventually};
use tokio::sync::Mutex;

use super::page::Page;

/// Number of further writes between checks whether the log was purged.
const MORE: usize = 200;

/// Metrics of the sender with the receiver's id, and of the receiver with the sender's id.
const SENT: [&str; 3] = [
    "etcd_network_snapshot_send_success",
    "etcd_network_snapshot_send_total_duration_seconds",
    "etcd_disk_backend_snapshot_duration_seconds",
];
const RECEIVED: [&str; 4] = [
    "etcd_network_snapshot_receive_success",
    "etcd_network_snapshot_receive_total_duration_seconds",
    "etcd_snap_db_fsync_duration_seconds",
    "etcd_snap_db_save_total_duration_seconds",
];

/// Returns flags that keep the log short.
fn flags(target: Target) -> Vec<&'static str> {
    match target {
        Target::Etcd => vec!["--snapshot-count=1000", "--snapshot-catchup-entries=100"],
        Target::MetaStore(_) => vec!["--raft-log-retention-bytes=4194304"],
    }
}

/// Returns more entries than a member always retains for slow followers.
fn writes(target: Target) -> usize {
    match target {
        // An etcd that is more than 5,000 entries behind can reject its own first proposal, and then never becomes ready.
        Target::Etcd => 2_000,
        Target::MetaStore(_) => 11_000,
    }
}

async fn write(t: &Session, count: usize) -> Result<()> {
    for number in 0..count {
        t.put(put(format!("k{}", number % 100), vec![b'x'; 1000]))
            .await?;
    }
    Ok(())
}

/// Transfers a snapshot, and returns the metric families about transfers with their types and labels.
async fn transfer_snapshot(target: Target) -> Result<BTreeSet<String>> {
    let spec = Spec::new(target, 3).with_flags(flags(target));
    let mut cluster = Cluster::start(&spec).await?;
    let leader = cluster.leader().await?;
    let receiver_index = (leader + 1) % 3;
    let id = |index: usize| format!("{:x}", cluster.members()[index].id());
    // The leader at the time of the transfer is the sender.
    let sender_indexes = [leader, (leader + 2) % 3];
    let (receiver_id, sender_ids) = (id(receiver_index), sender_indexes.map(id));
    cluster.member(receiver_index).stop().await?;
    let t = Session::open(Arc::new(Mutex::new(cluster)), leader).await?;
    let (t, purge_metric) = (t.unrecorded(), "etcd_snap_fsync_duration_seconds");
    write(&t, writes(target)).await?;
    let before = Page::get(&t).await?.value(purge_metric, "");
    eventually("the log should be shortened", async || {
        write(&t, MORE).await?;
        Ok(Page::get(&t).await?.value(purge_metric, "") > before)
    })
    .await?;
    t.cluster().await.member(receiver_index).start().await?;
    let receiver = t.at(receiver_index).await?.unrecorded();
    let other_sender = t.at(sender_indexes[1]).await?.unrecorded();
    let missing = async || -> Result<Vec<&str>> {
        let senders = [Page::get(&t).await?, Page::get(&other_sender).await?];
        let received = Page::get(&receiver).await?;
        let has_value = |page: &Page, name: &str, id: &str| {
            let has_peer_label = name.starts_with("etcd_network_");
            page.value(name, if has_peer_label { id } else { "" }) > 0.0
        };
        let sent = SENT.into_iter().filter(|name| {
            !senders
                .iter()
                .any(|page| has_value(page, name, &receiver_id))
        });
        let received = RECEIVED
            .into_iter()
            .filter(|name| !sender_ids.iter().any(|id| has_value(&received, name, id)));
        Ok(sent.chain(received).collect())
    };
    let result = eventually("a state should be sent and received", async || {
        Ok(missing().await?.is_empty())
    });
    if let Err(error) = result.await {
        bail!("{target}: {error}; not shown: {:?}", missing().await?);
    }
    let mut families = BTreeSet::new();
    for session in [&t, &other_sender, &receiver] {
        let page = Page::get(session).await?;
        let families_of_page = page.families().into_iter();
        let transfer_families =
            families_of_page.filter(|(name, _)| name.starts_with("etcd_network_snapshot_"));
        families.extend(transfer_families.map(|(name, family)| format!("{name} {family}")));
    }
    // Both binaries retry a failed transfer.
    families.retain(|family| !family.contains("_failures "));
    Ok(families)
}

#[test]
#[ignore = "writes 11,000 keys one after another; make soak runs it"]
fn snapshot_transfers_are_counted_on_both_sides() -> Result<()> {
    runtime()?.block_on(async {
        let reference =
            repeat_if_etcd(Target::Etcd, async || transfer_snapshot(Target::Etcd).await).await?;
        for target in targets()? {
            let families = transfer_snapshot(target).await?;
            if families != reference {
                bail!("{target} shows {families:?}, etcd {reference:?}");
            }
        }
        Ok(())
    })
}
