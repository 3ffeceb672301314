//! Member 2 with a heartbeat interval of 100 ms and an election timeout of 1,000 ms. All times are milliseconds since its
//! start.

use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::collections::BTreeMap;
use std::sync::Arc;

use metastore_member_id::MemberId;

use super::*;
use crate::types::{PeerNode, StoredMembership, log_id};

const ID: MemberId = MemberId::new(2);
const M1: MemberId = MemberId::new(1);
const M3: MemberId = MemberId::new(3);
const TERM: u64 = 5;

struct Member {
    machine: LeadershipMachine,
    observed: Observation,
    started: Instant,
    millis: u64,
    /// The answers to polls, which arrive immediately. Other voters are silent.
    answers: BTreeMap<MemberId, Answer>,
    actions: Vec<(u64, Action)>,
}

pub(crate) fn options() -> Options {
    Options {
        member_id: ID,
        timeouts: Timeouts::new(Duration::from_millis(100), Duration::from_secs(1)),
        pre_vote: true,
        early_election: true,
        seed: 1,
    }
}

fn membership(voters: &[MemberId]) -> Arc<StoredMembership> {
    let nodes = BTreeMap::from_iter(voters.iter().map(|id| (*id, PeerNode::default())));
    Arc::new(StoredMembership::new(Some(log_id(1, 1)), nodes.into()))
}

impl Member {
    /// Starts a member that has followed member 3 before.
    fn restart(voters: &[MemberId], configure: impl FnOnce(&mut Options)) -> Self {
        let mut options = options();
        configure(&mut options);
        let vote = Vote::new_committed(TERM, M3);
        let observed = Observation {
            raft: RaftView {
                member_id: ID,
                vote,
                leader: Some(M3),
                membership: membership(voters),
                committed_membership: membership(voters),
            },
            saved_vote: Some(vote),
            quorum_ack_age: Duration::MAX,
            leader_unanswered_for: Duration::ZERO,
            round_trip: Duration::ZERO,
            sync_time: Duration::ZERO,
            is_log_stalled: false,
            cannot_replicate: false,
            damage: Default::default(),
            is_newly_restored: false,
        };
        let started = Instant::now();
        Self {
            machine: LeadershipMachine::new(options, started),
            observed,
            started,
            millis: 0,
            answers: BTreeMap::new(),
            actions: Vec::new(),
        }
    }

    /// Returns one of three voters, which has heard from its leader 3 at time 0.
    fn follower() -> Self {
        let mut member = Self::restart(&[M1, ID, M3], |_| ());
        member.record(Event::LeaderContact(member.observed.raft.vote));
        member
    }

    /// Returns one of three voters, which has won the next term at time 0.
    fn leader() -> Self {
        let mut member = Self::follower();
        member.vote(Vote::new_committed(TERM + 1, ID));
        member
    }

    fn at(&self, millis: u64) -> Instant {
        self.started + Duration::from_millis(millis)
    }

    fn answer(&mut self, id: MemberId, knows_leader: bool, log: Ordering) {
        self.answers.insert(id, Answer { knows_leader, log });
    }

    fn vote(&mut self, vote: Vote) {
        self.observed.raft.vote = vote;
        self.observed.raft.leader = vote.committed.then_some(vote.leader_id.voted_for);
        self.observed.saved_vote = Some(vote);
        self.tick();
    }

    fn record(&mut self, event: Event) {
        self.machine.record(self.at(self.millis), event);
        self.run_until(self.millis);
    }

    /// Receives a heartbeat of the current leader in each interval until `end`.
    fn receive_heartbeats(&mut self, lacks_quorum: bool, end: u64) {
        let vote = self.observed.raft.vote;
        while self.millis < end {
            self.run_until(self.millis + 100);
            self.record(Event::QuorumReported { vote, lacks_quorum });
            self.record(Event::LeaderContact(vote));
        }
    }

