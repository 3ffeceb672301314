//! The task that takes commands from the queue, batches them into log entries, and sends the
//! entries to the leader.
//!
//! Commands that arrive while entries are in flight form the next entry, so one entry, one sync and
//! one message carry all commands that were waiting. While there is no known leader, the commands
//! stay in the queue.
//!
//! Each attempt is bound to one term. An entry that its leader has not appended in that term will
//! never be appended. An entry is *in doubt* while this member does not know whether it was. A term
//! is *settled* when this member has applied an entry of a later term. It then knows the result of
//! all attempts of that term, and proposes the commands of the clients that are still waiting
//! again. Commands that this member proposed as the leader are dropped when its term ends.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use metastore_peer::{CallError, FutureSet, Kind, MAX_MESSAGE_BYTES};
use metastore_proto::commandpb::Entry;
use metastore_proto::peerpb::{ProposeRequest, ProposeResponse, propose_response};
use metastore_state_machine::ENTRY_FORMAT;

use crate::error::ProposeError;
use crate::proposal::append::{AppendOutcome, append};
use crate::proposal::queue::{Batch, MAX_ENTRY_COST, Queue};
use crate::replica::Replica;
use crate::shared_state::Leadership;
use crate::types::Proposal;

/// Maximum number of entries in flight. More would make each entry smaller; fewer would leave the
/// disk idle while a batch crosses the network.
const MAX_ENTRIES_IN_FLIGHT: usize = 2;
/// Up to this many entries in doubt do not count as in flight. Further ones do, which limits their
/// memory.
const MAX_ENTRIES_IN_DOUBT: usize = 8;
/// From this size on, applying an entry takes so long that the next entry should be written
/// meanwhile.
const LARGE_ENTRY_BYTES: usize = 128 << 10;
/// Maximum size of a command, regardless of `--max-request-bytes`: the members must accept each
/// other's messages even if their flags differ. It is six times the largest request that etcd
/// recommends.
pub const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (2 << 20);
/// The pause before an entry is proposed again, if its leader has not appended it.
const LEADER_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How much longer than the request timeout a command in flight waits for its outcome. A command
/// that no leader has appended fails at the timeout, in the queue.
const OUTCOME_GRACE_PERIOD: Duration = Duration::from_millis(100);
/// Interval between two checks of whether commands have waited for too long.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ProposalSender {
    queue: Arc<Queue>,
    replica: Arc<Replica>,
    /// The sequence number of the last attempt, by which this member recognizes its own entries.
    sequence: u64,
    /// The term of the last attempt.
    term: u64,
    /// Whether the leader of `term` has confirmed that it appends entries only in the requested
    /// term. Members of earlier versions do not confirm it. Each term has its own flag, because its
    /// attempts can outlast the next election.
    checks_term: Arc<AtomicBool>,
    /// Whether the last entry was large, or could not take all waiting commands. Even a sole voter
    /// then has two entries in flight.
    is_busy: bool,
}

impl ProposalSender {
    /// The sequence numbers from `first_sequence` on must not have been used by an earlier run of
    /// this member.
    pub(crate) fn new(queue: Arc<Queue>, replica: Arc<Replica>, first_sequence: u64) -> Self {
        Self {
            queue,
            replica,
            sequence: first_sequence,
            term: 0,
            checks_term: Arc::default(),
            is_busy: false,
        }
    }

