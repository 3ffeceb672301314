//! The prober: a background task that regularly sends a Hello request to every other member. It
//! finds out whether the member responds, its round-trip time, and whether it belongs to this
//! cluster. A response can also show that this member was removed, or must stop.
//!
//! Followers rarely send messages to each other, so without this a member would not know which
//! others are reachable (etcd: `server/etcdserver/api/rafthttp/probing_status.go`).

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use futures::future::join_all;
use metastore_member_id::MemberId;
use metastore_proto::Severity;
use metastore_proto::peerpb::{HelloRequest, HelloResponse};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout_at;
use tonic::Code;

use crate::feature_level::LevelTracker;
use crate::peer_check::admission::record_responder;
use crate::peer_check::hello::{check_hello, hello_request, is_removed_by};
use crate::peer_check::own_process::check_rejection;
use crate::replica::Replica;
use crate::rpc::connection_log::{ConnectionLog, Standing};
use crate::rpc::local_member::LocalMemberInfo;

/// Interval between two calls of a member.
const INTERVAL: Duration = Duration::from_secs(5);
/// The first calls are more frequent, because the members start one after another.
const INITIAL_INTERVAL: Duration = Duration::from_millis(500);
const INITIAL_CALLS: u32 = 10;

pub(crate) struct PeerProber {
    replica: Arc<Replica>,
    identity: Arc<dyn LocalMemberInfo>,
    pub(crate) levels: LevelTracker,
    /// The last error that was logged for each member that does not belong to this cluster, so that
    /// each is logged once.
    logged_errors: Mutex<HashMap<MemberId, String>>,
    /// Notified when a member that did not respond before has called this one.
    appeared: Notify,
    /// Whether each member responded to its last call. Only changes are logged.
    active: Mutex<HashMap<MemberId, bool>>,
    /// The members that responded to their last call, and had no damage that needs a replacement.
    intact: Mutex<HashSet<MemberId>>,
    /// Lets [`Self::report_other_cluster`] log only once.
    other_cluster: Once,
    start: Instant,
}

impl PeerProber {
    pub(crate) fn new(
        replica: Arc<Replica>,
        identity: Arc<dyn LocalMemberInfo>,
        levels: LevelTracker,
    ) -> Self {
        Self {
            replica,
            identity,
            levels,
            logged_errors: Mutex::default(),
            appeared: Notify::new(),
            active: Mutex::default(),
            intact: Mutex::default(),
            other_cluster: Once::new(),
            start: Instant::now(),
        }
    }

    /// Records a call from another member. If that member did not respond before, it is called back
    /// immediately, so that both members become active at the same time.
    pub(crate) fn peer_contacted(&self, request: &HelloRequest) {
        let id = MemberId::new(request.member_id);
        let is_member = self.replica.other_members().contains(&id);
        // A removed member continues to call for a while.
        if !is_member || request.cluster_id != self.replica.peers.cluster_id() {
            return;
        }
        self.levels.record_request(request);
        if self.replica.peers.active_for(id).is_none() {
            self.appeared.notify_one();
        }
    }

    pub(crate) fn was_intact(&self, id: MemberId) -> bool {
        self.intact.lock().contains(&id)
    }

    pub(crate) async fn call_all(&self) {
        self.run_round().await;
    }

    /// Calls all other members, and returns whether they still count this one as a member.
    async fn run_round(&self) -> Standing {
        let others = self.replica.other_members();
        let standings = join_all(others.into_iter().map(|id| self.call(id))).await;
        self.levels.refresh();

        if self.replica.shared.is_removed() || standings.contains(&Standing::Removed) {
            Standing::Removed
        } else if standings.contains(&Standing::Member) {
            Standing::Member
        } else {
            Standing::Unknown
        }
    }

