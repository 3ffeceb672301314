//! This member's replica of the raft group: openraft's instance, the log, the connections to the
//! peers, and what they report. All tasks and request handlers of this crate share one `Replica`.
//!
//! Its methods answer questions about the leader, the membership and the progress of the logs. The
//! tasks and checks that act on the answers are functions in other modules.

pub(crate) mod disk_space;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use metastore_member_id::MemberId;
use metastore_peer::{PeerLinks, Peers};
use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::apply::adapter::StateMachineAdapter;
use crate::apply::history_recorder::HistoryRecorder;
use crate::apply::visible_state::VisibleState;
use crate::history::check::HistoryCheck;
use crate::history::restore_check::is_initial_vote;
use crate::leadership::{Event, RaftView};
use crate::log::store::LogStore;
use crate::process::admissions::Admissions;
use crate::process::own::OwnProcess;
use crate::replica::disk_space::DiskSpace;
use crate::shared_state::SharedState;
use crate::timeouts::Timeouts;
use crate::types::{LogId, StoredMembership, TypeConfig, Vote};

/// A learner has caught up when it lacks no more entries than this.
const MAX_LEARNER_LAG: u64 = 128;

/// The progress of one member, as a number of log entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogProgress {
    /// The entries that the member has confirmed to its leader.
    pub replicated: u64,
    /// All entries of the log; 0 while the leader does not replicate to the member.
    pub total: u64,
}

/// openraft's handle with the types of this crate.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachineAdapter>;

pub(crate) struct Replica {
    pub(crate) raft: OpenRaft,
    pub(crate) log: LogStore,
    pub(crate) recorder: Arc<HistoryRecorder>,
    pub(crate) history: HistoryCheck,
    pub(crate) process: OwnProcess,
    pub(crate) admissions: Admissions,
    pub(crate) peers: Arc<Peers>,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) visible: Arc<VisibleState>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) timeouts: Timeouts,
    /// When this member last became the leader.
    elected: Mutex<Option<Instant>>,
    /// Notifies the task that keeps the membership in sync when the [`RaftView`] has changed.
    pub(crate) view_changed: Notify,
    /// Whether a sync of the log hangs while the other members keep up.
    pub(crate) is_log_stalled: AtomicBool,
    /// The length that the log of this leader had `max_election_time` ago. `u64::MAX` if it is
    /// unknown, or if this member does not lead.
    pub(crate) earlier_length: AtomicU64,
}

/// The parts from which a start builds the [`Replica`].
pub(crate) struct ReplicaParts {
    pub(crate) raft: OpenRaft,
    pub(crate) log: LogStore,
    pub(crate) recorder: Arc<HistoryRecorder>,
    pub(crate) history: HistoryCheck,
    pub(crate) process: OwnProcess,
    pub(crate) peers: Arc<Peers>,
    pub(crate) shared: Arc<SharedState>,
    pub(crate) visible: Arc<VisibleState>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) timeouts: Timeouts,
}

impl Replica {
    pub(crate) fn new(parts: ReplicaParts) -> Self {
        Self {
            raft: parts.raft,
            log: parts.log,
            recorder: parts.recorder,
            history: parts.history,
            process: parts.process,
            admissions: Admissions::default(),
            peers: parts.peers,
            shared: parts.shared,
            visible: parts.visible,
            disk_space: parts.disk_space,
            timeouts: parts.timeouts,
            elected: Mutex::new(None),
            view_changed: Notify::new(),
            is_log_stalled: AtomicBool::new(false),
            earlier_length: AtomicU64::new(u64::MAX),
        }
    }

    /// Returns the connections to a member of the current membership. The caller is expected to
    /// send a request, so the next check of the connections looks for its response.
    pub(crate) fn links(&self, id: MemberId) -> Option<PeerLinks> {
        self.shared.record(Event::RequestSent);
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let node = metrics.membership_config.get_node(&id)?;
        Some(self.peers.links(id, &node.peer_urls))
    }

