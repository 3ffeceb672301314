//! One state machine that decides who counts as the leader, and when this member sends heartbeats,
//! campaigns, and gives up a transfer of leadership. It replaces openraft's timers
//! (docs/decisions/0057-slow-is-not-dead.md).
//!
//! The machine does no I/O and reads no clock: each call gets the time. Other tasks record events
//! in it. The task in `leadership_io/task.rs` ticks it, and executes the actions that a tick
//! returns.
//!
//! As in openraft, a *vote* is a term together with a candidate, so it also identifies the leader
//! of a term. Votes are ordered by their terms.

mod check_timer;
mod contacts;
mod election;
pub(crate) mod heartbeat;
mod observation;
#[cfg(test)]
pub(crate) mod tests;

use std::time::{Duration, Instant};

use crate::timeouts::Timeouts;
use crate::types::Vote;

use check_timer::CheckTimer;
use contacts::Contacts;
use election::Elections;
use metastore_member_id::MemberId;
use metastore_peer::RemoteLeader;
use metastore_proto::Severity;

pub(crate) use election::Answer;
pub(crate) use observation::{Observation, RaftView};

/// Interval between two ticks of a leader without other members, which sends no heartbeats and so
/// has no other timer.
const SOLE_LEADER_TICK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Options {
    pub(crate) member_id: MemberId,
    pub(crate) timeouts: Timeouts,
    pub(crate) pre_vote: bool,
    /// Whether the first election may begin before an election timeout has passed since the start
    /// (etcd: advanceTicks of server/etcdserver/server.go).
    pub(crate) early_election: bool,
    /// The seed for the random part of election timeouts.
    pub(crate) seed: u64,
}

/// Something that has happened between two ticks.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Event {
    /// Entries, a heartbeat or a chunk of a snapshot have arrived from the leader with this vote.
    LeaderContact(Vote),
    /// A heartbeat of the leader with this vote has said whether a quorum responds to it.
    QuorumReported { vote: Vote, lacks_quorum: bool },
    /// The process of the leader with this vote was found to have exited before `at`.
    LeaderExited { vote: Vote, at: Instant },
    /// A follower has acknowledged a heartbeat of this member.
    FollowerContact {
        term: u64,
        id: MemberId,
        sent: Instant,
    },
    /// This member has acknowledged a heartbeat.
    HeartbeatAccepted,
    /// This member sends a request that is not a heartbeat.
    RequestSent,
    /// The result of [`Action::CheckConnections`]: whether all requests have got their responses.
    ConnectionsChecked { is_answered: bool },
    /// The result of the [`Action::Poll`] of the tick at `asked`. There is no answer if the voter
    /// is unreachable.
    Polled {
        id: MemberId,
        asked: Instant,
        answer: Option<Answer>,
    },
    /// This member should transfer its leadership to the voter with this id.
    TransferRequested(MemberId),
}

/// Something that the caller of a tick must do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Tells clients and other tasks about the leader and the term.
    Publish {
        leader: Option<MemberId>,
        term: u64,
    },
    /// Logs that no quorum responds to the heartbeats of this member any more.
    ReportQuorumLoss,
    /// Checks the connections to the other members for missing responses. `leader` is none unless
    /// another member leads.
    CheckConnections {
        leader: Option<RemoteLeader>,
    },
    SendHeartbeats,
    /// Asks a voter whether it has a leader, and where its log ends.
    Poll(MemberId),
    /// Starts an election.
    Elect,
    /// Asks openraft to transfer leadership to the voter with this id.
    BeginTransfer(MemberId),
    /// Ends the term of a transfer whose target has not campaigned in time. That is necessary
    /// because a leader accepts no writes once it has begun a transfer.
    AbortTransfer {
        vote: Vote,
        target: MemberId,
    },
}

/// A transfer of leadership that this member has begun as the leader with `vote`.
#[derive(Debug, Clone, Copy)]
struct Transfer {
    vote: Vote,
    target: MemberId,
    deadline: Instant,
}

pub(crate) struct LeadershipMachine {
    options: Options,
    /// The vote at the last tick.
    vote: Option<Vote>,
    /// The leader at the last tick.
    leader: Option<MemberId>,
    /// The leader and the term of the last [`Action::Publish`].
    published: Option<(Option<MemberId>, u64)>,
    contacts: Contacts,
    elections: Elections,
    checks: CheckTimer,
    /// The vote at the last check of the connections. The result of that check says nothing about a
    /// later leader.
    checked_vote: Option<Vote>,
    /// When the next heartbeat is due; none while this member sends no heartbeats.
    next_heartbeat: Option<Instant>,
    requested_transfer: Option<MemberId>,
    transfer: Option<Transfer>,
    /// When the next tick is due, apart from the checks of the connections.
    deadline: Option<Instant>,
    is_sole_leader: bool,
}

