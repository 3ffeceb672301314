//! Keeps a newly restored member out of a cluster that has known it before its restore, because the
//! member has forgotten its votes and its log.
//!
//! The origins cannot show this: they are equal if the cluster was restored from the same snapshot
//! earlier. So the member asks the others whether they know it, before it follows them or votes for
//! them. Members of all versions answer that question.

use std::collections::BTreeSet;

use metastore_member_id::MemberId;
use metastore_proto::peerpb::HelloResponse;
use parking_lot::Mutex;

use crate::types::Vote;

pub(crate) struct RestoreCheck {
    /// Whether the member was newly restored at its start.
    pub(crate) was_restored: bool,
    cleared: Mutex<ClearedMembers>,
}

/// The members that have said that they did not know this member before its restore. This is
/// unrelated to the clearing of a process by the search for a twin.
#[derive(Default)]
struct ClearedMembers {
    ids: BTreeSet<MemberId>,
    /// Whether one of them has a leader, so that it speaks for the whole cluster.
    has_leader: bool,
}

impl RestoreCheck {
    /// `vote` and `purged` are those of the log at the start. `has_published` tells whether the
    /// member's own state has its client URLs, which a restore removes.
    pub(crate) fn new(vote: Option<Vote>, purged: Option<u64>, has_published: bool) -> Self {
        Self {
            // The log of a restored member is purged from the beginning, and has the vote that the
            // restore has written.
            was_restored: !has_published && purged.is_some() && is_initial_vote(vote),
            cleared: Mutex::default(),
        }
    }

    /// Records that member `id` has said in its response that it did not know this one.
    pub(crate) fn clear(&self, id: MemberId, response: &HelloResponse) {
        let mut cleared = self.cleared.lock();
        cleared.ids.insert(id);
        if response.knows_leader {
            cleared.has_leader = true;
        }
    }

    /// Returns whether member `id`, or a member with a leader, has said that it did not know this
    /// one.
    pub(crate) fn is_cleared(&self, id: MemberId) -> bool {
        let cleared = self.cleared.lock();
        cleared.has_leader || cleared.ids.contains(&id)
    }
}

/// Returns whether a log's vote is the one that a restore writes, in MetaStore and in etcd.
pub(crate) fn is_initial_vote(vote: Option<Vote>) -> bool {
    vote.is_some_and(|vote| vote.leader_id.term == 1 && !vote.committed)
}
