//! Turns a member of a larger cluster into a cluster of one member. This recovers a cluster whose other members are
//! permanently lost (etcd: --force-new-cluster, `NewConfigChangeEntries` of `server/etcdserver/bootstrap.go`).
//!
//! Before raft runs, two entries of a new term are appended to the log: the first makes this member the only voter, the
//! second removes the others from the table of members. The existing log is kept, committed or not. So no acknowledged
//! write is lost, and an unacknowledged one may be applied, as after any election.

use std::collections::{BTreeMap, BTreeSet};

use metastore_proto::commandpb::{OnlyMember, command::Request};
use metastore_proto::requests::command;
use metastore_state_machine::Members;
use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::error::StartError;
use crate::log::store::LogStore;
use crate::types::{Entry, LogId, Membership, PeerNode, Proposal, Vote, log_id};

/// Makes `member` the only one. Does nothing if there is no log. `members` and `applied` describe its state.
pub(crate) async fn force_new_cluster(
    log: &mut LogStore,
    member: u64,
    configured_urls: &[String],
    members: &Members,
    applied: Option<LogId>,
) -> Result<(), StartError> {
    let failed = |error: std::io::Error| StartError::Other(format!("force a new cluster: {error}"));
    // A crash can leave the state ahead of the log. Entries at indexes that are applied already would have no effect.
    if let Some(applied) = applied.filter(|applied| applied.index >= log.length()) {
        log.purge(applied).await.map_err(failed)?;
    }
    let Some(last) = log.last() else {
        return Ok(());
    };
    let vote = log.get_log_reader().await.read_vote().await;
    let voted = vote.map_err(failed)?.map_or(0, |vote| vote.leader_id.term);
    let term = voted.max(last.committed_leader_id().term) + 1;
    let current = members.get(member);
    // A removed member is no longer in the table, and without a URL no other member could join it.
    let peer_urls = current.map(|member| member.peer_urls.as_slice());
    let peer_urls = peer_urls.filter(|urls| !urls.is_empty());
    let node = PeerNode {
        name: current
            .map(|member| member.name.as_str().into())
            .unwrap_or_default(),
        peer_urls: peer_urls.unwrap_or(configured_urls).into(),
    };
    let only_member = OnlyMember {
        member_id: member,
        peer_urls: node.peer_urls.to_vec(),
    };
    let membership = Membership::new(
        vec![BTreeSet::from([member])],
        BTreeMap::from([(member, node)]),
    );
    let membership = membership.map_err(|error| StartError::Other(error.to_string()))?;
    tracing::warn!(
        local_member_id = format_args!("{member:x}"),
        last_index = last.index,
        "forcing restart member: it is the only one of its cluster from now on"
    );
    let entry = |offset: u64, payload| Entry {
        log_id: log_id(term, last.index + offset),
        payload,
    };
    let proposal = Proposal::without_client(command(Request::OnlyMember(only_member)));
    let entries = vec![
        entry(1, openraft::EntryPayload::Membership(membership)),
        entry(2, openraft::EntryPayload::Normal(proposal)),
    ];
    log.save_vote(&Vote::new(term, member))
        .await
        .map_err(failed)?;
    let committed = entries.last().map(|entry| entry.log_id);
    log.append_and_wait(entries).await.map_err(failed)?;
    // Raft then applies them before it accepts a message. Otherwise a former leader that still runs could replace them.
    log.save_committed(committed).await.map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_entries_are_committed_and_follow_a_state_that_is_ahead_of_the_log() {
        for (length, applied, last) in [(5, 2, 6), (5, 4, 6), (5, 5, 7), (5, 9, 11), (0, 9, 11)] {
            let directory = tempfile::tempdir().unwrap();
            let open = || LogStore::open(metastore_wal::Options::new(directory.path().to_owned()));
            let mut log = open().unwrap();
            for index in 0..length {
                let (log_id, payload) = (log_id(1, index), openraft::EntryPayload::Blank);
                log.append_and_wait(vec![Entry { log_id, payload }])
                    .await
                    .unwrap();
            }
            let applied = Some(log_id(1, applied));
            force_new_cluster(&mut log, 1, &[], &Members::default(), applied)
                .await
                .unwrap();
            assert_eq!(log.committed(), log.last());
            drop(log);
            assert_eq!(
                open().unwrap().last(),
                Some(log_id(2, last)),
                "{length}, {applied:?}"
            );
        }
    }
}