    /// Like [`Self::links`], for the leader that the caller knows. A request counts as sent even if
    /// there is no leader.
    pub(crate) fn leader_links(&self, leader: Option<MemberId>) -> Option<PeerLinks> {
        let Some(leader) = leader else {
            self.shared.record(Event::RequestSent);
            return None;
        };
        self.links(leader)
    }

    /// Returns whether this member leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.shared.leadership().leader == Some(self.shared.member_id)
    }

    /// Returns whether this member has lost its leader, so that it may vote for another one.
    pub(crate) fn is_without_leader(&self) -> bool {
        // The published leader is checked too, because the state machine of leadership keeps its
        // last leader when raft has ended. That check is skipped for a halted member, which
        // publishes no leader even though it has one.
        (self.shared.leadership().leader.is_none() && !self.shared.damage.is_halted())
            || self.shared.leadership_machine().is_without_leader()
    }

    /// Returns the last durable vote.
    pub(crate) fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Returns the index of the last entry that this member knows to be committed.
    pub(crate) fn committed(&self) -> Option<u64> {
        let metrics = self.raft.data_metrics();
        metrics.borrow_watched().local_committed.map(|id| id.index)
    }

    /// Returns when this member last became the leader, if it ever did.
    pub(crate) fn elected_at(&self) -> Option<Instant> {
        *self.elected.lock()
    }

    pub(crate) fn set_elected_at(&self, time: Instant) {
        *self.elected.lock() = Some(time);
    }

    pub(crate) fn view(&self) -> RaftView {
        RaftView::new(&self.raft.server_metrics().borrow_watched())
    }

    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    /// Waits for the result of a request to `leader` until `deadline`, or until this member no
    /// longer takes that member for the leader. The request gets no shorter timeout, because a
    /// repeated request would be just as slow. Without a leader, the wait ends when there is one.
    pub(crate) async fn ask_leader<T>(
        &self,
        leader: Option<MemberId>,
        deadline: Instant,
        request: impl Future<Output = Option<T>>,
    ) -> Option<T> {
        let replaced = async {
            let mut leadership = self.shared.watch_leadership();
            // `leader` can be this member itself, which is asked right after its election, before
            // it has published that it leads.
            let mut leads =
                leader == Some(self.shared.member_id) || leadership.borrow().leader == leader;
            while leads {
                leads = leadership.changed().await.is_ok() && leadership.borrow().leader == leader;
            }
        };

        tokio::select! {
            biased;
            result = request => result,
            () = replaced => None,
            () = tokio::time::sleep(deadline.saturating_duration_since(Instant::now())) => None,
        }
    }

    /// Returns raft's membership as of the last entry that changed it.
    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.clone()
    }

    /// Returns whether a former member no longer takes part in raft. A removed leader still does
    /// until it has transferred its leadership.
    pub(crate) fn is_removed(&self, id: MemberId) -> bool {
        let is_removed = self.shared.members().is_removed(id.get());
        is_removed && self.membership().get_node(&id).is_none()
    }

    /// Returns whether a member's vote counts, or may count again. That is true for any id while
    /// the last change of the membership is not committed, because that change may be undone.
    pub(crate) fn may_vote(&self, id: MemberId) -> bool {
        let now = self.membership();
        let changed_at = now.log_id().map(|changed| changed.index);
        changed_at > self.committed() || now.voter_ids().any(|voter| voter == id)
    }

    /// Returns whether no other member has a vote, so that none can be elected. Unlike
    /// `SharedState::voters`, this does not lag behind raft.
    pub(crate) fn is_sole_voter(&self) -> bool {
        // `has_newest_state` is asked first, because it takes no lock of openraft.
        self.has_newest_state() || self.view().is_sole_voter()
    }

    /// Returns whether there is no other member, and no former member can have a newer state.
    pub(crate) fn has_newest_state(&self) -> bool {
        let last_membership = self.log.membership_end();
        self.shared
            .sole_member
            .has_newest_state(self.shared.applied(), last_membership)
    }

    /// Returns whether this member has been alone since its cluster began, so that no other member
    /// can be its follower.
    pub(crate) fn has_always_been_alone(&self) -> bool {
        if !self.has_newest_state() {
            return false;
        }
        let members = self.shared.members();
        members.len() == 1 && members.removed().next().is_none()
    }

    /// Returns all other members that take part in raft, including learners.
    pub(crate) fn other_members(&self) -> Vec<MemberId> {
        let membership = self.membership();
        let ids = membership.nodes().map(|(id, _)| *id);
        ids.filter(|id| *id != self.shared.member_id).collect()
    }

    /// Returns the peer URLs under which raft knows a member; none if it does not know the member.
    pub(crate) fn registered_urls(&self, id: MemberId) -> Option<Vec<String>> {
        Some(self.membership().get_node(&id)?.peer_urls.to_vec())
    }

    pub(crate) fn other_voters(&self) -> Vec<MemberId> {
        let membership = self.membership();
        let voters = membership.voter_ids();
        voters.filter(|id| *id != self.shared.member_id).collect()
    }

    /// Returns the other voter with the longest log, of those for which `is_candidate` returns
    /// true. Only a leader knows the logs, so a follower returns none. A voter is the last choice
    /// if entries do not reach it, or if its own entries did not get through when it led.
    pub(crate) fn most_up_to_date_voter(
        &self,
        is_candidate: impl Fn(MemberId) -> bool,
    ) -> Option<MemberId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let voters = metrics.membership_config.voter_ids();
        voters
            .filter(|id| *id != self.shared.member_id && is_candidate(*id))
            .max_by_key(|id| {
                let can_replicate = self.shared.replication.can_follower_replicate(*id);
                (can_replicate, replication.get(id).copied().flatten())
            })
    }

    /// Returns a member's progress as this member knows it; none if this member does not lead.
    pub(crate) fn local_progress(&self, member: MemberId) -> Option<LogProgress> {
        if !self.is_leader() {
            return None;
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(matched) = metrics.replication.as_ref()?.get(&member) else {
            return Some(LogProgress::default());
        };
        Some(LogProgress {
            replicated: matched.next_index(),
            total: metrics.last_log_index.map_or(0, |last| last + 1),
        })
    }

    /// Returns the length of the log; none if this member does not lead.
    pub(crate) fn log_length(&self) -> Option<u64> {
        let length = self.last_log_id().next_index();
        if self.is_leader() { Some(length) } else { None }
    }

    /// Returns whether this member was restored, and has neither voted nor followed a leader since.
    pub(crate) fn is_newly_restored(&self) -> bool {
        self.history.restore.was_restored && is_initial_vote(self.log.vote())
    }

    /// Returns whether this process has stopped, or has found that it must.
    pub(crate) fn is_stopping(&self) -> bool {
        self.history.has_failed() || self.shared.is_stopped()
    }
}

/// What the leader knows about the other members.
pub(crate) trait PeerView {
    /// Returns whether the member responds and has almost all of the log.
    fn has_caught_up(&self, id: MemberId) -> bool;
    /// Returns whether the member responds.
    fn is_reachable(&self, id: MemberId) -> bool;
}

impl PeerView for Replica {
    fn has_caught_up(&self, id: MemberId) -> bool {
        // On a slow connection some entries are always in flight. So it is also enough to have the
        // entries that the log had `max_election_time` ago.
        let earlier = self.earlier_length.load(Relaxed);
        let is_close = |LogProgress { replicated, total }| {
            replicated > 0 && (replicated + MAX_LEARNER_LAG >= total || replicated >= earlier)
        };
        self.is_reachable(id) && self.local_progress(id).is_some_and(is_close)
    }

    fn is_reachable(&self, id: MemberId) -> bool {
        self.peers.active_for(id).is_some()
    }
}
