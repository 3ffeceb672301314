//! The task that drives the state machine of leadership, which does no I/O itself. On each tick the
//! task collects the facts from openraft, the log and the connections, and executes the actions
//! that the machine returns, such as a heartbeat or an election.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use metastore_member_id::MemberId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::{Instant as _, LogIdOptionExt};

use crate::leadership::{Action, Answer, Event, Observation, RaftView};
use crate::peer_check::hello::call_hello;
use crate::peer_check::history::check_own_candidacy;
use crate::replica::Replica;
use crate::types::Vote;
use crate::wire;

/// Runs the first tick, which publishes the term, and starts the task. It runs until raft stops.
pub(crate) async fn start(replica: Arc<Replica>) {
    let view = tick(&replica, None).await;
    tokio::spawn(run(replica, view));
}

async fn run(replica: Arc<Replica>, mut view: RaftView) {
    let shared = &replica.shared;
    let mut metrics = replica.raft.server_metrics();
    while !shared.is_stopped() {
        tokio::select! {
            biased;
            // Only a change of the view causes a tick. On a follower each append changes other
            // fields of these metrics.
            changed = metrics.wait_until(|now| RaftView::new(now) != view) => if changed.is_err() { break },
            () = shared.wait_leadership_tick() => {}
        }
        view = tick(&replica, Some(&view)).await;
    }

    shared.sole_member.clear();
    shared.set_leadership(None, 0);
}

/// Runs one tick, and returns the state of raft that it has seen.
async fn tick(replica: &Arc<Replica>, previous: Option<&RaftView>) -> RaftView {
    let shared = &replica.shared;
    let observed = observe(replica);
    if previous != Some(&observed.raft) {
        shared.set_voters(observed.raft.membership.voter_ids().count());
        replica.view_changed.notify_one();
    }

    let now = Instant::now();
    let actions = shared.leadership_machine().tick(now, &observed);
    for action in actions {
        execute(replica, action, now).await;
    }

    // A leader without other members can serve linearizable reads without raft. `sole_member` tells
    // from these positions when that is safe.
    if observed.raft.is_sole_leader() {
        // The length is read first, so it does not include a membership that is appended meanwhile.
        let log_length = replica.log.length();
        let membership = observed.raft.membership.log_id().next_index();
        shared
            .sole_member
            .update(membership, log_length, replica.log.membership_end());
    } else {
        shared.sole_member.clear();
    }
    observed.raft
}

fn observe(replica: &Replica) -> Observation {
    let raft = replica.view();
    let acked = replica
        .raft
        .data_metrics()
        .borrow_watched()
        .last_quorum_acked;

    Observation {
        raft,
        saved_vote: replica.log.vote(),
        quorum_ack_age: acked.map_or(Duration::MAX, |acked| acked.elapsed()),
        leader_unanswered_for: replica.peers.leader_unanswered_for(),
        round_trip: replica.peers.longest_round_trip(),
        sync_time: replica.log.metrics().last_sync_time(),
        damage: replica.shared.damage.severity(),
        is_log_stalled: replica.is_log_stalled.load(Relaxed)
            || replica.disk_space.blocks_replication(replica.log.length())
            || replica.shared.replication.blocked_leader.lock().is_some(),
        cannot_replicate: replica.shared.replication.cannot_replicate(),
        is_newly_restored: replica.is_newly_restored(),
    }
}

/// Executes an action without waiting for the disk or the network. The results of openraft's
/// triggers are ignored: they fail only if raft has stopped, which ends the task.
async fn execute(replica: &Arc<Replica>, action: Action, now: Instant) {
    let trigger = replica.raft.trigger();
    match action {
        Action::Publish { leader, term } => publish(replica, leader, term, now),
        Action::ReportQuorumLoss => {
            let id = replica.shared.member_id;
            tracing::warn!("{id:x} stepped down to follower since quorum is not active");
        }
        Action::CheckConnections { leader } => {
            let is_answered = replica.peers.check(leader);
            replica
                .shared
                .record(Event::ConnectionsChecked { is_answered });
        }
        Action::SendHeartbeats => drop(trigger.heartbeat().await),
        Action::Poll(id) => drop(tokio::spawn(poll(replica.clone(), id, now))),
        Action::Elect => {
            if let Err(reason) = check_own_candidacy(replica) {
                tracing::warn!(reason, "this member does not campaign");
                return;
            }

            let term = replica.shared.leadership().term;
            tracing::info!(
                "{:x} is starting a new election at term {term}",
                replica.shared.member_id
            );
            // The argument turns openraft's own pre-vote off, because the machine has polled the
            // voters.
            drop(trigger.elect(false).await);
        }
        Action::BeginTransfer(target) => drop(trigger.transfer_leader(target).await),
        Action::AbortTransfer { vote, target } => {
            // A leader cannot step down in openraft, so it ends its term by granting the vote that
            // the target would have requested.
            let request = VoteRequest {
                vote: Vote::new(vote.leader_id.term + 1, target),
                last_log_id: replica.log.last(),
                leadership_transfer_from: Some(vote),
            };
            let raft = replica.raft.clone();
            tokio::spawn(async move { raft.vote(request).await });
        }
    }
}

fn publish(replica: &Replica, leader: Option<MemberId>, term: u64, now: Instant) {
    let id = replica.shared.member_id;
    if leader == Some(id) && !replica.is_leader() {
        replica.set_elected_at(now);
        tracing::info!("{id:x} became leader at term {term}");
    }
    replica.shared.set_leadership(leader, term);
}

/// Asks a voter whether it has a leader and where its log ends, and records the answer.
async fn poll(replica: Arc<Replica>, id: MemberId, asked: Instant) {
    // The logs may still grow by entries that the leader has sent. This member's last log id is
    // read first, so the comparison never favours this member. It is better that two members wait
    // for each other than that both campaign at the same time.
    let own_last = replica.log.last();
    let response = call_hello(&replica, id).await;
    let answer = response.map(|response| Answer {
        knows_leader: response.knows_leader,
        log: response.last.map(wire::from_log_id).cmp(&own_last),
    });
    replica.shared.record(Event::Polled { id, asked, answer });
}
