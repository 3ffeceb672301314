//! The checks that compare the data of the members by hashes. They follow etcd's
//! `server/etcdserver/corrupt.go`.
//!
//! In two background tasks, the leader regularly compares the data of all members, and raises the
//! alarm CORRUPT if it differs. A starting member can also compare its own data with that of the
//! others. This file fetches the hashes and acts on the result; [`crate::data_consistency`]
//! evaluates them.

use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_mvcc::{HashKv, Store};
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use metastore_proto::requests::command;
use metastore_raft::{HashError, PeerQuery};
use metastore_state_machine::Members;

use crate::data_consistency::{self, CompactionHashCheck, MemberHashes, Mismatch};
use crate::error::Error;
use crate::node::Node;

/// Compares the newest data of all members (etcd: --corrupt-check-time). Runs until the member
/// stops.
pub(crate) async fn run_periodic_check(node: Node, interval: Duration) {
    tracing::info!(?interval, "enabled corruption checking");
    while !node.is_stopped() {
        tokio::time::sleep(interval).await;
        let Some(term) = node.status().leading_term() else {
            continue;
        };
        if let Err(error) = periodic_check(&node, term).await {
            tracing::warn!(%error, "failed to check hash KV");
        }
    }
}

/// Runs one check of the newest data, as the leader of `term`. The leader hashes its own data
/// before and after it asks the others for their hashes. For `hash_kv`, the revision 0 stands for
/// the newest one.
async fn periodic_check(node: &Node, term: u64) -> Result<(), Error> {
    let before = node.hash_kv(0).await?;
    let peer_hashes = fetch_hashes(node, before.hash_revision).await;
    // After the barrier, no intact follower can have reported a newer revision than the leader has.
    node.read_barrier().await?;
    let after = node.hash_kv(0).await?;

    let local_id = node.inner.member_id;
    if let Some((suspect, mismatch)) =
        data_consistency::find_corrupt_member(local_id, &before, &after, &peer_hashes)
    {
        log_mismatch(suspect, mismatch, &before, &after);
        raise_corrupt_alarm(node, term, Some(suspect)).await;
    }

    let checked = peer_hashes.len();
    tracing::info!(
        number_of_peers_checked = checked,
        "finished peer corruption check"
    );
    Ok(())
}

/// Logs a mismatch with etcd's message. `before` and `after` are the leader's own hashes.
fn log_mismatch(suspect: MemberId, mismatch: Mismatch<'_>, before: &HashKv, after: &HashKv) {
    let follower_peer_id = format!("{suspect:x}");
    match mismatch {
        Mismatch::Leader => tracing::warn!(
            revision_1 = before.hash_revision,
            compact_revision_1 = before.compact_revision,
            hash_1 = before.hash,
            revision_2 = after.hash_revision,
            compact_revision_2 = after.compact_revision,
            hash_2 = after.hash,
            "found hash mismatch"
        ),
        Mismatch::Revision(follower) => tracing::warn!(
            leader_revision = after.current_revision,
            follower_revision = follower.current_revision,
            follower_peer_id,
            "revision from follower must be less than or equal to leader's"
        ),
        Mismatch::CompactRevision(follower) => tracing::warn!(
            leader_compact_revision = after.compact_revision,
            follower_compact_revision = follower.compact_revision,
            follower_peer_id,
            "compact revision from follower must be less than or equal to leader's"
        ),
        Mismatch::Hash(follower) => tracing::warn!(
            leader_compact_revision = before.compact_revision,
            leader_hash = before.hash,
            follower_compact_revision = follower.compact_revision,
            follower_hash = follower.hash,
            follower_peer_id,
            "same compact revision then hashes must match"
        ),
    }
}

/// Compares the hashes at the last compactions (etcd: the feature gate CompactHashCheck). Runs
/// until the member stops.
pub(crate) async fn run_compact_hash_check(node: Node, interval: Duration) {
    let mut checked = 0;
    while !node.is_stopped() {
        tokio::time::sleep(interval).await;
        if let Some(term) = node.status().leading_term() {
            checked = compact_hash_check(&node, term, checked).await;
        }
    }
}

