//! When this member last heard from its leader, and from its followers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Default)]
pub(super) struct Contacts {
    leader: Option<Instant>,
    has_leader_exited: bool,
    /// The last term that this member has led, to which `followers` belongs.
    term: u64,
    followers: BTreeMap<u64, Instant>,
}

impl Contacts {
    pub(super) fn record_leader(&mut self, now: Instant) {
        self.leader = Some(now);
        self.has_leader_exited = false;
    }

    /// Records that the leader's process had exited at `time`. Any later contact disproves that.
    pub(super) fn record_leader_exit(&mut self, time: Instant) {
        self.has_leader_exited |= self.leader <= Some(time);
    }

    pub(super) fn has_leader_exited(&self) -> bool {
        self.has_leader_exited
    }

    pub(super) fn has_had_leader(&self) -> bool {
        self.leader.is_some()
    }

    pub(super) fn record_follower(&mut self, term: u64, id: u64, time: Instant) {
        if term > self.term {
            self.term = term;
            self.followers.clear();
        }
        if term == self.term {
            let last = self.followers.entry(id).or_insert(time);
            *last = time.max(*last);
        }
    }

    /// Returns the time since the last contact with a leader; the maximum if there was none.
    pub(super) fn leader_age(&self, now: Instant) -> Duration {
        self.leader.map_or(Duration::MAX, |last| now - last)
    }

    /// Returns the time since a follower last responded to the leader of `term`; the maximum if it never did.
    pub(super) fn follower_age(&self, now: Instant, term: u64, id: u64) -> Duration {
        let last = self.followers.get(&id).filter(|_| term == self.term);
        last.map_or(Duration::MAX, |last| now - *last)
    }
}