    fn record_exit(&mut self, millis: u64) {
        let vote = self.observed.raft.vote;
        self.record(Event::LeaderExited {
            vote,
            at: self.at(millis),
        });
    }

    fn record_response(&mut self, term: u64, sent: u64) {
        self.record(Event::FollowerContact {
            term,
            id: M1,
            sent: self.at(sent),
        });
    }

    fn tick(&mut self) {
        let now = self.at(self.millis);
        let actions = self.machine.tick(now, &self.observed);
        assert!(self.machine.next_tick() > now, "the task would spin");
        for action in actions {
            self.actions.push((self.millis, action));
            if let Action::Poll(id) = action
                && let answer @ Some(_) = self.answers.get(&id).copied()
            {
                self.machine.record(
                    now,
                    Event::Polled {
                        id,
                        asked: now,
                        answer,
                    },
                );
            }
        }
    }

    /// Ticks only when the machine asks for it.
    fn run_until(&mut self, end: u64) {
        for millis in self.millis..=end {
            self.millis = millis;
            while self.machine.next_tick() <= self.at(millis) {
                self.tick();
            }
        }
    }

    /// Runs until `end`, and returns all times of an action.
    fn times(&mut self, action: Action, end: u64) -> Vec<u64> {
        self.run_until(end);
        let same = self.actions.iter().filter(|(_, other)| *other == action);
        same.map(|(millis, _)| *millis).collect()
    }

    fn first_election(&mut self) -> Option<u64> {
        self.times(Action::Elect, 20_000).first().copied()
    }
}

#[test]
fn a_silent_leader_is_lost_after_an_election_timeout() {
    let mut member = Member::follower();
    member.answer(M1, false, Less);
    member.run_until(900);
    member.record(Event::LeaderContact(Vote::new_committed(TERM - 1, M1)));
    assert!(!member.machine.is_without_leader());
    let lost = Action::Publish {
        leader: None,
        term: TERM,
    };
    assert_eq!(member.times(lost, 2_000), [1_050]);
    assert_eq!(member.first_election(), Some(1_050));
}

#[test]
fn a_leader_that_requests_do_not_reach_is_lost_but_not_its_successor() {
    let mut member = Member::follower();
    member.observed.leader_unanswered_for = Duration::from_millis(1_050);
    member.run_until(50);
    assert!(member.machine.is_without_leader());
    let successor = Vote::new_committed(TERM + 1, M1);
    member.record(Event::LeaderContact(successor));
    member.vote(successor);
    assert_eq!(member.machine.leader, Some(M1));
}

#[test]
fn a_leader_is_lost_after_two_election_timeouts_without_a_quorum_until_it_has_one() {
    let mut member = Member::follower();
    member.receive_heartbeats(true, 1_900);
    member.receive_heartbeats(false, 2_000);
    member.receive_heartbeats(true, 5_000);
    let lost = Action::Publish {
        leader: None,
        term: TERM,
    };
    assert_eq!(member.times(lost, 5_000), [4_150]);
    assert!(member.machine.is_without_leader());
    member.receive_heartbeats(false, 5_100);
    assert_eq!(member.machine.leader, Some(M3));
}

#[test]
fn the_time_without_a_quorum_begins_again_for_a_new_leader() {
    let mut member = Member::follower();
    member.receive_heartbeats(true, 3_000);
    member.vote(Vote::new_committed(TERM + 1, M1));
    assert_eq!(member.machine.leader, Some(M1));
    member.receive_heartbeats(true, 4_900);
    assert_eq!(member.machine.leader, Some(M1));
}

#[test]
fn after_an_exit_longer_logs_and_then_smaller_ids_go_first() {
    for (log, expected) in [(Less, Some(10)), (Equal, Some(310)), (Greater, None)] {
        let mut member = Member::follower();
        member.answer(M1, false, log);
        member.run_until(10);
        member.record_exit(10);
        assert_eq!(member.machine.leader, Some(M3), "clients do not notice");
        assert_eq!(member.first_election(), expected, "{log:?}");
    }
}

