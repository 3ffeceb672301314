//! The state that the parts of this crate share: the leader, the applied index, the members and the
//! waiting clients. It does not refer to openraft's instance, so the parts that openraft calls can
//! use it, too.

mod arrivals;
mod damage;
pub(crate) mod lost_proposals;
pub(crate) mod replication;
mod sole_member;
pub(crate) mod waiters;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use metastore_member_id::MemberId;
use metastore_state_machine::Members;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use crate::leadership::{self, Event, LeadershipMachine};
use crate::metrics::GroupMetrics;
use crate::shared_state::damage::DamageState;
use crate::shared_state::replication::ReplicationState;
use crate::shared_state::sole_member::SoleMember;
use crate::shared_state::waiters::ProposalWaiters;

/// The leader and the term as far as this member knows them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader; none if it is unknown or has lost contact with this member.
    pub leader: Option<MemberId>,
    pub term: u64,
    /// Whether this member is a learner in the table of members. A member that was added as a voter
    /// is none, even while raft withholds its vote until it has caught up.
    pub is_learner: bool,
}

pub(crate) struct SharedState {
    pub(crate) member_id: MemberId,
    pub(crate) waiters: ProposalWaiters,
    pub(crate) group_metrics: GroupMetrics,
    pub(crate) sole_member: SoleMember,
    pub(crate) damage: DamageState,
    pub(crate) replication: ReplicationState,
    leadership_machine: Mutex<LeadershipMachine>,
    /// Notified when the next tick of `leadership_machine` becomes due earlier.
    tick_advanced: Notify,
    leadership: watch::Sender<Leadership>,
    /// When the last leader was lost.
    leader_lost: Mutex<Option<Instant>>,
    /// The index after the last applied entry.
    applied: watch::Sender<u64>,
    /// The term of the last entry that was applied, and whose clients have their responses.
    settled: watch::Sender<u64>,
    members: watch::Sender<Arc<Members>>,
    /// The origin of the history, which is stored with `members`. It has its own field, because
    /// each append needs it.
    origin: AtomicU64,
    removed: watch::Sender<bool>,
    voters: AtomicUsize,
    stopped: watch::Sender<bool>,
}

impl SharedState {
    pub(crate) fn new(options: leadership::Options, applied: u64, members: Arc<Members>) -> Self {
        let member_id = options.member_id;
        let removed = members.is_removed(member_id.get());
        Self {
            member_id,
            waiters: ProposalWaiters::default(),
            group_metrics: GroupMetrics::default(),
            sole_member: SoleMember::default(),
            damage: DamageState::default(),
            replication: ReplicationState::default(),
            leadership_machine: Mutex::new(LeadershipMachine::new(options, Instant::now())),
            tick_advanced: Notify::new(),
            leadership: watch::Sender::default(),
            leader_lost: Mutex::default(),
            applied: watch::Sender::new(applied),
            settled: watch::Sender::default(),
            origin: AtomicU64::new(members.origin()),
            members: watch::Sender::new(members),
            removed: watch::Sender::new(removed),
            voters: AtomicUsize::new(0),
            stopped: watch::Sender::default(),
        }
    }

    pub(crate) fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    pub(crate) fn watch_leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Publishes the leader and the term.
    pub(crate) fn set_leadership(&self, leader: Option<MemberId>, term: u64) {
        self.leadership.send_if_modified(|previous| {
            let current = Leadership {
                leader,
                term,
                is_learner: self.members.borrow().is_learner(self.member_id.get()),
            };
            let changed = *previous != current;

            if current.leader.is_some() && current.leader != previous.leader {
                self.group_metrics.leader_changes.inc();
            }
            if current.leader.is_none() && previous.leader.is_some() {
                *self.leader_lost.lock() = Some(Instant::now());
            }

            *previous = current;
            changed
        });
    }

    /// Returns whether there was a leader at any time since `since`.
    pub(crate) fn had_leader_since(&self, since: Instant) -> bool {
        self.leadership().leader.is_some()
            || self
                .leader_lost
                .lock()
                .is_some_and(|lost_at| lost_at >= since)
    }

    /// Returns the members as of the last applied entry.
    pub(crate) fn members(&self) -> Arc<Members> {
        self.members.borrow().clone()
    }

    /// See [`Members::origin`].
    pub(crate) fn origin(&self) -> u64 {
        self.origin.load(Ordering::Relaxed)
    }

    pub(crate) fn watch_members(&self) -> watch::Receiver<Arc<Members>> {
        self.members.subscribe()
    }

