//! Keeps members apart that have the same ids but different histories.
//!
//! A restore with the flags of a cluster gives a member the ids that it had, and a log that begins again. Raft compares
//! only terms and indexes, so it would apply the entries of the other members to the restored state.
//!
//! Guarantees: a member accepts no entry and no candidate of another origin, which is a checksum of the restored data that
//! is part of the state. A newly restored member takes no part in a cluster that has known it before, because it has
//! forgotten its votes and its log. In both cases it fails instead of following such a leader, and so does a member that
//! has lost acknowledged entries.

use std::collections::BTreeSet;

use metastore_proto::peerpb::HelloResponse;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::Failure;
use crate::log::store::LogStore;
use crate::replica::Replica;
use crate::types::TypeConfig;

/// The reason with which a request of such a member is rejected.
pub(crate) const OTHER_HISTORY_MESSAGE: &str = "the members were not restored together";

/// What this member has learned about the histories of the others.
pub(crate) struct OriginCheck {
    /// Whether the member was newly restored at its start.
    was_restored: bool,
    cleared: Mutex<ClearedMembers>,
    failure: watch::Sender<Option<Failure>>,
}

/// The members that have not known this one before its restore.
#[derive(Default)]
struct ClearedMembers {
    ids: BTreeSet<u64>,
    /// Whether one of them has a leader, so that it speaks for the whole cluster.
    has_leader: bool,
}

impl OriginCheck {
    /// `has_published`: whether the member's own state knows its client URLs.
    pub(crate) fn new(log: &LogStore, has_published: bool) -> Self {
        Self {
            was_restored: !has_published && log.purged().is_some() && has_initial_vote(log),
            cleared: Mutex::default(),
            failure: watch::Sender::default(),
        }
    }

    /// Resolves when this member must not run with its data.
    pub(crate) async fn wait_failed(&self) -> Failure {
        let mut failure = self.failure.subscribe();
        // The sender lives in self, so the wait cannot end early.
        let _ = failure.wait_for(Option::is_some).await;
        self.failure.borrow().clone().unwrap_or_default()
    }

    fn fail(&self, fact: &str) {
        self.failure.send_replace(Some(Failure {
            reason: format!(
                "{fact}. To restore the cluster, stop all members, and restore each from the same snapshot with the same \
                 tool. To repair only this member, remove it from the cluster, delete its data, and add it again"
            ),
            is_corruption: false,
        }));
    }
}

/// Returns whether the log has the vote that a restore writes, here and in etcd.
fn has_initial_vote(log: &LogStore) -> bool {
    log.vote()
        .is_some_and(|vote| vote.leader_id.term == 1 && !vote.committed)
}

impl Replica {
    /// Returns whether this member was restored, and has neither voted nor followed a leader since.
    pub(crate) fn is_newly_restored(&self) -> bool {
        self.origin_check.was_restored && has_initial_vote(&self.log)
    }

    /// Returns the origin of this member's state; none while it has no state, and can accept any.
    pub(crate) fn origin(&self) -> Option<u64> {
        (self.shared.applied() > 0).then(|| self.shared.origin())
    }

    /// Returns whether another member has this origin, too. Earlier versions report none.
    pub(crate) fn has_same_origin(&self, other: Option<u64>) -> bool {
        other
            .zip(self.origin())
            .is_none_or(|(other, own)| other == own)
    }

    /// Called for a leader of another origin. This member fails if that leader has a quorum and this member has no leader.
    /// So a former leader that returns does not end a restored cluster.
    pub(crate) async fn reject_leader(&self, leader: u64) {
        if self.is_without_leader()
            && let Some(response) = self.call_hello(leader).await
            && response.knows_leader
        {
            self.origin_check.fail(&format!(
                "this member and the leader {leader:x} have different data, because they were not restored together"
            ));
        }
    }

    /// Returns whether this member still has the entry that a heartbeat names, which it has acknowledged to that leader.
    /// Otherwise it fails, because the leader counts on that entry (etcd: commitTo of raft's log.go).
    pub(crate) fn check_acknowledged(&self, heartbeat: &AppendEntriesRequest<TypeConfig>) -> bool {
        let is_lost = heartbeat.prev_log_id.is_some_and(|id| {
            Some(id.index) > self.log.last().map(|last| last.index)
                && id.index >= self.shared.applied()
                && Some(heartbeat.vote) >= self.log.vote()
        });
        if is_lost {
            self.origin_check.fail(
                "this member has lost entries that it has acknowledged, perhaps because an older copy has replaced its data",
            );
        }
        !is_lost
    }

    /// Returns whether this member was newly restored, and does not know yet whether the other one has known it before.
    /// A Hello request finds out.
    pub(crate) fn needs_hello(&self, id: u64) -> bool {
        self.is_newly_restored() && {
            let cleared = self.origin_check.cleared.lock();
            !cleared.has_leader && !cleared.ids.contains(&id)
        }
    }

    /// Returns whether this member may follow another one, or vote for it. Asks that member if necessary.
    pub(crate) async fn clear(&self, id: u64) -> bool {
        if self.needs_hello(id) {
            self.call_hello(id).await;
        }
        !self.needs_hello(id)
    }

    /// Checks another member's response to a Hello request. Returns false if this member fails because of it.
    pub(crate) fn check_restore(&self, id: u64, response: &HelloResponse) -> bool {
        if !self.is_newly_restored() {
            return true;
        }
        if response.asker_known {
            self.origin_check.fail(&format!(
                "this member was restored from a snapshot, but member {id:x} runs with the data from before that restore"
            ));
            return false;
        }
        let mut cleared = self.origin_check.cleared.lock();
        cleared.ids.insert(id);
        cleared.has_leader |= response.knows_leader;
        true
    }
}