#[test]
fn a_heartbeat_after_an_exit_restores_the_leader() {
    let mut member = Member::follower();
    member.answer(M1, false, Equal);
    member.record_exit(0);
    assert!(member.machine.is_without_leader());
    member.run_until(20);
    member.record(Event::LeaderContact(member.observed.raft.vote));
    // Neither a late report nor one about an earlier leader counts.
    member.record_exit(10);
    let vote = Vote::new_committed(TERM - 1, M1);
    member.record(Event::LeaderExited {
        vote,
        at: member.at(20),
    });
    assert!(!member.machine.is_without_leader());
    assert_eq!(member.first_election(), Some(1_350));
}

#[test]
fn a_leader_that_a_quorum_knows_is_not_disturbed_and_polls_become_rare() {
    let mut member = Member::follower();
    member.answer(M1, true, Less);
    assert_eq!(member.first_election(), None);
    let polls = member.times(Action::Poll(M1), 20_000);
    let pauses = Vec::from_iter(polls.windows(2).map(|pair| pair[1] - pair[0]));
    assert_eq!((pauses[0], pauses[pauses.len() - 1]), (20, 500));
}

#[test]
fn an_answer_to_an_earlier_campaign_does_not_count() {
    let mut member = Member::follower();
    member.record_exit(0);
    member.run_until(10);
    member.record(Event::LeaderContact(member.observed.raft.vote));
    member.record_exit(10);
    let answer = Some(Answer {
        knows_leader: false,
        log: Less,
    });
    member.record(Event::Polled {
        id: M1,
        asked: member.at(0),
        answer,
    });
    assert_eq!(member.first_election(), None);
}

#[test]
fn an_election_gets_time_for_its_delays_and_more_after_failures() {
    for (failed, factor) in [(0, 1), (1, 2), (2, 4), (9, 4)] {
        let mut member = Member::follower();
        member.answer(M1, false, Less);
        member.answer(M3, false, Less);
        member.observed.round_trip = Duration::from_millis(300);
        member.observed.sync_time = Duration::from_millis(700);
        member.vote(Vote::new(TERM + 1 + failed, ID));
        let time = member.first_election().expect("another election");
        assert!(
            (2_500 * factor..=3_000 * factor).contains(&time),
            "{failed}: {time}"
        );
    }
}

#[test]
fn a_member_does_not_campaign_while_its_vote_is_synced() {
    let mut member = Member::follower();
    member.answer(M1, false, Less);
    member.observed.saved_vote = Some(Vote::new(TERM + 1, M1));
    assert_eq!(member.first_election(), None);
}

#[test]
fn a_restarted_member_gives_a_leader_time_to_appear() {
    for (is_early, knows_leader, expected) in [
        (true, false, 200),
        (true, true, 1_000),
        (false, false, 1_000),
    ] {
        let mut member =
            Member::restart(&[M1, ID, M3], |options| options.early_election = is_early);
        member.answer(M1, false, Less);
        member.answer(M3, knows_leader, Less);
        assert_eq!(member.first_election(), Some(expected));
    }
}

#[test]
fn without_pre_vote_only_a_restored_member_waits_for_a_quorum() {
    for is_restored in [false, true] {
        let mut member = Member::restart(&[M1, ID, M3], |options| options.pre_vote = false);
        member.observed.is_newly_restored = is_restored;
        assert_eq!(member.first_election().is_none(), is_restored);
    }
}

#[test]
fn a_member_campaigns_until_its_removal_is_committed() {
    for (committed, expected) in [(&[M1, ID][..], Some(200)), (&[M1], None)] {
        let mut member = Member::restart(&[M1], |_| ());
        member.observed.raft.committed_membership = membership(committed);
        member.answer(M1, false, Less);
        assert_eq!(member.first_election(), expected);
    }
}