impl LeadershipMachine {
    pub(crate) fn new(options: Options, now: Instant) -> Self {
        Self {
            options,
            vote: None,
            leader: None,
            published: None,
            contacts: Contacts::default(),
            elections: Elections::new(options),
            checks: CheckTimer::new(options.timeouts.heartbeat, now),
            checked_vote: None,
            next_heartbeat: None,
            requested_transfer: None,
            transfer: None,
            deadline: Some(now),
            is_sole_leader: false,
        }
    }

    /// Returns whether this member has lost its leader, so that it may vote for another one. If the
    /// leader has exited, that is true at once. Clients are notified only after an election
    /// timeout, as by etcd, so most of them never notice the change.
    pub(crate) fn is_without_leader(&self) -> bool {
        match self.leader {
            Some(leader) => leader != self.options.member_id && self.contacts.has_leader_exited(),
            None => true,
        }
    }

    /// Returns whether this member still sends heartbeats as the leader of `term`.
    pub(crate) fn is_sending_heartbeats(&self, term: u64) -> bool {
        self.next_heartbeat.is_some() && self.vote.is_some_and(|vote| vote.leader_id.term == term)
    }

    /// Returns when [`Self::tick`] is due. It is also due whenever the [`RaftView`] changes.
    pub(crate) fn next_tick(&self) -> Instant {
        match self.deadline {
            Some(deadline) if self.is_sole_leader => deadline,
            Some(deadline) => deadline.min(self.checks.next()),
            None => self.checks.next(),
        }
    }

    /// Records an event, which can change [`Self::next_tick`].
    pub(crate) fn record(&mut self, now: Instant, event: Event) {
        let mut needs_tick = false;
        match event {
            // Messages with an older vote are ignored. They come from a leader that was replaced,
            // and may not know that yet.
            Event::LeaderContact(vote) if Some(vote) >= self.vote => {
                needs_tick = self.is_without_leader();
                self.contacts.record_leader(now);
            }
            Event::QuorumReported { vote, lacks_quorum } if Some(vote) >= self.vote => {
                self.contacts.record_quorum(vote, lacks_quorum, now);
            }
            Event::LeaderExited { vote, at } if Some(vote) == self.vote => {
                self.contacts.record_leader_exit(at);
                needs_tick = true;
            }
            Event::LeaderContact(_) | Event::QuorumReported { .. } | Event::LeaderExited { .. } => {
            }
            Event::FollowerContact { term, id, sent } => {
                // A response may have waited while this process was frozen, so it counts at most
                // until an election timeout after its request.
                let contact = now.min(sent + self.options.timeouts.election_timeout);
                self.contacts.record_follower(term, id, contact);
                needs_tick = self.leader.is_none();
            }
            Event::HeartbeatAccepted => self.checks.record_heartbeat(now),
            Event::RequestSent => self.checks.record_request(now),
            Event::ConnectionsChecked { is_answered } => {
                // The connections of an idle member are checked less often. A member without a
                // leader does not count as idle, so that it soon notices one.
                self.checks
                    .record_result(is_answered && self.leader.is_some());
            }
            Event::Polled { id, asked, answer } => {
                needs_tick = self.elections.record_answer(now, id, asked, answer);
            }
            Event::TransferRequested(target) => {
                self.requested_transfer = Some(target);
                needs_tick = true;
            }
        }

        if needs_tick {
            self.deadline = Some(now);
        }
    }

    /// Returns the actions that are due, in the order in which they must be executed.
    pub(crate) fn tick(&mut self, now: Instant, observed: &Observation) -> Vec<Action> {
        let mut actions = Vec::new();
        self.vote = Some(observed.raft.vote);
        self.is_sole_leader = observed.raft.is_sole_leader();

        self.tick_leader(now, observed, &mut actions);
        self.tick_transfer(now, observed, &mut actions);
        self.tick_heartbeats(now, observed, &mut actions);

        if self.contacts.has_had_leader() {
            self.elections.end_restart();
        }
        let needs_leader = self.is_without_leader();
        let deadlines = [
            self.elections
                .tick(now, observed, needs_leader, &mut actions),
            self.next_heartbeat,
            self.transfer.map(|transfer| transfer.deadline),
            self.is_sole_leader.then(|| now + SOLE_LEADER_TICK_INTERVAL),
        ];
        self.deadline = deadlines.into_iter().flatten().min();
        actions
    }

