//! Decides when this member campaigns. This is a part of the state machine of leadership, and does
//! no I/O. openraft's own timer is off, because its timeouts do not grow with the delays of the
//! network and the disk.
//!
//! A voter without a leader polls the other voters. It campaigns when a quorum has no leader either
//! and would accept its log; this is the pre-vote. The candidates take turns: members with longer
//! logs go first, and among equal logs those with smaller ids.
//!
//! As in openraft, a *vote* is a term together with a candidate. It is `committed` once that
//! candidate has won the term.
//!
//! Guarantees: a leader that is in contact with a quorum is not disturbed, because every member of
//! a quorum must have lost it first. Each wait includes the measured durations of round trips and
//! syncs, and grows after failed elections, so an election gets the time that it needs
//! (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_proto::Severity;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{Action, Observation, Options};
use crate::types::{LogId, Vote};

/// How often each voter is polled per heartbeat interval, while an election is likely.
const POLLS_PER_HEARTBEAT: u32 = 5;
/// Heartbeat intervals for which this member waits for each voter that goes first.
const TURN_HEARTBEAT_INTERVALS: u32 = 3;
/// Heartbeat intervals for which a restarted member waits for a leader: one until its next
/// heartbeat, and one for its connection.
const RESTART_HEARTBEAT_INTERVALS: u32 = 2;
/// The wait for the result of an election doubles with each failed one, up to this many times.
const MAX_DOUBLINGS: u64 = 2;

/// The answer of another voter to a poll.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) knows_leader: bool,
    /// How the voter's last entry compares with that of this member.
    pub(crate) log: Ordering,
}

pub(super) struct Elections {
    options: Options,
    random: SmallRng,
    /// The time and the vote of the first tick.
    first: Option<(Instant, Vote)>,
    /// Whether this member has neither voted nor heard from a leader since its start.
    is_restart: bool,
    /// The term in which this member last knew a leader. Each later term has had a failed election,
    /// or has one in progress.
    led_term: u64,
    /// The vote and the log id of the membership to which `phase` belongs. A campaign begins again
    /// when either changes.
    situation: Option<(Vote, Option<LogId>)>,
    phase: Phase,
}

/// The steps of a campaign.
enum Phase {
    Idle,
    /// This member waits until the given time, to leave room for an election that is in progress,
    /// or for a leader that it does not know yet.
    Waiting(Instant),
    Polling(PreVote),
    /// openraft was asked for an election. If the vote has not changed by the given time, the
    /// campaign begins again.
    Electing(Instant),
}

struct PreVote {
    since: Instant,
    /// With `--pre-vote=false`, the member campaigns at this time even if no quorum has agreed.
    deadline: Option<Instant>,
    /// Since when a quorum would vote for this member.
    agreed_at: Option<Instant>,
    voters: BTreeMap<MemberId, Voter>,
}

