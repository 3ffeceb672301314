//! The raft group from this member's point of view: openraft's handle, the peers, the leadership.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use metastore_peer::{Kind, PeerLinks, Peers, hello_request};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::ReadPolicy;
use parking_lot::Mutex;

use metastore_proto::peerpb::{HelloResponse, ReadIndexRequest, ReadIndexResponse};

use crate::disk_space::DiskSpace;
use crate::error::ReadError;
use crate::group_state::GroupState;
use crate::log_store::LogStore;
use crate::origin::OriginCheck;
use crate::state_machine_adapter::StateMachineAdapter;
use crate::types::{LogId, TypeConfig, Vote};
use crate::visible_state::VisibleState;

/// openraft's handle with the types of this crate.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachineAdapter>;

/// A read index request that takes longer is logged (etcd: readIndexRetryTime).
const SLOW_READ_INDEX_TIME: Duration = Duration::from_millis(500);
/// Pause after a read index request has failed.
const READ_INDEX_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Timeouts of the group. All follow from the heartbeat interval and the election timeout.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupOptions {
    /// Interval between heartbeats.
    pub(crate) heartbeat: Duration,
    /// How long a request may wait for the log (etcd: 5 s plus two election timeouts).
    pub(crate) request_timeout: Duration,
    /// Time without contact after which a follower considers its leader lost.
    pub(crate) election_timeout: Duration,
    /// Usual maximum duration of an election or a leadership transfer.
    pub(crate) max_election_time: Duration,
    /// Timeout for a request that another member answers without its disk.
    pub(crate) call_timeout: Duration,
}

impl GroupOptions {
    pub(crate) fn new(heartbeat: Duration, election_timeout: Duration) -> Self {
        Self {
            heartbeat,
            request_timeout: Duration::from_secs(5) + election_timeout * 2,
            election_timeout,
            max_election_time: election_timeout * 2,
            call_timeout: (election_timeout * 2).max(Duration::from_secs(1)),
        }
    }
}

pub(crate) struct Group {
    pub(crate) raft: OpenRaft,
    pub(crate) log: LogStore,
    pub(crate) origin_check: OriginCheck,
    pub(crate) peers: Arc<Peers>,
    pub(crate) shared: Arc<GroupState>,
    pub(crate) visible: Arc<VisibleState>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) options: GroupOptions,
    elected: Mutex<Option<Instant>>,
    /// The length that the log of this leader had `max_election_time` ago. `u64::MAX` if it is unknown, or if this
    /// member does not lead.
    pub(crate) earlier_length: AtomicU64,
}

impl Group {
    pub(crate) fn new(
        (raft, log): (OpenRaft, LogStore),
        origin_check: OriginCheck,
        peers: Arc<Peers>,
        (shared, visible): (Arc<GroupState>, Arc<VisibleState>),
        disk_space: Arc<DiskSpace>,
        options: GroupOptions,
    ) -> Self {
        Self {
            raft,
            log,
            origin_check,
            peers,
            shared,
            visible,
            disk_space,
            options,
            elected: Mutex::new(None),
            earlier_length: AtomicU64::new(u64::MAX),
        }
    }