    /// Determines the leader, and publishes it if it has changed.
    fn tick_leader(&mut self, now: Instant, observed: &Observation, actions: &mut Vec<Action>) {
        let has_led = self.leader == Some(self.options.member_id);
        self.leader = self.find_leader(now, observed);
        let expects_responses = observed.is_leading() && self.next_heartbeat.is_some();
        if has_led && self.leader.is_none() && expects_responses {
            actions.push(Action::ReportQuorumLoss);
        }

        // A follower's log stalls if its disk hangs or is full, or if entries do not reach it. It
        // then applies no more entries. It reports no leader, so that clients that require a leader
        // move their watches to another member.
        let is_hidden = observed.is_log_stalled && self.leader != Some(self.options.member_id);
        // A halted leader only replicates its log. It must not expire leases or change members by
        // its outdated state.
        let is_hidden = is_hidden || observed.damage >= Severity::Halted;
        let leader = if is_hidden { None } else { self.leader };

        let term = observed.raft.vote.leader_id.term;
        let previous = self.published.replace((leader, term));
        if previous != Some((leader, term)) {
            actions.push(Action::Publish { leader, term });
        }
    }

    /// Returns the leader, if there is one.
    ///
    /// openraft remembers a leader until it votes for another one, even after a restart. So this
    /// function does not count a leader that has been out of contact for an election timeout, that
    /// this member could not reach for as long, or that has had no quorum for twice as long. A
    /// leader without a quorum cannot step down in openraft, so its followers must leave it.
    ///
    /// This member counts itself as the leader only as long as a quorum responds to it.
    fn find_leader(&self, now: Instant, observed: &Observation) -> Option<MemberId> {
        // openraft accepts any id from a peer, but 0 names no member.
        let leader = MemberId::from_optional(observed.raft.leader?.get())?;

        let limit = self.options.timeouts.election_timeout;
        let is_active = if leader == self.options.member_id {
            let term = observed.raft.vote.leader_id.term;
            let responds = |id| id == leader || self.contacts.follower_age(now, term, id) <= limit;
            observed.quorum_ack_age <= limit || observed.raft.is_quorum(responds)
        } else {
            let is_unreachable =
                self.checked_vote == self.vote && observed.leader_unanswered_for > limit;
            // A new leader reports no quorum until its first round trip has ended, which may take
            // an election timeout. So this limit is doubled.
            let lacks_quorum = self.contacts.time_without_quorum(observed.raft.vote) >= limit * 2;
            self.contacts.leader_age(now) <= limit && !is_unreachable && !lacks_quorum
        };
        is_active.then_some(leader)
    }

    /// Begins a requested transfer of leadership, and aborts one that has expired.
    fn tick_transfer(&mut self, now: Instant, observed: &Observation, actions: &mut Vec<Action>) {
        let vote = observed.raft.vote;
        // A transfer has ended when this member has saved another vote.
        self.transfer
            .take_if(|transfer| Some(transfer.vote) != observed.saved_vote);

        if let Some(target) = self.requested_transfer.take()
            && observed.is_leading()
        {
            // A further request keeps the first deadline, so that it does not prolong the time
            // without writes.
            let deadline = now + self.options.timeouts.election_timeout;
            let deadline = self.transfer.map_or(deadline, |transfer| transfer.deadline);
            self.transfer = Some(Transfer {
                vote,
                target,
                deadline,
            });
            actions.push(Action::BeginTransfer(target));
        }

        let expired = self.transfer.take_if(|transfer| transfer.deadline <= now);
        if let Some(Transfer { vote, target, .. }) = expired {
            actions.push(Action::AbortTransfer { vote, target });
        }
    }

    /// Adds the heartbeats and the checks of the connections that are due. Both use the same tick
    /// where possible, so that the thread wakes up less often.
    fn tick_heartbeats(&mut self, now: Instant, observed: &Observation, actions: &mut Vec<Action>) {
        let timeouts = &self.options.timeouts;
        let sends = observed.is_leading() && !self.is_sole_leader && self.transfer.is_none();
        if !sends {
            self.next_heartbeat = None;
        } else if self.next_heartbeat.is_none() {
            self.next_heartbeat = Some(now);
        }
        let is_due = self.next_heartbeat.is_some_and(|next| next <= now);
        if is_due {
            self.next_heartbeat = Some(now + timeouts.heartbeat);
            self.checks.record_heartbeat(now);
        }

        // The connections are checked first, so that only the response to the previous heartbeat
        // can be missing.
        if !self.is_sole_leader && self.checks.begin_if_due(now) {
            self.checked_vote = self.vote;
            let has_contact = self.contacts.leader_age(now) <= timeouts.failover_timeout;
            let leader = match observed.raft.leader {
                Some(id) if id != self.options.member_id => Some(RemoteLeader { id, has_contact }),
                Some(_) | None => None,
            };
            actions.push(Action::CheckConnections { leader });
        }

        if is_due {
            actions.push(Action::SendHeartbeats);
        }
    }
}