    /// Publishes the table of members. The caller must do this before clients get their responses,
    /// so that a learner or a removed member rejects requests in time.
    pub(crate) fn set_members(&self, now: Arc<Members>) {
        if Arc::ptr_eq(&self.members.borrow(), &now) {
            return;
        }

        let is_learner = now.is_learner(self.member_id.get());
        if now.is_removed(self.member_id.get()) {
            self.set_removed();
        }

        self.origin.store(now.origin(), Ordering::Relaxed);
        self.members.send_replace(now);
        self.leadership.send_if_modified(|leadership| {
            let changed = leadership.is_learner != is_learner;
            leadership.is_learner = is_learner;
            changed
        });
    }

    pub(crate) fn set_removed(&self) {
        self.removed.send_replace(true);
    }

    pub(crate) fn is_removed(&self) -> bool {
        *self.removed.borrow()
    }

    pub(crate) async fn wait_removed(&self) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.removed.subscribe().wait_for(|removed| *removed).await;
    }

    /// Returns the index after the last applied entry; 0 if there is none.
    pub(crate) fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    pub(crate) fn set_applied(&self, next: u64) {
        let previous = self.applied.send_replace(next);
        assert!(
            previous <= next,
            "invariant violated: the applied index falls from {previous} to {next}"
        );
    }

    /// Waits until this member has applied the entry at `index`.
    pub(crate) async fn wait_applied(&self, index: u64) {
        if self.applied() > index {
            return;
        }
        // The sender lives in self, so the wait cannot end early.
        let _ = self
            .applied
            .subscribe()
            .wait_for(|next| *next > index)
            .await;
    }

    /// Records that an entry of `term` has been applied, and that the clients of all entries up to
    /// it have their responses.
    pub(crate) fn set_settled_term(&self, term: u64) {
        if *self.settled.borrow() < term {
            self.settled.send_replace(term);
        }
    }

    /// Returns whether `term` is settled: an entry of a later term has been applied. After that, no
    /// further entry of the leader of `term` can be applied.
    pub(crate) fn is_settled(&self, term: u64) -> bool {
        *self.settled.borrow() > term
    }

    /// Resolves when `term` is [settled](Self::is_settled).
    pub(crate) async fn wait_settled(&self, term: u64) {
        // The sender lives in self, so the wait cannot end early.
        let mut settled = self.settled.subscribe();
        let _ = settled.wait_for(|settled| *settled > term).await;
    }

    /// Returns the last known number of voters.
    pub(crate) fn voters(&self) -> usize {
        self.voters.load(Ordering::Relaxed)
    }

    pub(crate) fn set_voters(&self, voters: usize) {
        self.voters.store(voters, Ordering::Relaxed);
    }

    pub(crate) fn leadership_machine(&self) -> MutexGuard<'_, LeadershipMachine> {
        self.leadership_machine.lock()
    }

    /// Passes an event to the state machine of leadership.
    pub(crate) fn record(&self, event: Event) {
        let mut machine = self.leadership_machine();
        let planned = machine.next_tick();
        machine.record(Instant::now(), event);
        if machine.next_tick() < planned {
            self.tick_advanced.notify_one();
        }
    }

    /// Resolves when the next tick of the state machine of leadership is due.
    pub(crate) async fn wait_leadership_tick(&self) {
        loop {
            let next = self.leadership_machine().next_tick();
            // This is checked first, because even a timer that is due can take a millisecond.
            if next <= Instant::now() {
                return;
            }
            let _ = tokio::time::timeout_at(next.into(), self.tick_advanced.notified()).await;
        }
    }

    pub(crate) fn set_stopped(&self) {
        self.stopped.send_replace(true);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    pub(crate) async fn wait_stopped(&self) {
        // The sender lives in self, so the wait cannot end early.
        let _ = self.stopped.subscribe().wait_for(|stopped| *stopped).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::leadership::tests::options;

    #[test]
    fn had_leader_since_includes_a_leader_that_was_lost_later() {
        let shared = SharedState::new(options(), 0, Arc::default());
        let first = Instant::now();
        assert!(!shared.had_leader_since(first));
        shared.set_leadership(Some(MemberId::new(2)), 1);
        assert!(shared.had_leader_since(first));
        shared.set_leadership(None, 1);
        assert!(shared.had_leader_since(first));
        let later = Instant::now() + Duration::from_millis(1);
        assert!(!shared.had_leader_since(later));
        shared.set_leadership(Some(MemberId::new(3)), 2);
        assert!(shared.had_leader_since(later));
    }

    #[test]
    #[should_panic(expected = "the applied index falls from 5 to 4")]
    fn the_applied_index_only_advances() {
        SharedState::new(options(), 5, Arc::default()).set_applied(4);
    }
}