#[test]
fn a_sole_member_elects_itself_immediately_and_then_does_nothing() {
    let mut member = Member::restart(&[ID], |options| options.early_election = false);
    assert_eq!(member.times(Action::Elect, 0), [0]);
    member.actions.clear();
    member.vote(Vote::new_committed(TERM + 1, ID));
    member.run_until(5_000);
    assert_eq!(
        member.actions,
        [(
            0,
            Action::Publish {
                leader: Some(ID),
                term: TERM + 1
            }
        )]
    );
}

#[test]
fn a_leader_counts_its_quorum_from_the_arrival_of_responses() {
    let mut member = Member::leader();
    assert_eq!(member.times(Action::SendHeartbeats, 250), [0, 100, 200]);
    member.run_until(700);
    member.record_response(TERM, 0);
    assert_eq!(member.machine.leader, None, "a response of an earlier term");
    member.record_response(TERM + 1, 0);
    assert_eq!(member.machine.leader, Some(ID));
    let lost = Action::Publish {
        leader: None,
        term: TERM + 1,
    };
    assert_eq!(member.times(lost, 5_000), [0, 1_800]);
    assert_eq!(member.times(Action::ReportQuorumLoss, 5_000), [1_800]);
    member.record_response(TERM + 1, 100);
    assert_eq!(
        member.machine.leader, None,
        "a response from before a freeze"
    );
    assert_eq!(member.first_election(), None);
}

#[test]
fn a_transfer_ends_an_election_timeout_after_its_first_request() {
    let mut member = Member::leader();
    assert!(member.machine.is_sending_heartbeats(TERM + 1));
    member.record(Event::TransferRequested(M1));
    assert!(!member.machine.is_sending_heartbeats(TERM + 1));
    member.run_until(500);
    member.record(Event::TransferRequested(M1));
    assert_eq!(member.times(Action::BeginTransfer(M1), 500), [0, 500]);
    let vote = member.observed.raft.vote;
    assert_eq!(
        member.times(Action::AbortTransfer { vote, target: M1 }, 5_000),
        [1_000]
    );
}

#[test]
fn a_leader_that_has_stopped_its_heartbeats_reports_no_lost_quorum() {
    let mut member = Member::leader();
    member.record_response(TERM + 1, 0);
    member.run_until(50);
    member.record(Event::TransferRequested(M1));
    assert!(member.times(Action::ReportQuorumLoss, 5_000).is_empty());
    assert_eq!(member.machine.leader, None);
}

#[test]
fn a_stalled_follower_hides_its_leader_only_from_clients() {
    let mut member = Member::follower();
    member.observed.is_log_stalled = true;
    member.run_until(500);
    assert_eq!(member.machine.published, Some((None, TERM)));
    assert!(!member.machine.is_without_leader());
    member.observed.is_log_stalled = false;
    member.run_until(900);
    assert_eq!(member.machine.published, Some((Some(M3), TERM)));
}

#[test]
fn a_member_that_cannot_replicate_campaigns_last_despite_the_longest_log() {
    let first_election = |cannot_replicate| {
        let mut member = Member::follower();
        member.observed.cannot_replicate = cannot_replicate;
        member.answer(M1, false, Less);
        member.first_election().expect("an election")
    };
    assert_eq!(first_election(true) - first_election(false), 600);
}

#[test]
fn a_transfer_does_not_outlast_its_term() {
    let mut member = Member::leader();
    let vote = member.observed.raft.vote;
    member.record(Event::TransferRequested(M1));
    member.vote(Vote::new_committed(TERM + 2, M1));
    member.record(Event::TransferRequested(M3));
    assert!(member.times(Action::BeginTransfer(M3), 5_000).is_empty());
    assert!(
        member
            .times(Action::AbortTransfer { vote, target: M1 }, 5_000)
            .is_empty()
    );
}
