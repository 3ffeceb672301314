//! Detects that the leader's process has exited, long before an election timeout has passed, so
//! that the followers can elect another leader at once.
//!
//! That is safe, because no response relies on followers refusing to vote until the timeout:
//! linearizable reads ask a quorum (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::time::Instant;

use metastore_member_id::MemberId;

use crate::leadership::Event;
use crate::replica::Replica;

/// Handles the end of a connection with member `from`. If that member leads and its process has
/// exited, the leader counts as lost.
pub(crate) async fn connection_ended(replica: &Replica, from: MemberId) {
    let vote = replica.vote();
    let ended_at = Instant::now();
    if replica.shared.leadership().leader != Some(from) || from == replica.shared.member_id {
        return;
    }

    if has_process_exited(replica, from).await {
        replica
            .shared
            .record(Event::LeaderExited { vote, at: ended_at });
    }
}

/// Returns whether the process of a leader has exited: it can be reached neither over a new
/// connection nor over an open one, or the process at its address does not lead. A timeout
/// proves nothing.
async fn has_process_exited(replica: &Replica, leader: MemberId) -> bool {
    let membership = replica.membership();
    let Some(node) = membership.get_node(&leader) else {
        return false;
    };

    let limit = replica.timeouts.election_timeout / 2;
    let control = replica.peers.links(leader, &node.peer_urls).control;
    let has_exited = async {
        match replica
            .peers
            .hello_over_new_connection(&node.peer_urls)
            .await
        {
            // A process that answers without knowing a leader has been started again, or has
            // stopped leading.
            Ok(response) => !response.knows_leader,
            // A new connection can also fail because of an expired certificate, or a lack of
            // file descriptors on this member.
            Err(_) => !control.is_responding().await,
        }
    };
    tokio::time::timeout(limit, has_exited).await == Ok(true)
}
