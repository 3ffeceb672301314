//! Detects that the leader's process has exited, long before an election timeout has passed, so
//! that the followers can elect another leader at once.
//!
//! That is safe, because no response relies on followers refusing to vote until the timeout:
//! linearizable reads ask a quorum (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::time::Instant;

use crate::leadership::Event;
use crate::replica::Replica;

impl Replica {
    /// Returns whether this member has lost its leader, so that it may vote for another one.
    pub(crate) fn is_without_leader(&self) -> bool {
        // The published leader is checked too, because the state machine of leadership keeps its
        // last leader when raft has ended. But a halted member hides its leader only from clients.
        (self.shared.leadership().leader == 0 && !self.shared.damage.is_halted())
            || self.shared.leadership_machine().is_without_leader()
    }

    /// Handles the end of a connection with member `from`. If that member leads and its process has
    /// exited, the leader counts as lost.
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
                // A new connection can also fail because of an expired certificate, or a lack of
                // file descriptors on this member.
                Err(_) => !control.is_responding().await,
            }
        };
        tokio::time::timeout(limit, has_exited).await == Ok(true)
    }
}
