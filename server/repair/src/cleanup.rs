//! A task that runs once after each start. It verifies that a repaired member has the data of the
//! others, and then deletes the files that earlier repairs have set aside. The newest of these
//! files are kept.
//!
//! Each repair leaves a record with its number and time in the data directory, and usually the old
//! files of the member. The records of the last day count for the daily limit of repairs.

use std::sync::Arc;
use std::time::Duration;

use metastore_data_dir::Location;
use metastore_data_dir::replacement::{self, RepairRecord};
use metastore_node::Node;

use crate::limit_period::is_recent;
use crate::service::Service;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The first pause between two comparisons. It doubles each time, because each comparison reads all
/// data of all members.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// What this process has found in the data directory at its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// This process has completed a repair by setting the old files aside.
    AfterRepair,
    /// No repair was pending. An earlier process may still have left the cleanup undone.
    Ordinary,
}

pub(crate) async fn run(node: Node, service: Arc<Service>, start: Start) -> anyhow::Result<()> {
    let list = move |location: &Location| {
        let repairs = replacement::list_repairs(location);
        // The newest repair that has files is kept. It need not be the last repair, because a
        // member without a directory sets nothing aside.
        let kept = repairs
            .iter()
            .rposition(|repair| repair.has_files(location));
        let mut superseded = repairs[..kept.unwrap_or(0)].to_vec();
        // Of the earlier repairs, those with files need a cleanup. One without files has only its
        // record left, which is deleted after a new repair if it no longer counts for the limit.
        superseded.retain(|repair| {
            repair.has_files(location) || (start == Start::AfterRepair && !is_recent(repair))
        });
        (repairs.last().copied(), superseded)
    };
    let (last, superseded) = service.with_directory(list).await?;
    if let Some(last) = last {
        node.metrics().set_repairs(last.number, last.unix_time);
    }

    if start == Start::Ordinary && superseded.is_empty() {
        return Ok(());
    }
    if wait_verified(&node).await == Verification::NodeStopped {
        return Ok(());
    }

    // The record of a recent repair stays without its files, because it counts for the daily limit.
    let delete = move |location: &Location| {
        superseded.iter().try_for_each(|repair| {
            let record = if is_recent(repair) {
                RepairRecord::Keep
            } else {
                RepairRecord::Delete
            };
            repair.delete_files(location, record)
        })
    };
    service.with_directory(delete).await??;
    tracing::info!("this member is repaired: its data has the hash of another member");
    Ok(())
}

/// How [`wait_verified`] has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verification {
    /// The data has the hash of another member, so old files may be deleted.
    Passed,
    NodeStopped,
}

/// Waits until this member serves, and its data has the hash of another member.
async fn wait_verified(node: &Node) -> Verification {
    let mut pause = RETRY_INTERVAL;
    while !node.is_stopped() {
        let members = node.view().members();
        let has_started = members.has_published(node.header(0).member_id);
        if !has_started {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else if has_hash_of_peer(node).await {
            return Verification::Passed;
        } else {
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
    }
    Verification::NodeStopped
}

/// Returns whether another member has the same hash of all keys at this member's newest revision.
/// Hashes are comparable only if both members have compacted up to the same revision.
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
    hashes.any(|other| other.hash == own.hash && other.compact_revision == own.compact_revision)
}
