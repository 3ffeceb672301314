//! Decides when this member campaigns. openraft's own timer is off, because its timeouts do not grow with the delays.
//!
//! A voter without a leader polls the other voters. It campaigns when a quorum has no leader either and would accept
//! its log; this is the pre-vote. Members with longer logs, and then those with smaller ids, go first.
//!
//! Guarantees: a leader that is in contact with a quorum is not disturbed, because every member of a quorum must have
//! lost it first. Each wait includes the measured durations of round trips and syncs, and grows after failed elections,
//! so an election gets the time that it needs (docs/decisions/0042-elections-after-a-lost-leader.md).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep, sleep_until};

use crate::replica::Replica;
use crate::types::{LogId, Vote};
use crate::wire;

/// How often each voter is polled per heartbeat interval, while an election is likely.
const POLLS_PER_HEARTBEAT: u32 = 5;
/// Heartbeat intervals for which this member waits for each voter that goes first.
const TURN_HEARTBEAT_INTERVALS: u32 = 3;
/// Heartbeat intervals for which a restarted member waits for a leader: one until its next heartbeat, and one for its
/// connection.
const RESTART_HEARTBEAT_INTERVALS: u32 = 2;
/// The wait for the result of an election doubles with each failed one, up to this many times.
const MAX_DOUBLINGS: u32 = 2;

/// The task that starts the elections of this member.
pub(crate) struct Elections {
    replica: Arc<Replica>,
    pre_vote: bool,
    /// Whether the first election may begin before an election timeout has passed since the start (etcd: advanceTicks of
    /// server/etcdserver/server.go).
    is_early: bool,
    started: Instant,
    first_vote: Vote,
    /// The term in which this member last knew a leader. Each later one has had a failed election, or has an open one.
    led_term: u64,
}

/// The inputs of a campaign, which restarts when they change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Situation {
    vote: Vote,
    membership: Option<LogId>,
    can_campaign: bool,
}

/// The last answer of another voter.
#[derive(Clone, Copy, Debug)]
struct Answer {
    knows_leader: bool,
    has_longer_log: bool,
    goes_first: bool,
    round_trip: Duration,
}

/// The last answer of each other voter; none if it is unreachable. A voter is missing until its first answer.
type Answers = BTreeMap<u64, Option<Answer>>;

impl Elections {
    pub(crate) fn new(replica: Arc<Replica>, pre_vote: bool, is_early: bool) -> Self {
        let first_vote = replica.vote();
        Self {
            replica,
            pre_vote,
            is_early,
            started: Instant::now(),
            first_vote,
            led_term: first_vote.leader_id.term,
        }
    }

    /// Runs until the group is stopped.
    pub(crate) async fn run(mut self) {
        let replica = self.replica.clone();
        let mut metrics = replica.raft.server_metrics();
        let mut leadership = replica.shared.watch_leadership();
        while !replica.shared.is_stopped() {
            let situation = Situation::of(&replica);
            if situation.vote.committed {
                self.led_term = situation.vote.leader_id.term;
            }
            let changed = async {
                while Situation::of(&replica) == situation {
                    tokio::select! {
                        changed = metrics.changed() => if changed.is_err() { return false },
                        _ = leadership.changed() => {}
                        () = replica.shared.leader_ended.notified() => {}
                    }
                }
                true
            };
            tokio::select! {
                biased;
                is_running = changed => if !is_running { return },
                () = self.campaign(situation), if situation.can_campaign => {}
            }
        }
    }

    /// Waits for the turn of this member, and starts an election.
    async fn campaign(&self, situation: Situation) {
        let (replica, vote) = (&self.replica, situation.vote);
        let is_restart = vote == self.first_vote && !replica.shared.has_had_leader_contact();
        let is_own = vote.leader_id.voted_for == replica.shared.member_id;
        if replica.is_sole_voter() && (is_restart || !is_own) {
            return self.elect(situation).await;
        }
        if is_restart && !self.is_early {
            sleep_until(self.started + replica.timeouts.election_timeout).await;
        } else if !is_restart && !vote.committed {
            sleep(self.election_time(vote)).await;
        }
        // A restored member must hear from the others before it changes its vote.
        let skips_pre_vote = !self.pre_vote && !replica.is_newly_restored();
        tokio::select! {
            () = self.wait_for_turn(vote, is_restart) => {}
            () = sleep(self.election_time(vote)), if skips_pre_vote => {}
        }
        self.elect(situation).await;
    }

    /// Returns how long an election may take. The random part separates two candidates.
    fn election_time(&self, vote: Vote) -> Duration {
        let timeout = self.replica.timeouts.election_timeout;
        let round_trip = self.replica.peers.longest_round_trip();
        let time = rand::random_range(timeout / 2..timeout) + self.vote_time(round_trip);
        let failed = vote.leader_id.term.saturating_sub(self.led_term + 1);
        time * (1 << failed.min(MAX_DOUBLINGS.into()))
    }

    /// Returns the time for the syncs and the messages of one vote. The other member's disk is assumed to be like this one.
    fn vote_time(&self, round_trip: Duration) -> Duration {
        (round_trip + self.replica.log.metrics().last_sync_time()) * 2
    }

