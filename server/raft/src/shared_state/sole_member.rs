//! Tracks whether this member is the only one of its cluster, so that its linearizable reads need
//! no round of raft.
//!
//! A linearizable read needs a state with everything that clients of any member have seen before
//! it. Without other members this is the current state, so the read does not have to wait for raft.
//!
//! Guarantees: the current state counts as the newest only after this member has applied every
//! entry that a former member can have received. It stops counting as the newest before a new
//! member can receive its first entry.

use std::sync::atomic::{AtomicU64, Ordering};

/// The length that the log had when this member became the only one; 0 while there may be others.
#[derive(Debug, Default)]
pub(crate) struct SoleMember(AtomicU64);

impl SoleMember {
    /// Records that a membership without other members is in effect. `membership` is the index
    /// after its entry. `last_membership` is the index after the newest entry with a membership; if
    /// that entry is a later one, it may add a member.
    pub(crate) fn update(&self, membership: u64, log_length: u64, last_membership: u64) {
        let current = self.0.load(Ordering::Relaxed);
        if last_membership > membership {
            self.clear();
        // The length is stored only when this member has become alone, for the first time or again
        // after another change of the membership. Later entries have reached no other member.
        } else if current == 0 || last_membership > current {
            self.0.store(log_length, Ordering::Release);
        }
    }

    /// Records that there may be other members.
    pub(crate) fn clear(&self) {
        self.0.store(0, Ordering::Release);
    }

    /// Returns whether no client can have seen more than the state of this member after the first
    /// `applied` entries. `last_membership` is the index after the newest entry with a membership.
    pub(crate) fn has_newest_state(&self, applied: u64, last_membership: u64) -> bool {
        let log_length = self.0.load(Ordering::Acquire);
        log_length != 0 && applied >= log_length && last_membership <= log_length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_for_entries_that_a_former_member_may_have_received() {
        let sole_member = SoleMember::default();
        assert!(!sole_member.has_newest_state(u64::MAX, 0));
        sole_member.update(7, 10, 7);
        assert!(!sole_member.has_newest_state(9, 7));
        assert!(sole_member.has_newest_state(10, 7));
        // Later entries are only in this member's log.
        sole_member.update(7, 20, 7);
        assert!(sole_member.has_newest_state(10, 7));
        sole_member.clear();
        assert!(!sole_member.has_newest_state(20, 7));
    }

    #[test]
    fn a_new_member_counts_from_the_moment_when_its_entry_is_appended() {
        let sole_member = SoleMember::default();
        sole_member.update(1, 10, 1);
        assert!(!sole_member.has_newest_state(11, 11));
        // raft has not published the new membership yet.
        sole_member.update(1, 11, 11);
        assert!(!sole_member.has_newest_state(11, 11));
        // The new member was removed again.
        sole_member.update(13, 14, 13);
        assert!(sole_member.has_newest_state(14, 13));
    }
}