    /// Runs until raft is stopped.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut calls = 0;
        let mut connections = ConnectionLog::default();
        while !self.replica.shared.is_stopped() {
            connections.add(self.replica.peers.take_new_connections());
            let standing = self.run_round().await;
            connections.flush(self.replica.shared.member_id, standing);

            calls += 1;
            let pause = if calls < INITIAL_CALLS {
                INITIAL_INTERVAL
            } else {
                INTERVAL
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.appeared.notified() => {}
                () = self.replica.peers.on_lost.notified() => {}
            }
        }
    }

    /// Calls a member, records the result, and returns whether that member knows of a removal of
    /// this one.
    async fn call(&self, id: MemberId) -> Standing {
        let Some(mut links) = self.replica.links(id) else {
            return Standing::Unknown;
        };
        let Some(peer_metrics) = self.replica.peers.metrics(id) else {
            return Standing::Unknown;
        };

        let request = hello_request(&self.replica);
        let since = Instant::now();
        let deadline = tokio::time::Instant::now() + self.replica.timeouts.call_timeout;
        let result = timeout_at(deadline, links.calls.hello(request)).await;
        self.replica.peers.keep_connected(id);

        if matches!(&result, Ok(Ok(hello)) if hello.get_ref().damage < Severity::Corrupt as u32) {
            self.intact.lock().insert(id);
        } else {
            self.intact.lock().remove(&id);
        }

        let standing = match &result {
            Ok(Ok(hello)) if hello.get_ref().asker_removed => Standing::Removed,
            Ok(Ok(_)) => Standing::Member,
            _ => Standing::Unknown,
        };

        match result {
            Ok(Ok(response)) => {
                peer_metrics.record_round_trip(since.elapsed());
                self.log_active(id);
                let response = response.into_inner();
                if is_removed_by(&self.replica, &response) {
                    self.accept_removal(id, &response);
                } else {
                    self.check_compatibility(id, &response);
                }
                self.levels.record_response(id, &response);
                record_responder(&self.replica, id, &response);
            }
            // The member has rejected this process, because another one runs under the same id.
            // This process stops if it is the copy.
            Ok(Err(status)) if status.code() == Code::AlreadyExists => {
                check_rejection(&self.replica, &status);
                self.log_inactive(id, status.message());
            }
            // The client has already counted the failure. A new connection is tried to find out
            // whether some other server answers at the member's URLs.
            Ok(Err(status)) => match timeout_at(deadline, links.control.rejection_reason()).await {
                Ok(Some(reason)) => self.log_once(
                    id,
                    format!("another server responds at its peer URLs: {reason}"),
                ),
                _ => self.log_inactive(id, status.message()),
            },
            Err(_) => {
                peer_metrics.mark_inactive();
                self.log_inactive(id, "no response in time");
            }
        }
        standing
    }

    /// Marks this member as removed, as member `id` has reported. The removal is accepted even if
    /// `id` was started with `--force-new-cluster` and lacks entries of this member. As in etcd,
    /// that ends the old cluster, because otherwise both would accept writes.
    fn accept_removal(&self, id: MemberId, response: &HelloResponse) {
        if let Err(error) = check_hello(&self.replica, id, response)
            && !self.replica.shared.is_removed()
        {
            tracing::error!(
                error,
                "a member that was started with --force-new-cluster lacks entries of this one; run `metastore snapshot save \
                 --data-dir` before you delete this member's data"
            );
        }
        self.replica.shared.set_removed();
    }

    /// Logs once that members with other data take this member for a part of their cluster.
    pub(crate) fn report_other_cluster(&self, id: MemberId, error: &str) {
        let replica = &self.replica;
        if replica.has_always_been_alone() && !replica.history.has_failed() {
            self.other_cluster.call_once(|| {
                tracing::error!(
                    member = format!("{id:x}"),
                    error,
                    "members from before the restore of this one still run, and may accept writes; stop them, and add them again with empty directories"
                );
            });
        }
    }

    /// Logs that a member responds, if it did not before (etcd:
    /// server/etcdserver/api/rafthttp/peer_status.go).
    fn log_active(&self, id: MemberId) {
        if self.active.lock().insert(id, true) != Some(true) {
            tracing::info!(peer_id = format!("{id:x}"), "peer became active");
        }
    }

    /// Logs that a member does not respond, if it did before. After this member's start, the others
    /// get time to start as well.
    fn log_inactive(&self, id: MemberId, error: &str) {
        let mut active = self.active.lock();
        if !active.contains_key(&id) && self.start.elapsed() < INITIAL_INTERVAL * INITIAL_CALLS {
            return;
        }
        if active.insert(id, false) != Some(false) {
            tracing::warn!(
                peer_id = format!("{id:x}"),
                error,
                "peer became inactive (message send to peer failed)"
            );
        }
    }

    /// Checks the response of a member, which can stop this member. Logs why the other member
    /// cannot take part in this cluster, if there is a reason.
    fn check_compatibility(&self, id: MemberId, response: &HelloResponse) {
        let history = check_hello(&self.replica, id, response);
        let local_engine = self.identity.engine();
        let peer_engine = &response.engine;

        if peer_engine != local_engine {
            let reason = format!(
                "it has --storage-engine={peer_engine} and this member --storage-engine={local_engine}: neither can bring the other \
                 up to date with a snapshot"
            );
            self.log_once(id, reason);
        } else if let Err(reason) = history {
            // The reason contains the current revisions, so it differs each time. Only the first
            // one is logged.
            if !self.replica.history.has_failed() && !self.logged_errors.lock().contains_key(&id) {
                self.log_once(id, reason);
            }
        } else {
            self.logged_errors.lock().remove(&id);
        }
    }

    fn log_once(&self, id: MemberId, reason: String) {
        let mut logged_errors = self.logged_errors.lock();
        if logged_errors.get(&id) != Some(&reason) {
            tracing::error!(
                member = format!("{id:x}"),
                error = reason,
                "a member does not belong to this cluster"
            );
            logged_errors.insert(id, reason);
        }
    }
}
