//! Detects that the leader is lost: it has not been in contact for an election timeout, or its connection was closed and
//! no process at its address reports that it leads.
//!
//! No response relies on followers refusing to vote until then: linearizable reads ask a quorum
//! (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::time::Instant;

use crate::replica::Replica;

impl Replica {
    /// Returns whether this member has lost its leader, so that it may vote for another one. Clients are notified only
    /// after an election timeout, as by etcd, so most of them never notice the change.
    pub(crate) fn is_without_leader(&self) -> bool {
        let leader = self.shared.leadership().leader;
        leader == 0 || (leader != self.shared.member_id && self.shared.has_leader_exited())
    }

    /// Called when a connection with `from` has ended. If `from` leads and is unreachable, it is lost.
    pub(crate) async fn connection_ended(&self, from: u64) {
        let (vote, ended_at) = (self.vote(), Instant::now());
        if self.shared.leadership().leader != from || from == self.shared.member_id {
            return;
        }
        if self.has_process_exited(from).await && self.vote() == vote {
            self.shared.record_leader_exit(ended_at);
        }
    }

    /// Returns whether the process of a leader has exited: its address refuses connections, or the process there does
    /// not lead. A timeout proves nothing.
    async fn has_process_exited(&self, leader: u64) -> bool {
        let membership = self.membership();
        let Some(node) = membership.get_node(&leader) else {
            return false;
        };
        let limit = self.timeouts.election_timeout / 2;
        let hello = self.peers.hello_over_new_connection(&node.peer_urls);
        match tokio::time::timeout(limit, hello).await {
            Ok(Ok(response)) => !response.knows_leader,
            Ok(Err(_)) => true,
            Err(_) => false,
        }
    }
}