    /// Resolves when a quorum would vote for this member, and the voters that go first have had their turn.
    async fn wait_for_turn(&self, vote: Vote, is_restart: bool) {
        let replica = &self.replica;
        let timeouts = &replica.timeouts;
        let (voters, since) = (replica.other_voters(), Instant::now());
        // openraft lets no leader campaign, not even one without a quorum.
        let lost_leader = (vote.committed && !is_restart).then_some(vote.leader_id.voted_for);
        let min_pause = timeouts.heartbeat / POLLS_PER_HEARTBEAT;
        let first_poll = |id: &u64| ask(replica, *id, Duration::ZERO);
        let mut polls: FuturesUnordered<_> = voters.iter().map(first_poll).collect();
        let mut answers = Answers::new();
        let mut agreed_at = None;
        loop {
            let is_starting = is_restart && self.started.elapsed() < timeouts.election_timeout;
            let has_agreed = has_quorum(replica, &answers, is_starting);
            agreed_at = has_agreed.then(|| agreed_at.unwrap_or_else(Instant::now));
            let turn = agreed_at.map(|agreed_at| {
                let rivals = voters.iter().filter(|id| Some(**id) != lost_leader);
                let rivals: Vec<_> = rivals.map(|id| answers.get(id).copied()).collect();
                agreed_at + self.time_until_turn(&rivals, is_starting)
            });
            tokio::select! {
                biased;
                () = wait_until(turn) => return,
                Some((id, answer)) = polls.next() => {
                    answers.insert(id, answer);
                    // Without a quorum the polls become rare.
                    let pause = if has_agreed { Duration::ZERO } else { since.elapsed() / 8 };
                    let pause = pause.min(timeouts.election_timeout / 2).max(min_pause);
                    polls.push(ask(replica, id, pause));
                }
            }
        }
    }

    /// Returns how long this member waits for the other candidates after a quorum has agreed.
    fn time_until_turn(&self, rivals: &[Option<Option<Answer>>], is_starting: bool) -> Duration {
        let heartbeat = self.replica.timeouts.heartbeat;
        let answers = || rivals.iter().flatten().flatten();
        let round_trip = answers().map(|answer| answer.round_trip).max();
        let round_trip = round_trip.unwrap_or_default();
        let turn = heartbeat * TURN_HEARTBEAT_INTERVALS + self.vote_time(round_trip);
        let earlier = answers().filter(|answer| answer.goes_first && !answer.knows_leader);
        let turns: Duration = earlier.map(|_| turn).sum();
        if is_starting {
            turns + heartbeat * RESTART_HEARTBEAT_INTERVALS + round_trip
        } else if rivals.iter().any(Option::is_none) {
            // A voter that has not answered yet may go first, too.
            turns + heartbeat + round_trip
        } else {
            turns
        }
    }

    async fn elect(&self, situation: Situation) {
        let replica = &self.replica;
        // The metrics show a new vote only after its sync.
        let saved = replica.log.vote();
        let has_voted = saved.is_some_and(|saved| saved.leader_id != situation.vote.leader_id);
        if !has_voted && Situation::of(replica) == situation {
            let (id, term) = (replica.shared.member_id, situation.vote.leader_id.term);
            tracing::info!("{id:x} is starting a new election at term {term}");
            let _ = replica.raft.trigger().elect(false).await;
        }
        // The new vote ends this wait. Until then the member would start another election.
        sleep(replica.timeouts.election_timeout).await;
    }
}

impl Situation {
    fn of(replica: &Replica) -> Self {
        let metrics = replica.raft.server_metrics().borrow_watched().clone();
        let memberships = [
            &metrics.membership_config,
            &metrics.committed_membership_config,
        ];
        let mut voters = memberships.iter().flat_map(|stored| stored.voter_ids());
        // A member whose removal is not committed may be the only one that can lead.
        let is_voter = voters.any(|id| id == metrics.id);
        let needs_leader = replica.is_without_leader() || replica.is_sole_voter();
        Self {
            vote: metrics.vote,
            membership: *metrics.membership_config.log_id(),
            can_campaign: is_voter && needs_leader && !metrics.state.is_leader(),
        }
    }
}

/// Returns whether a quorum would vote for this member. If most members have just started, they do not know their leader
/// yet; so during a start no member at all may know one.
fn has_quorum(replica: &Replica, answers: &Answers, is_starting: bool) -> bool {
    let agrees = |id| {
        let answer = answers.get(&id).copied().flatten();
        let agrees = |answer: Answer| !answer.knows_leader && !answer.has_longer_log;
        id == replica.shared.member_id || answer.is_some_and(agrees)
    };
    let has_leader = answers.values().flatten().any(|answer| answer.knows_leader);
    replica.is_quorum(agrees) && !(is_starting && has_leader)
}

/// Asks a voter after a pause.
async fn ask(replica: &Replica, id: u64, pause: Duration) -> (u64, Option<Answer>) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
    // The logs may still grow by entries that the leader has sent. This member's last log id is read first, so it is
    // never too high: two members rather wait for each other than campaign at the same time.
    let (own_last, asked_at) = (replica.log.last(), Instant::now());
    let response = replica.call_hello(id).await;
    let response = response.filter(|response| replica.has_same_origin(response.origin));
    let answer = response.map(|response| {
        let last = response.last.map(wire::from_log_id);
        Answer {
            knows_leader: response.knows_leader,
            has_longer_log: last > own_last,
            goes_first: (last, Reverse(id)) > (own_last, Reverse(replica.shared.member_id)),
            round_trip: asked_at.elapsed(),
        }
    });
    (id, answer)
}

/// Resolves at `time`; never if there is none.
async fn wait_until(time: Option<Instant>) {
    match time {
        // A timer has a resolution of a millisecond.
        Some(time) if time <= Instant::now() => {}
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