/// The state of the polls of another voter.
struct Voter {
    poll: Poll,
    /// The duration of the last poll; none until the first has ended.
    round_trip: Option<Duration>,
    answer: Option<Answer>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Poll {
    Due(Instant),
    Sent(Instant),
}

impl Elections {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            random: SmallRng::seed_from_u64(options.seed),
            first: None,
            is_restart: true,
            led_term: 0,
            situation: None,
            phase: Phase::Idle,
        }
    }

    /// Records that this member has heard from a leader since its start.
    pub(super) fn end_restart(&mut self) {
        self.is_restart = false;
    }

    /// Records the result of a poll. Returns false if it belongs to an earlier campaign.
    pub(super) fn record_answer(
        &mut self,
        now: Instant,
        id: MemberId,
        asked: Instant,
        answer: Option<Answer>,
    ) -> bool {
        let Phase::Polling(pre_vote) = &mut self.phase else {
            return false;
        };
        let voter = pre_vote.voters.get_mut(&id);
        let Some(voter) = voter.filter(|voter| voter.poll == Poll::Sent(asked)) else {
            return false;
        };

        let timeouts = &self.options.timeouts;
        let mut pause = timeouts.heartbeat / POLLS_PER_HEARTBEAT;
        // The longer no quorum agrees, the rarer the polls become.
        if pre_vote.agreed_at.is_none() {
            pause = pause.max(((now - pre_vote.since) / 8).min(timeouts.election_timeout / 2));
        }

        *voter = Voter {
            poll: Poll::Due(now + pause),
            round_trip: Some(now - asked),
            answer,
        };
        true
    }

    /// Adds the polls or the election that are due to `actions`. Returns when the next of them is
    /// due, or none if no time is planned.
    pub(super) fn tick(
        &mut self,
        now: Instant,
        observed: &Observation,
        needs_leader: bool,
        actions: &mut Vec<Action>,
    ) -> Option<Instant> {
        let raft = &observed.raft;
        if raft.vote.committed || self.first.is_none() {
            self.led_term = raft.vote.leader_id.term;
        }
        let (started, first_vote) = *self.first.get_or_insert((now, raft.vote));
        if raft.vote != first_vote {
            self.is_restart = false;
        }

        // A member campaigns if it lacks a leader or is the only voter, and if it is eligible,
        // which means that it has a vote. openraft lets no leader campaign, not even one without a
        // quorum.
        let can_campaign =
            !raft.is_leading() && (needs_leader || raft.is_sole_voter()) && raft.is_eligible();
        let situation = if can_campaign {
            Some((raft.vote, *raft.membership.log_id()))
        } else {
            None
        };
        if self.situation != situation {
            self.situation = situation;
            self.phase = Phase::Idle;
        }
        if !can_campaign {
            return None;
        }

        // The campaign goes through its phases until one of them has to wait.
        let start_end = started + self.options.timeouts.election_timeout;
        loop {
            self.phase = match &mut self.phase {
                Phase::Waiting(end) | Phase::Electing(end) if now < *end => return Some(*end),
                Phase::Idle | Phase::Electing(_) => self.begin(now, observed, start_end, actions),
                Phase::Waiting(_) => Phase::Polling(self.begin_pre_vote(now, observed)),
                Phase::Polling(pre_vote) => {
                    let is_starting = self.is_restart && now < start_end;
                    pre_vote.count(now, observed, is_starting);

                    // A lost leader does not campaign, so no member waits for it. After a restart,
                    // the leader that openraft remembers may be a candidate like any other.
                    let lost = if self.is_restart { None } else { raft.leader };
                    let wait = pre_vote.time_until_turn(&self.options, observed, lost, is_starting);
                    let turn = pre_vote.agreed_at.map(|agreed_at| agreed_at + wait);
                    // The member campaigns at its turn, or at the deadline if that is earlier.
                    // Until then it continues to poll, and the next tick is due at the next poll or
                    // at that time.
                    let turn = turn.into_iter().chain(pre_vote.deadline).min();
                    if turn.is_none_or(|turn| now < turn) {
                        return turn.into_iter().chain(pre_vote.poll(now, actions)).min();
                    }
                    self.elect(now, observed, actions)
                }
            };
        }
    }

    /// Returns the first phase of a campaign. `start_end` is an election timeout after the start of
    /// this member.
    fn begin(
        &mut self,
        now: Instant,
        observed: &Observation,
        start_end: Instant,
        actions: &mut Vec<Action>,
    ) -> Phase {
        let raft = &observed.raft;
        let is_own = raft.vote.leader_id.voted_for == raft.member_id;
        // There are four cases:
        //
        // - A sole voter needs no other member, so it campaigns at once. The exception is a vote
        //   for itself that it has cast in this run, because that election is still in progress.
        // - Without `early_election`, a restarted member first waits an election timeout for a
        //   leader.
        // - A vote that is not committed belongs to an election which no candidate has won yet, so
        //   that election gets its time, unless the vote is from before a restart.
        // - Otherwise the polls begin at once.
        if raft.is_sole_voter() && (self.is_restart || !is_own) {
            self.elect(now, observed, actions)
        } else if self.is_restart && !self.options.early_election {
            Phase::Waiting(start_end)
        } else if !self.is_restart && !raft.vote.committed {
            Phase::Waiting(now + self.election_time(observed))
        } else {
            Phase::Waiting(now)
        }
    }

    fn begin_pre_vote(&mut self, now: Instant, observed: &Observation) -> PreVote {
        // With `--pre-vote=false` the agreement of a quorum is optional, so the polls get a
        // deadline. A newly restored member gets none, because it must hear from the others before
        // it changes its vote.
        let is_optional = !self.options.pre_vote && !observed.is_newly_restored;
        let voters = observed.raft.membership.voter_ids();
        let others = voters.filter(|id| *id != observed.raft.member_id);
        let unknown = || Voter {
            poll: Poll::Due(now),
            round_trip: None,
            answer: None,
        };
        PreVote {
            since: now,
            deadline: is_optional.then(|| now + self.election_time(observed)),
            agreed_at: None,
            voters: others.map(|id| (id, unknown())).collect(),
        }
    }

    /// Starts an election, and returns the phase that waits for it.
    fn elect(&self, now: Instant, observed: &Observation, actions: &mut Vec<Action>) -> Phase {
        // If the log has a later vote that still waits for its sync, no election is started. The
        // observed vote is the last durable one.
        let is_current = |saved: Vote| saved.leader_id == observed.raft.vote.leader_id;
        if observed.saved_vote.is_none_or(is_current) {
            actions.push(Action::Elect);
        }
        Phase::Electing(now + self.options.timeouts.election_timeout)
    }

    /// Returns how long an election may take. The random part separates two candidates.
    fn election_time(&mut self, observed: &Observation) -> Duration {
        let timeout = self.options.timeouts.election_timeout;
        let time = self.random.random_range(timeout / 2..timeout);
        let term = observed.raft.vote.leader_id.term;
        let failed_elections = term.saturating_sub(self.led_term + 1);
        let factor: u32 = 1 << failed_elections.min(MAX_DOUBLINGS);
        (time + vote_time(observed, observed.round_trip)) * factor
    }
}