    /// Returns the links to a member of the current membership.
    pub(crate) fn links(&self, id: u64) -> Option<PeerLinks> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some(self.peers.links(id, &node.peer_urls))
    }

    /// Returns whether this member leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.shared.leadership().leader == self.shared.member_id
    }

    /// Returns this member's last vote.
    pub(crate) fn vote(&self) -> Vote {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.vote
    }

    /// Returns the index of the last entry that this member knows to be committed.
    pub(crate) fn committed(&self) -> Option<u64> {
        let metrics = self.raft.data_metrics();
        let committed = metrics.borrow_watched().local_committed;
        committed.map(|id| id.index)
    }

    /// Returns when this member last became the leader, if it ever did.
    pub(crate) fn elected_at(&self) -> Option<Instant> {
        *self.elected.lock()
    }

    /// Publishes the current leader, as far as this member knows it.
    ///
    /// openraft remembers a leader until it votes for another one, even after a restart. So there is no leader if it
    /// has not been in contact for an election timeout, or if for as long it could not reach a quorum or this member
    /// could not reach it.
    pub(crate) fn refresh_leadership(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut leader = metrics.current_leader.unwrap_or(0);
        let voters = metrics.membership_config.membership().voter_ids().count();
        self.shared.set_voters(voters);
        let limit = self.options.election_timeout;
        let term = metrics.current_term;
        let acked = metrics.last_quorum_acked.as_ref();
        let is_acked = acked.is_some_and(|acked| acked.elapsed() <= limit);
        drop(metrics);
        if leader == self.shared.member_id {
            // openraft counts from the time of sending, which includes the round trip.
            let contacts = &self.shared.follower_contacts;
            let responds = |id| id == leader || contacts.is_recent(term, id, limit);
            if voters > 1 && !is_acked && !self.is_quorum(responds) {
                leader = 0;
            }
        } else if !self.shared.has_recent_leader_contact(limit) {
            leader = 0;
        } else if self.peers.leader_unanswered_for() > limit {
            // The leader sends heartbeats, but requests do not reach it.
            leader = 0;
        }
        let id = self.shared.member_id;
        let previous = self.shared.leadership();
        if leader == id && previous.leader != id {
            *self.elected.lock() = Some(Instant::now());
            tracing::info!("{id:x} became leader at term {term}");
        } else if (previous.leader, previous.term, leader) == (id, term, 0) {
            tracing::warn!("{id:x} stepped down to follower since quorum is not active");
        }
        self.shared.set_leadership(leader, term);
    }

    /// Returns whether this member leads, and raft's membership contains no other one. Then there are no heartbeats, and
    /// no other member can take over.
    pub(crate) fn is_sole_leader(&self) -> bool {
        // openraft publishes these metrics last, and `refresh_leadership` reads them.
        let is_published = self.raft.metrics().borrow_watched().state.is_leader();
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut nodes = metrics.membership_config.membership().nodes();
        is_published
            && metrics.state.is_leader()
            && nodes.all(|(id, _)| *id == self.shared.member_id)
    }

    /// Returns the index after the entry with raft's membership, if it contains no other member.
    pub(crate) fn sole_membership_end(&self) -> Option<u64> {
        let membership = self.membership();
        let mut nodes = membership.membership().nodes();
        let is_sole = nodes.all(|(id, _)| *id == self.shared.member_id);
        is_sole.then(|| membership.log_id().map_or(0, |changed| changed.index + 1))
    }

    /// Checks the connections to the other members; to be called every
    /// [`CHECK_INTERVAL`](metastore_peer::CHECK_INTERVAL).
    pub(crate) fn check_connections(&self) {
        let leader = self.raft.server_metrics().borrow_watched().current_leader;
        let leader = leader.filter(|id| *id != self.shared.member_id);
        let leader = leader.map(|id| {
            (
                id,
                self.shared
                    .has_recent_leader_contact(self.peers.failover_timeout()),
            )
        });
        self.peers.check(leader);
    }

    /// Returns whether a former member no longer takes part in raft. A removed leader still does until it has
    /// transferred its leadership.
    pub(crate) fn is_removed(&self, id: u64) -> bool {
        let is_removed = self.shared.members().is_removed(id);
        is_removed && self.membership().membership().get_node(&id).is_none()
    }

    /// Returns whether a member's vote counts, or may count again: an uncommitted change may be undone.
    pub(crate) fn may_vote(&self, id: u64) -> bool {
        let now = self.membership();
        let changed_at = now.log_id().map(|changed| changed.index);
        changed_at > self.committed() || now.membership().voter_ids().any(|voter| voter == id)
    }

    /// Returns whether no other member has a vote, so that none can be elected. Unlike [`GroupState::voters`], this does not
    /// lag behind raft.
    pub(crate) fn is_sole_voter(&self) -> bool {
        let membership = self.membership();
        let mut configs = membership.membership().get_joint_config().iter();
        configs.all(|voters| voters.iter().all(|id| *id == self.shared.member_id))
    }

    /// Returns whether the members for which `agrees` returns true are a quorum, in both halves of a membership change
    /// in progress.
    pub(crate) fn is_quorum(&self, agrees: impl Fn(u64) -> bool) -> bool {
        let membership = self.membership();
        let mut configs = membership.membership().get_joint_config().iter();
        configs.all(|voters| voters.iter().filter(|id| agrees(**id)).count() > voters.len() / 2)
    }

    /// Returns the last log id of this member.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        let metrics = self.raft.data_metrics();
        metrics.borrow_watched().last_log
    }

    /// Returns all voters except for this member.
    pub(crate) fn other_voters(&self) -> Vec<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        voters.filter(|id| *id != self.shared.member_id).collect()
    }

    /// Returns the voter with the longest log, of those for which `is_candidate` returns true and without this member.
    /// Only a leader knows it.
    pub(crate) fn most_up_to_date_voter(&self, is_candidate: impl Fn(u64) -> bool) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let voters = metrics.membership_config.membership().voter_ids();
        voters
            .filter(|id| *id != self.shared.member_id && is_candidate(*id))
            .max_by_key(|id| replication.get(id).and_then(|matched| *matched))
    }

    /// Sends a Hello request to another member. Returns none if it does not respond in time.
    pub(crate) async fn call_hello(&self, id: u64) -> Option<HelloResponse> {
        let mut links = self.links(id)?;
        let request = hello_request(self.peers.cluster_id(), self.shared.member_id);
        let call = tokio::time::timeout(self.options.call_timeout, links.calls.hello(request));
        let response = call.await.ok()?.ok()?.into_inner();
        self.check_restore(id, &response).then_some(response)
    }

    /// Waits for the result of a request to `leader` until `deadline`, or until this member no longer takes it for the
    /// leader. The request gets no shorter timeout, because a repeated one would be just as slow.
    pub(crate) async fn ask_leader<T>(
        &self,
        leader: u64,
        deadline: Instant,
        request: impl Future<Output = Option<T>>,
    ) -> Option<T> {
        let replaced = async {
            let mut leadership = self.shared.watch_leadership();
            // A member that was just elected is asked before it counts itself as the leader.
            let mut leads = leader == self.shared.member_id || leadership.borrow().leader == leader;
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

    /// Runs one ReadIndex round: resolves when the state of this member includes everything that a client of any member
    /// has seen before the round.
    pub(crate) async fn run_read_index(&self) -> Result<(), ReadError> {
        let deadline = Instant::now() + self.options.request_timeout;
        let index = self.find_read_index(deadline).await?;
        wait_until(deadline, self.wait_readable(index)).await?;
        if self.shared.applied() > index {
            self.visible.set_caught_up();
        }
        Ok(())
    }

    /// Resolves when this member has applied everything that was committed before the call.
    pub(crate) async fn wait_all_applied(&self) -> Result<(), ReadError> {
        let deadline = Instant::now() + self.options.request_timeout;
        let index = self.find_read_index(deadline).await?;
        wait_until(deadline, self.shared.wait_applied(index)).await
    }

    /// Returns the index of the last entry that was committed before the call. A quorum has confirmed the leader since.
    async fn find_read_index(&self, deadline: Instant) -> Result<u64, ReadError> {
        let group_metrics = &self.shared.group_metrics;
        let mut has_failed = false;
        loop {
            let (leader, since) = (self.shared.leadership().leader, Instant::now());
            let index = match leader {
                0 => None,
                id if id == self.shared.member_id => self.read_index_until(deadline).await,
                id => {
                    let request = self.read_index_from_leader(id);
                    self.ask_leader(id, deadline, request).await
                }
            };
            if since.elapsed() > SLOW_READ_INDEX_TIME {
                group_metrics.report_slow_read_index(since.elapsed(), SLOW_READ_INDEX_TIME);
            }
            if let Some(index) = index {
                return Ok(index);
            }
            if self.shared.is_stopped() {
                return Err(ReadError::Stopped);
            }
            if Instant::now() >= deadline {
                group_metrics.report_read_index_timeout(self.options.request_timeout);
                return Err(match self.shared.leadership().leader {
                    0 => ReadError::NoLeader,
                    _ => ReadError::Timeout,
                });
            }
            // As in etcd, a round counts as failed only once.
            if leader != 0 && !std::mem::replace(&mut has_failed, true) {
                let failed = &group_metrics.failed_read_indexes;
                failed.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(READ_INDEX_RETRY_INTERVAL).await;
        }
    }

    /// Returns the log index that a read must wait for; none if this member does not lead.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        let deadline = Instant::now() + self.options.request_timeout;
        self.read_index_until(deadline).await
    }

    async fn read_index_until(&self, deadline: Instant) -> Option<u64> {
        let _pending = self.shared.pending_reads.clone();
        let request = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
        let request = async { Some(request.await.ok()?.0.log_id().index) };
        self.ask_leader(self.shared.member_id, deadline, request)
            .await
    }

    async fn read_index_from_leader(&self, leader: u64) -> Option<u64> {
        let control = self.links(leader)?.control;
        let request = ReadIndexRequest::default();
        let response: ReadIndexResponse = control.call(Kind::ReadIndex, &request).await.ok()?;
        response.leader.then_some(response.id?.index)
    }
}

/// Waits for an event, but not after `deadline`.
async fn wait_until(deadline: Instant, event: impl Future<Output = ()>) -> Result<(), ReadError> {
    let remaining = deadline.saturating_duration_since(Instant::now());
    let result = tokio::time::timeout(remaining, event).await;
    result.map_err(|_| ReadError::Timeout)
}