    /// Runs until raft is stopped.
    pub(crate) async fn run(mut self) {
        tokio::spawn(follow_leadership(self.queue.clone(), self.replica.clone()));
        let mut attempts = FutureSet::default();
        let mut in_doubt = FutureSet::default();
        let mut tick = tokio::time::interval(EXPIRY_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !self.replica.shared.is_stopped() {
            // Without waiting commands there is no timer, so that an idle member sleeps.
            let has_waiting =
                attempts.len() + self.queue.len() + self.replica.shared.waiters.len() > 0;
            // Commands that have to wait for the end of an attempt do not wake this thread.
            let can_start = self.can_start_attempt(attempts.len(), in_doubt.len());
            tokio::select! {
                biased;
                attempt = poll_fn::<Option<Attempt>, _>(|context| attempts.poll_next(context)) => {
                    if let Some(attempt) = attempt {
                        in_doubt.push(attempt.resolve());
                    }
                }
                () = poll_fn(|context| in_doubt.poll_next(context)), if !in_doubt.is_empty() => {}
                () = self.queue.wait_non_empty(), if can_start => {}
                _ = tick.tick(), if has_waiting => self.expire(),
            }

            while self.can_start_attempt(attempts.len(), in_doubt.len()) {
                let leadership = self.replica.shared.leadership();
                // The published term can be over already: while raft waits for a sync, this member
                // can apply entries of a term that raft has not published yet.
                if leadership.leader.is_none() || self.replica.shared.is_settled(leadership.term) {
                    break;
                }
                let Some(batch) = self.queue.take_batch(MAX_ENTRY_COST) else {
                    break;
                };

                let now = Instant::now();
                let limit = self.replica.timeouts.request_timeout;
                if batch
                    .waiters
                    .iter()
                    .any(|waiter| waiter.is_expired(now, limit))
                {
                    // This process was suspended for a while, so the regular check has not yet
                    // failed the commands that have waited for too long. That is done now, before
                    // they are proposed.
                    self.queue.put_back(batch);
                    self.expire();
                    continue;
                }

                let has_remaining = self.queue.len() > 0;
                let attempt = self.start_attempt(batch, leadership);
                self.is_busy = has_remaining || attempt.proposal.byte_len() >= LARGE_ENTRY_BYTES;
                attempts.push(attempt.deliver());
            }
        }
    }

    /// Returns whether another entry may follow those that are in flight.
    ///
    /// A leader that is the sole voter commits an entry with its own sync, and its disk does one
    /// sync after the other. So it usually has only one entry in flight: waiting commands lose
    /// little time in the queue, where later commands join them.
    fn can_start_attempt(&self, in_flight: usize, in_doubt: usize) -> bool {
        let is_sole_voter = self.replica.is_leader() && self.replica.shared.voters() == 1;
        let max_in_flight = if is_sole_voter && !self.is_busy {
            1
        } else {
            MAX_ENTRIES_IN_FLIGHT
        };
        in_flight + in_doubt.saturating_sub(MAX_ENTRIES_IN_DOUBT) < max_in_flight
    }

    /// Creates an entry from a batch, for the current leader.
    fn start_attempt(&mut self, batch: Batch, leadership: Leadership) -> Attempt {
        if self.term != leadership.term {
            self.term = leadership.term;
            self.checks_term = Arc::default();
        }

        self.sequence += 1;
        let entry = Entry {
            format: ENTRY_FORMAT,
            origin: self.replica.shared.member_id.get(),
            sequence: self.sequence,
            commands: batch.commands,
        };
        self.replica
            .shared
            .waiters
            .register(self.sequence, batch.waiters);
        Attempt {
            queue: self.queue.clone(),
            replica: self.replica.clone(),
            checks_term: self.checks_term.clone(),
            sequence: self.sequence,
            proposal: Proposal::from_entry(entry),
            cost: batch.cost,
            decided_in: batch.term,
            leadership,
        }
    }

    /// Fails the commands that have waited for too long, in the queue or in flight.
    fn expire(&self) {
        let now = Instant::now();
        let limit = self.replica.timeouts.request_timeout;
        let error = |since| timeout_error(&self.replica, since);
        self.queue.expire(now, limit, error);
        // Commands that no leader has appended get their error from the queue first.
        let waiters = &self.replica.shared.waiters;
        waiters.expire(now, limit + OUTCOME_GRACE_PERIOD, error);
    }
}

/// Drops the leader's own commands when its term ends, and wakes the queue when there is a leader.
async fn follow_leadership(queue: Arc<Queue>, replica: Arc<Replica>) {
    let mut leadership = replica.shared.watch_leadership();
    while !replica.shared.is_stopped() {
        let now = *leadership.borrow_and_update();
        let own_term = if now.leader == Some(replica.shared.member_id) {
            Some(now.term)
        } else {
            None
        };
        queue.drop_other_terms(own_term);
        if now.leader.is_some() {
            queue.wake();
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}

/// One attempt to append an entry in one term.
struct Attempt {
    queue: Arc<Queue>,
    replica: Arc<Replica>,
    checks_term: Arc<AtomicBool>,
    sequence: u64,
    proposal: Proposal,
    cost: u64,
    /// The term in which this member proposed the commands as the leader; none for the commands of
    /// clients.
    decided_in: Option<u64>,
    leadership: Leadership,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AttemptResult {
    /// The entry is committed. The clients get their responses when this member applies it.
    Committed,
    /// The leader has not appended the entry and never will.
    NotAppended,
    /// The entry may have been appended.
    Unknown,
    /// The leader has not responded in time. The clients keep waiting until their own deadline.
    TimedOut,
    Failed(ProposeError),
}

impl Attempt {
    /// Passes the entry to the leader, and acts on the result. Returns the attempt if its entry is
    /// in doubt, because the leader may or may not have appended it.
    async fn deliver(self) -> Option<Self> {
        let replica = &self.replica;
        let sequence = self.sequence;
        let leadership = self.leadership;
        let waiters = &replica.shared.waiters;

        if replica.disk_space.rejects_proposal(&self.proposal) {
            waiters.fail(sequence, ProposeError::NoSpace);
            return None;
        }
        let is_leader = leadership.leader == Some(replica.shared.member_id);
        if self
            .decided_in
            .is_some_and(|term| !is_leader || term != leadership.term)
        {
            waiters.fail(sequence, ProposeError::TermEnded);
            return None;
        }

        let result = if is_leader {
            self.append().await
        } else {
            self.forward().await
        };

        match result {
            AttemptResult::Committed | AttemptResult::TimedOut => {}
            AttemptResult::Failed(error) => waiters.fail(sequence, error),
            AttemptResult::Unknown => return Some(self),
            AttemptResult::NotAppended if self.decided_in.is_some() => {
                waiters.fail(sequence, ProposeError::TermEnded);
            }
            AttemptResult::NotAppended => {
                if replica.shared.leadership() == leadership {
                    tokio::time::sleep(LEADER_RETRY_INTERVAL).await;
                }
                self.put_back();
            }
        }
        None
    }

    /// Returns the commands to the queue, unless their clients already have a response.
    fn put_back(self) {
        let waiters = &self.replica.shared.waiters;
        let Some(waiters) = waiters.withdraw(self.sequence) else {
            return;
        };
        // Decoding cannot fail, because this member encoded the entry.
        let commands = self.proposal.take_entry().map(|entry| entry.commands);
        self.queue.put_back(Batch {
            commands: commands.unwrap_or_default(),
            waiters,
            cost: self.cost,
            term: None,
        });
    }

    /// Appends the entry on this member, which leads.
    async fn append(&self) -> AttemptResult {
        let term = self.leadership.term;
        match append(&self.replica.raft, self.proposal.clone(), term).await {
            AppendOutcome::Committed(_) => AttemptResult::Committed,
            AppendOutcome::Rejected => AttemptResult::NotAppended,
            AppendOutcome::Stopped => AttemptResult::Failed(ProposeError::Stopped),
            AppendOutcome::Unknown => {
                // If the entry was committed after all, its clients have their responses when the
                // term is settled, and nothing is put back.
                self.replica.shared.wait_settled(term).await;
                AttemptResult::NotAppended
            }
        }
    }

    /// Sends the entry to the leader. The wait is limited by the request timeout, because a leader
    /// without a quorum might respond only after a network partition has healed.
    async fn forward(&self) -> AttemptResult {
        let timeouts = &self.replica.timeouts;
        let term = self.leadership.term;
        let forwarded = async {
            tokio::select! {
                result = self.forward_once() => result,
                () = self.replica.shared.wait_settled(term) => AttemptResult::Unknown,
            }
        };
        let limit = timeouts.request_timeout + OUTCOME_GRACE_PERIOD;
        let forwarded = tokio::time::timeout(limit, forwarded).await;
        forwarded.unwrap_or(AttemptResult::TimedOut)
    }

    /// Waits until an entry in doubt has been applied, its commands have timed out, or its term has
    /// ended. In the last case the commands are proposed again if that is safe.
    async fn resolve(self) {
        let shared = &self.replica.shared;
        let term = self.leadership.term;
        let settled = || tokio::time::timeout(EXPIRY_INTERVAL, shared.wait_settled(term));
        while settled().await.is_err() {
            if !shared.waiters.contains(self.sequence) {
                return;
            }
        }

        // A leader that does not check the term might still append the entry in a later term.
        if self.checks_term.load(Relaxed) {
            self.put_back();
        } else {
            shared
                .waiters
                .fail(self.sequence, ProposeError::LeaderFailure);
        }
    }

    async fn forward_once(&self) -> AttemptResult {
        use propose_response::Result as Answer;
        let Leadership { leader, term, .. } = self.leadership;
        let Some(links) = self.replica.leader_links(leader) else {
            return AttemptResult::NotAppended;
        };
        let request = ProposeRequest {
            entry: self.proposal.encoded(),
            term,
        };
        let response = links.control.call(Kind::Propose, &request).await;

        let shared = &self.replica.shared;
        // Losses and arrivals are recorded to notice a network that drops large packets.
        match &response {
            Ok(_) => shared.replication.record_arrival(request.entry.len()),
            // If no client waits any more, this member has probably applied the entry already.
            Err(CallError::Lost) if shared.waiters.contains(self.sequence) => {
                shared.replication.record_loss(term, request.entry.len());
            }
            Err(_) => {}
        }

        let response = response.map(|response: ProposeResponse| {
            if response.checks_term {
                self.checks_term.store(true, Relaxed);
            }
            response.result()
        });
        match response {
            Ok(Answer::Committed) => AttemptResult::Committed,
            Ok(Answer::NotLeader) => AttemptResult::NotAppended,
            Ok(Answer::OutcomeUnknown) => AttemptResult::Unknown,
            Ok(Answer::Full) => AttemptResult::Failed(ProposeError::NoSpace),
            Ok(Answer::Overloaded) => AttemptResult::Failed(ProposeError::TooManyRequests),
            Err(CallError::NotSent(_)) => AttemptResult::NotAppended,
            // The request may have arrived.
            Err(_) => AttemptResult::Unknown,
        }
    }
}

/// Returns the error for a command that has waited for too long, since the time `since`. As in
/// etcd, the error tells whether there was a leader.
fn timeout_error(replica: &Replica, since: Instant) -> ProposeError {
    if !replica.shared.had_leader_since(since) {
        return ProposeError::NoLeader;
    }

    let waited = since.elapsed();
    let local_id = replica.shared.member_id;
    let is_connected = |id: MemberId| id == local_id || replica.peers.active_for(id) > Some(waited);
    let is_connected = match replica.shared.leadership().leader {
        None => None,
        Some(leader) if leader == local_id => {
            let members = replica.shared.members();
            let connected = members
                .iter()
                .filter(|member| is_connected(MemberId::new(member.id)))
                .count();
            Some(connected > members.len() / 2)
        }
        Some(leader) => Some(is_connected(leader)),
    };

    let elected = replica.elected_at().map(|at| at.elapsed());
    let leaderless = replica.timeouts.max_election_time;
    classify_timeout(waited, elected, leaderless, is_connected)
}

/// Selects the error for a timeout like parseProposeCtxErr of etcd's `server/etcdserver/server.go`.
///
/// - `elected` is the time since this member last became the leader, if it ever did.
/// - `leaderless` is how long there may have been no leader before that.
/// - `is_connected` tells whether the leader, or on the leader a quorum, was reachable all the
///   time. It is none if there is no leader.
fn classify_timeout(
    waited: Duration,
    elected: Option<Duration>,
    leaderless: Duration,
    is_connected: Option<bool>,
) -> ProposeError {
    // The command was proposed in the time without a leader, shortly before this member was
    // elected.
    let fell_between = |elected: Duration| waited > elected && waited - elected < leaderless;
    if elected.is_some_and(fell_between) {
        return ProposeError::LeaderFailure;
    }
    match is_connected {
        Some(false) => ProposeError::ConnectionLost,
        Some(true) | None => ProposeError::Timeout,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_the_errors_of_etcd() {
        let seconds = Duration::from_secs;
        let late =
            |elected, is_connected| classify_timeout(seconds(7), elected, seconds(2), is_connected);
        assert_eq!(late(None, None), ProposeError::Timeout);
        assert_eq!(late(None, Some(true)), ProposeError::Timeout);
        assert_eq!(late(None, Some(false)), ProposeError::ConnectionLost);
        // A request can only have lost its leader if an election followed soon.
        assert_eq!(
            late(Some(seconds(6)), Some(true)),
            ProposeError::LeaderFailure
        );
        assert_eq!(late(Some(seconds(5)), Some(true)), ProposeError::Timeout);
        assert_eq!(late(Some(seconds(60)), Some(true)), ProposeError::Timeout);
    }
}