/// Compares the hashes of all members at the compactions after the revision `checked`, newest
/// first, and raises the alarm for members that differ. It passes over a compaction whose hashes
/// agree but are incomplete. Returns the revision at which all hashes were equal, or `checked` if
/// there was none.
async fn compact_hash_check(node: &Node, term: u64, checked: i64) -> i64 {
    let revisions = node.store().compactions_with_hash();
    for revision in revisions
        .into_iter()
        .take_while(|&revision| revision > checked)
    {
        let peer_count = node.view().members().len().saturating_sub(1);
        let Ok(local_hash) = node.hash_kv(revision).await else {
            continue;
        };
        let peer_hashes = fetch_hashes(node, revision).await;

        match data_consistency::check_compaction_hashes(
            node.inner.member_id,
            &local_hash,
            &peer_hashes,
            peer_count,
        ) {
            CompactionHashCheck::Match => {
                tracing::info!(revision, "successfully checked hash on whole cluster");
                return revision;
            }
            CompactionHashCheck::Incomplete => {}
            CompactionHashCheck::Corrupt(members) => {
                log_compaction_mismatch(
                    node.inner.member_id,
                    &local_hash,
                    &peer_hashes,
                    Some(&members),
                );
                for member in members {
                    raise_corrupt_alarm(node, term, Some(member)).await;
                }
                return checked;
            }
            CompactionHashCheck::NoMajority => {
                log_compaction_mismatch(node.inner.member_id, &local_hash, &peer_hashes, None);
                raise_corrupt_alarm(node, term, None).await;
                return checked;
            }
        }
    }
    checked
}

/// Logs each member in `corrupt`, whose hash differs from that of the majority. If there is no
/// majority, `corrupt` is none, and each member that differs from the leader is logged.
fn log_compaction_mismatch(
    leader: MemberId,
    local: &HashKv,
    peers: &MemberHashes,
    corrupt: Option<&[MemberId]>,
) {
    let quorum_exist = corrupt.is_some();
    let is_reported = |member: &MemberId, hash: &HashKv| match corrupt {
        Some(corrupt) => corrupt.contains(member),
        None => hash.hash != local.hash,
    };

    let peers = peers.iter().map(|(member, hash)| (member, hash));
    for (member, hash) in peers.chain([(&leader, local)]) {
        if is_reported(member, hash) {
            tracing::error!(
                leader_id = format_args!("{leader:x}"),
                leader_revision = local.hash_revision,
                leader_compact_revision = local.compact_revision,
                leader_hash = local.hash,
                peer_hash = hash.hash,
                peer_ids = format_args!("{member:x}"),
                quorum_exist,
                "Detected compaction hash mismatch"
            );
        }
    }
}

/// Asks the other members for their hashes at `revision`. Members that return none are omitted.
async fn fetch_hashes(node: &Node, revision: i64) -> Vec<(MemberId, HashKv)> {
    let members = node.view().members();
    successful_hashes(node.inner.peer_query.hashes(members.iter(), revision).await)
}

fn successful_hashes(
    results: Vec<(MemberId, Result<HashKv, HashError>)>,
) -> Vec<(MemberId, HashKv)> {
    let results = results.into_iter().filter_map(|(member, result)| {
        let hash = result.inspect_err(|error| {
            let member = format!("{member:x}");
            tracing::warn!(remote_peer_id = member, %error, "cannot fetch hash from remote peer");
        });
        Some((member, hash.ok()?))
    });
    results.collect()
}

/// Raises the alarm for a member, or for the whole cluster if `member` is none.
async fn raise_corrupt_alarm(node: &Node, term: u64, member: Option<MemberId>) {
    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: MemberId::to_optional(member),
        alarm: AlarmType::Corrupt.into(),
    };
    let command = command(Request::Alarm(alarm));
    if let Err(error) = node.propose_as_leader(term, command).await {
        tracing::warn!(%error, "failed to raise the alarm CORRUPT; the next check retries");
    }
}

/// Compares this member's data with that of the others before it starts raft (etcd: the feature
/// gate InitialCorruptCheck). Returns false if another member has different data at the same
/// revision.
pub(crate) async fn initial_check(
    store: &Store,
    members: &Members,
    peer_query: &PeerQuery,
) -> Result<bool, metastore_mvcc::Error> {
    tracing::info!(timeout = ?peer_query.hash_timeout, "starting initial corruption check");

    let store = store.clone();
    let result = metastore_blocking::spawn_blocking(move || store.hash_kv(0)).await;
    let local_hash = match result
        .map_err(|error| metastore_mvcc::Error::Thread(error.to_string()))?
    {
        // The start continues: the running member will report the damaged block, and the quorum may
        // need its vote.
        Err(metastore_mvcc::Error::Engine(error)) if error.is_corruption() => {
            tracing::warn!(%error, "skipped the initial corruption check; a data file is damaged");
            return Ok(true);
        }
        result => result?,
    };

    let peer_hashes = peer_query
        .hashes(members.iter(), local_hash.hash_revision)
        .await;
    let peer_hashes = successful_hashes(peer_hashes);

    let mismatching = data_consistency::mismatching_members(&local_hash, &peer_hashes);
    if mismatching.is_empty() {
        tracing::info!("initial corruption checking passed; no corruption");
        return Ok(true);
    }

    let members = mismatching.iter().map(|member| format!("{member:x}"));
    let members: Vec<String> = members.collect();
    tracing::warn!(?members, local = ?local_hash, others = ?peer_hashes, "found different hash values from remote peer");
    Ok(false)
}