impl PreVote {
    /// Records in `agreed_at` whether a quorum would vote for this member. If most members have
    /// just started, they do not know their leader yet. So while this member is starting, a single
    /// voter that knows a leader prevents the agreement.
    fn count(&mut self, now: Instant, observed: &Observation, is_starting: bool) {
        let would_vote = |answer: Answer| !answer.knows_leader && answer.log.is_le();
        let agrees = |id| {
            let answer = self.voters.get(&id).and_then(|voter| voter.answer);
            id == observed.raft.member_id || answer.is_some_and(would_vote)
        };
        let mut answers = self.voters.values().filter_map(|voter| voter.answer);
        let has_leader = is_starting && answers.any(|answer| answer.knows_leader);
        let has_agreed = observed.raft.is_quorum(agrees) && !has_leader;
        if !has_agreed {
            self.agreed_at = None;
        } else if self.agreed_at.is_none() {
            self.agreed_at = Some(now);
        }
    }

    /// Returns how long this member waits for the other candidates after a quorum has agreed.
    fn time_until_turn(
        &self,
        options: &Options,
        observed: &Observation,
        lost_leader: Option<MemberId>,
        is_starting: bool,
    ) -> Duration {
        let heartbeat = options.timeouts.heartbeat;
        let rivals = || {
            self.voters
                .iter()
                .filter(|(id, _)| Some(**id) != lost_leader)
        };
        let round_trips = rivals().filter_map(|(_, voter)| voter.answer.and(voter.round_trip));
        let round_trip = round_trips.max().unwrap_or_default();
        let turn = heartbeat * TURN_HEARTBEAT_INTERVALS + vote_time(observed, round_trip);

        // This member waits one turn for each voter that goes before it.
        let earlier = rivals().filter(|(id, voter)| {
            // A voter goes first if its log is longer, or if the logs are equal and its id is
            // smaller.
            let goes_first = |answer: Answer| answer.log.then(options.member_id.cmp(id)).is_gt();
            voter
                .answer
                .is_some_and(|answer| !answer.knows_leader && goes_first(answer))
        });
        let mut turns: Duration = earlier.map(|_| turn).sum();

        // A member that would be a bad leader, because its files are damaged or its entries did not
        // get through, goes after all others. The others do not know that, and may wait a turn for
        // it.
        if observed.damage > Severity::Intact || observed.cannot_replicate {
            let round: Duration = rivals().map(|_| turn).sum();
            turns += round + turn;
        }

        if is_starting {
            turns + heartbeat * RESTART_HEARTBEAT_INTERVALS + round_trip
        } else if rivals().any(|(_, voter)| voter.round_trip.is_none()) {
            // A voter that has not answered yet may go first, too.
            turns + heartbeat + round_trip
        } else {
            turns
        }
    }

    /// Adds the polls that are due to `actions`. Returns when the next poll is due.
    fn poll(&mut self, now: Instant, actions: &mut Vec<Action>) -> Option<Instant> {
        let mut next = None;
        for (id, voter) in &mut self.voters {
            match voter.poll {
                Poll::Due(due) if due <= now => {
                    voter.poll = Poll::Sent(now);
                    actions.push(Action::Poll(*id));
                }
                Poll::Due(due) => next = Some(due.min(next.unwrap_or(due))),
                Poll::Sent(_) => {}
            }
        }
        next
    }
}

/// Returns the time for the syncs and the messages of one vote. The other member's disk is assumed
/// to be like this one.
fn vote_time(observed: &Observation, round_trip: Duration) -> Duration {
    (round_trip + observed.sync_time) * 2
}
