//! This member's replica of the raft group: openraft's instance, the log, the connections to the
//! peers, and what they report. All tasks and request handlers of this crate share one `Replica`.

pub(crate) mod admission;
pub(crate) mod disk_space;
pub(crate) mod history_check;
pub(crate) mod leadership_task;
mod lost_leader;
mod membership;
pub(crate) mod own_process;
pub(crate) mod progress;
mod restore_check;
pub(crate) mod transfer;
pub(crate) mod twin_search;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use futures::future::join_all;
use metastore_peer::{PeerLinks, Peers, hello_request};
use metastore_proto::peerpb::{HelloRequest, HelloResponse};
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::apply::adapter::StateMachineAdapter;
use crate::apply::visible_state::VisibleState;
use crate::leadership::{Event, RaftView};
use crate::log::store::LogStore;
use crate::replica::admission::Admissions;
use crate::replica::disk_space::DiskSpace;
use crate::replica::history_check::HistoryCheck;
use crate::replica::own_process::OwnProcess;
use crate::shared_state::SharedState;
use crate::timeouts::Timeouts;
use crate::types::{LogId, TypeConfig, Vote};

/// openraft's handle with the types of this crate.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachineAdapter>;

pub(crate) struct Replica {
    pub(crate) raft: OpenRaft,
    pub(crate) log: LogStore,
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
    pub(crate) fn links(&self, id: u64) -> Option<PeerLinks> {
        self.shared.record(Event::RequestSent);
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let node = metrics.membership_config.get_node(&id)?;
        Some(self.peers.links(id, &node.peer_urls))
    }

    /// Returns whether this member leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.shared.leadership().leader == self.shared.member_id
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

    pub(crate) fn view(&self) -> RaftView {
        RaftView::new(&self.raft.server_metrics().borrow_watched())
    }

    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    pub(crate) fn hello_request(&self) -> HelloRequest {
        HelloRequest {
            history: Some(self.history.recorder.report().into()),
            process: Some(self.describe_process()),
            ..hello_request(self.peers.cluster_id(), self.shared.member_id)
        }
    }

    /// Sends a Hello request to another member. Returns none if that member does not respond in
    /// time, or has another history. The exception is a member that has removed this one by
    /// `--force-new-cluster`: its response is returned despite its other history.
    pub(crate) async fn call_hello(&self, id: u64) -> Option<HelloResponse> {
        let mut links = self.links(id)?;
        let request = self.hello_request();
        let call = tokio::time::timeout(self.timeouts.call_timeout, links.calls.hello(request));
        let response = call.await.ok()?.ok()?.into_inner();

        let is_removed = self.is_removed_by(&response);
        if self.check_hello(id, &response).is_ok() || is_removed {
            Some(response)
        } else {
            None
        }
    }

    /// Returns the other voters whose response to a Hello request passes `filter`.
    pub(crate) async fn find_voters(
        &self,
        filter: impl Fn(&HelloResponse) -> bool,
    ) -> BTreeSet<u64> {
        let voters = self.other_voters();
        let responses = join_all(voters.iter().map(|id| self.call_hello(*id))).await;

        let mut found = BTreeSet::new();
        for (id, response) in voters.into_iter().zip(responses) {
            if response.is_some_and(|response| filter(&response)) {
                found.insert(id);
            }
        }
        found
    }

    /// Waits for the result of a request to `leader` until `deadline`, or until this member no
    /// longer takes that member for the leader. The request gets no shorter timeout, because a
    /// repeated request would be just as slow.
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
}
