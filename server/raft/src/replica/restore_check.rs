//! Keeps a newly restored member out of a cluster that has known it before its restore, because the
//! member has forgotten its votes and its log.
//!
//! The origins cannot show this: they are equal if the cluster was restored from the same snapshot
//! earlier. So the member asks the others whether they know it, before it follows them or votes for
//! them. Members of all versions answer that question.

use std::collections::BTreeSet;

use metastore_proto::peerpb::HelloResponse;
use parking_lot::Mutex;

use crate::log::store::LogStore;
use crate::replica::Replica;

pub(crate) struct RestoreCheck {
    /// Whether the member was newly restored at its start.
    was_restored: bool,
    cleared: Mutex<ClearedMembers>,
}

/// The members that have said that they did not know this member before its restore.
#[derive(Default)]
struct ClearedMembers {
    ids: BTreeSet<u64>,
    /// Whether one of them has a leader, so that it speaks for the whole cluster.
    has_leader: bool,
}

impl RestoreCheck {
    /// `has_published` tells whether the member's own state has its client URLs, which a restore
    /// removes.
    pub(crate) fn new(log: &LogStore, has_published: bool) -> Self {
        Self {
            was_restored: !has_published && log.purged().is_some() && has_initial_vote(log),
            cleared: Mutex::default(),
        }
    }

    /// Records the response of a member that has not known this one.
    pub(super) fn clear(&self, id: u64, response: &HelloResponse) {
        let mut cleared = self.cleared.lock();
        cleared.ids.insert(id);
        cleared.has_leader |= response.knows_leader;
    }
}

/// Returns whether the log has the vote that a restore writes, in MetaStore and in etcd.
fn has_initial_vote(log: &LogStore) -> bool {
    log.vote()
        .is_some_and(|vote| vote.leader_id.term == 1 && !vote.committed)
}

impl Replica {
    /// Returns whether this member was restored, and has neither voted nor followed a leader since.
    pub(crate) fn is_newly_restored(&self) -> bool {
        self.history.restore.was_restored && has_initial_vote(&self.log)
    }

    /// Returns whether this member was newly restored, and does not know yet whether member `id`
    /// has known it before. A Hello request finds out.
    pub(crate) fn needs_hello(&self, id: u64) -> bool {
        if !self.is_newly_restored() {
            return false;
        }
        let cleared = self.history.restore.cleared.lock();
        !cleared.has_leader && !cleared.ids.contains(&id)
    }

    /// Returns whether this member may follow member `id`, or vote for it. Asks that member if
    /// necessary.
    pub(crate) async fn clear(&self, id: u64) -> bool {
        if self.needs_hello(id) {
            self.call_hello(id).await;
        }
        !self.needs_hello(id)
    }
}
