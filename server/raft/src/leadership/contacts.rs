//! When this member last heard from its leader, and from its followers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::types::Vote;

#[derive(Default)]
pub(super) struct Contacts {
    leader: Option<Instant>,
    has_leader_exited: bool,
    /// The vote of a leader without a quorum, and the arrivals of the first and the last heartbeat
    /// that have said so.
    without_quorum: Option<(Vote, Range<Instant>)>,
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

    pub(super) fn record_quorum(&mut self, vote: Vote, lacks_quorum: bool, now: Instant) {
        let since = self.reports_of(vote).map_or(now, |times| times.start);
        self.without_quorum = lacks_quorum.then_some((vote, since..now));
    }

    /// Returns for how long all heartbeats of the leader with this vote have said that it lacks a
    /// quorum.
    pub(super) fn time_without_quorum(&self, vote: Vote) -> Duration {
        self.reports_of(vote)
            .map_or(Duration::ZERO, |times| times.end - times.start)
    }

    fn reports_of(&self, vote: Vote) -> Option<&Range<Instant>> {
        let (sender, times) = self.without_quorum.as_ref()?;
        (*sender == vote).then_some(times)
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

    /// Returns the time since a follower last responded to the leader of `term`; the maximum if it
    /// never did.
    pub(super) fn follower_age(&self, now: Instant, term: u64, id: u64) -> Duration {
        let last = self.followers.get(&id).filter(|_| term == self.term);
        last.map_or(Duration::MAX, |last| now - *last)
    }
}
