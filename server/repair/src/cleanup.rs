//! Verifies a repaired member, and then deletes the files that earlier repairs have set aside.

use std::sync::Arc;
use std::time::Duration;

use metastore_data_dir::{Location, replacement};
use metastore_node::Node;

use crate::is_recent;
use crate::service::Service;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Each attempt reads all data of all members, so the pause doubles from this one on.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// `is_new`: whether this process has set files aside. Otherwise an earlier one may have left this
/// work undone.
pub(crate) async fn run(node: Node, service: Arc<Service>, is_new: bool) -> anyhow::Result<()> {
    let list = move |location: &Location| {
        let repairs = replacement::list_repairs(location);
        // A member without a directory sets nothing aside, so the last files may be those of an
        // earlier repair.
        let kept = repairs
            .iter()
            .rposition(|repair| repair.has_files(location));
        let mut superseded = repairs[..kept.unwrap_or(0)].to_vec();
        superseded.retain(|repair| repair.has_files(location) || (is_new && !is_recent(repair)));
        (repairs.last().copied(), superseded)
    };
    let (last, superseded) = service.with_directory(list).await?;
    if let Some(last) = last {
        node.metrics().set_repairs(last.number, last.unix_time);
    }
    if (!is_new && superseded.is_empty()) || !wait_verified(&node).await {
        return Ok(());
    }
    let delete = move |location: &Location| {
        superseded
            .iter()
            .try_for_each(|repair| repair.delete_files(location, is_recent(repair)))
    };
    service.with_directory(delete).await??;
    tracing::info!("this member is repaired: its data has the hash of another member");
    Ok(())
}

/// Returns false if the node stops first.
async fn wait_verified(node: &Node) -> bool {
    let mut pause = RETRY_INTERVAL;
    while !node.is_stopped() {
        if !node
            .view()
            .members()
            .has_published(node.header(0).member_id)
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else if has_hash_of_peer(node).await {
            return true;
        } else {
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }
    false
}

async fn has_hash_of_peer(node: &Node) -> bool {
    let Ok(own) = node.hash_kv(0).await else {
        return false;
    };
    let members = node.view().members();
    let hashes = node
        .peer_query()
        .hashes(members.iter(), own.hash_revision)
        .await;
    let mut hashes = hashes.into_iter().filter_map(|(_, hash)| hash.ok());
    hashes.any(|other| (other.hash, other.compact_revision) == (own.hash, own.compact_revision))
}
