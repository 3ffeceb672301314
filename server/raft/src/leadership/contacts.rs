//! Records when this member last heard from its leader, and, as the leader, from each follower. The
//! state machine of leadership decides from these times whether a leader still counts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;

use crate::types::Vote;

#[derive(Default)]
pub(super) struct Contacts {
    /// The time of the last contact with a leader.
    leader: Option<Instant>,
    has_leader_exited: bool,
    /// The vote of a leader that has reported that it lacks a quorum, and the arrival times of the
    /// first and the last heartbeat that have said so.
    without_quorum: Option<(Vote, Range<Instant>)>,
    /// The last term that this member has led, to which `followers` belongs.
    term: u64,
    /// The time of the last response of each follower.
    followers: BTreeMap<MemberId, Instant>,
}

impl Contacts {
    pub(super) fn record_leader(&mut self, now: Instant) {
        self.leader = Some(now);
        self.has_leader_exited = false;
    }

    /// Records that the leader's process had exited at `time`, unless there was a later contact,
    /// which disproves that.
    pub(super) fn record_leader_exit(&mut self, time: Instant) {
        if self.leader <= Some(time) {
            self.has_leader_exited = true;
        }
    }

    pub(super) fn has_leader_exited(&self) -> bool {
        self.has_leader_exited
    }

    /// Records whether a heartbeat of the leader with this vote has said that it lacks a quorum.
    pub(super) fn record_quorum(&mut self, vote: Vote, lacks_quorum: bool, now: Instant) {
        if !lacks_quorum {
            self.without_quorum = None;
            return;
        }
        let since = self.reports_of(vote).map_or(now, |times| times.start);
        self.without_quorum = Some((vote, since..now));
    }

    /// Returns for how long all heartbeats of the leader with this vote have said that it lacks a
    /// quorum.
    pub(super) fn time_without_quorum(&self, vote: Vote) -> Duration {
        self.reports_of(vote)
            .map_or(Duration::ZERO, |times| times.end - times.start)
    }

    fn reports_of(&self, vote: Vote) -> Option<&Range<Instant>> {
        match &self.without_quorum {
            Some((sender, times)) if *sender == vote => Some(times),
            Some(_) | None => None,
        }
    }

    pub(super) fn has_had_leader(&self) -> bool {
        self.leader.is_some()
    }

    pub(super) fn record_follower(&mut self, term: u64, id: MemberId, time: Instant) {
        if term > self.term {
            self.term = term;
            self.followers.clear();
        }
        if term == self.term {
            let last = self.followers.entry(id).or_insert(time);
            *last = time.max(*last);
        }
    }

    /// Returns the time since the last contact with a leader, or the maximum duration if there was
    /// none.
    pub(super) fn leader_age(&self, now: Instant) -> Duration {
        self.leader.map_or(Duration::MAX, |last| now - last)
    }

    /// Returns the time since a follower last responded to this member as the leader of `term`, or
    /// the maximum duration if it never did.
    pub(super) fn follower_age(&self, now: Instant, term: u64, id: MemberId) -> Duration {
        match self.followers.get(&id) {
            Some(last) if term == self.term => now - *last,
            Some(_) | None => Duration::MAX,
        }
    }
}
