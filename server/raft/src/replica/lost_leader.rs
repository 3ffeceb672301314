//! Detects that the leader's process has exited, long before an election timeout has passed.
//!
//! No response relies on followers refusing to vote until then: linearizable reads ask a quorum
//! (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::time::Instant;

use crate::leadership::Event;
use crate::replica::Replica;

impl Replica {
    /// Returns whether this member has lost its leader, so that it may vote for another one.
    pub(crate) fn is_without_leader(&self) -> bool {
        // When raft has ended, the state machine keeps its last leader. A halted member hides its
        // leader only from clients.
        (self.shared.leadership().leader == 0 && !self.shared.damage.is_halted())
            || self.shared.leadership_machine().is_without_leader()
    }

    /// Called when a connection with `from` has ended. If `from` leads and is unreachable, it is
    /// lost.
    pub(crate) async fn connection_ended(&self, from: u64) {
        let vote = self.vote();
        let ended_at = Instant::now();
        if self.shared.leadership().leader != from || from == self.shared.member_id {
            return;
        }
        if self.has_process_exited(from).await {
            self.shared
                .record(Event::LeaderExited { vote, at: ended_at });
        }
    }

    /// Returns whether the process of a leader has exited: it can be reached neither over a new
    /// connection nor over an open one, or the process at its address does not lead. A timeout
    /// proves nothing.
    async fn has_process_exited(&self, leader: u64) -> bool {
        let membership = self.membership();
        let Some(node) = membership.get_node(&leader) else {
            return false;
        };
        let limit = self.timeouts.election_timeout / 2;
        let control = self.peers.links(leader, &node.peer_urls).control;
        let has_exited = async {
            match self.peers.hello_over_new_connection(&node.peer_urls).await {
                Ok(response) => !response.knows_leader,
                // The cause may be an expired certificate, or a lack of file descriptors here.
                Err(_) => !control.is_responding().await,
            }
        };
        tokio::time::timeout(limit, has_exited).await == Ok(true)
    }
}
