//! Appends an entry to the log of this member, as the leader of one given term. The proposals of
//! this member, those that followers forward, and the replacements of a repair all end here.
//!
//! Guarantees that nothing is appended in any other term, even if this member leads again.

use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;

use crate::replica::OpenRaft;
use crate::types::{LogId, Proposal};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    Committed(LogId),
    /// The entry is not in the log: this member does not lead in that term, or has lost its quorum.
    Rejected,
    /// The entry was in this member's log, and another leader may have committed it.
    Unknown,
    /// Raft has stopped. The entry may have been appended before.
    Stopped,
}

/// Appends a proposal if this member leads in `term`, and waits until it is applied here.
pub(crate) async fn append(raft: &OpenRaft, proposal: Proposal, term: u64) -> AppendOutcome {
    let (responder, receiver) = ProgressResponder::complete_only();
    let write = raft.write(proposal).with_leader(term).responder(responder);
    if write.await.is_err() {
        return AppendOutcome::Stopped;
    }
    match receiver.await {
        Ok(Ok(response)) => AppendOutcome::Committed(response.log_id),
        Ok(Err(ClientWriteError::ForwardToLeader(_))) => AppendOutcome::Rejected,
        Ok(Err(_)) => AppendOutcome::Unknown,
        Err(_) => AppendOutcome::Stopped,
    }
}
