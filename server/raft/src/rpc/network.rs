//! Sends openraft's messages to other members: entries, heartbeats, vote requests and snapshots.
//! openraft creates one [`PeerNetwork`] for each target and purpose, and all of them share the
//! connections to that target.
//!
//! The log has its own connection, on which many requests are in flight and responses arrive in
//! order. Heartbeats must not wait behind a long append, so they use the connection for short
//! requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use metastore_member_id::MemberId;
use metastore_peer::{CallError, Malformed, PeerLinks, Peers};
use metastore_proto::peerpb::{self, refusal::Reason};
use openraft::anyerror::AnyError;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{LogIdOptionExt, OptionalSend, RaftNetworkFactory};

use crate::apply::history_recorder::HistoryRecorder;
use crate::leadership::Event;
use crate::rpc::heartbeat::HeartbeatSender;
use crate::rpc::known_entries::omit_known;
use crate::shared_state::SharedState;
use crate::snapshot::{self, Rejections, SnapshotCache, SnapshotData};
use crate::timeouts::Timeouts;
use crate::types::{PeerNode, TypeConfig};
use crate::wire;

type C = TypeConfig;

/// Pause after the log could not be sent to a member. It is short, so that a restarted member is
/// found within one election timeout.
const BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct NetworkFactory {
    peers: Arc<Peers>,
    shared: Arc<SharedState>,
    history: Arc<HistoryRecorder>,
    snapshot_cache: Arc<SnapshotCache>,
    timeouts: Timeouts,
}

impl NetworkFactory {
    pub(crate) fn new(
        peers: Arc<Peers>,
        shared: Arc<SharedState>,
        history: Arc<HistoryRecorder>,
        snapshot_cache: Arc<SnapshotCache>,
        timeouts: Timeouts,
    ) -> Self {
        Self {
            peers,
            shared,
            history,
            snapshot_cache,
            timeouts,
        }
    }

    fn network(&self, target: MemberId, node: &PeerNode) -> PeerNetwork {
        let links = self.peers.links(target, &node.peer_urls);
        PeerNetwork {
            target,
            links,
            peers: self.peers.clone(),
            shared: self.shared.clone(),
            history: self.history.clone(),
            snapshot_cache: self.snapshot_cache.clone(),
            heartbeats: None,
            has_accepted_history: false,
            matched_end: 0,
            snapshot_rejections: Rejections::default(),
        }
    }
}

impl RaftNetworkFactory<C> for NetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: MemberId, node: &PeerNode) -> PeerNetwork {
        self.network(target, node)
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, node: &PeerNode) -> PeerNetwork {
        let network = self.network(target, node);
        let control = network.links.control.clone();
        let shared = self.shared.clone();
        PeerNetwork {
            heartbeats: Some(HeartbeatSender::new(target, control, shared, self.timeouts)),
            ..network
        }
    }
}

pub(crate) struct PeerNetwork {
    target: MemberId,
    /// Set only on the network that sends heartbeats.
    heartbeats: Option<HeartbeatSender>,
    /// Whether the last heartbeat has succeeded. Until one has, each heartbeat carries this
    /// member's history.
    has_accepted_history: bool,
    /// The index after the last entry that the target has acknowledged. A network lasts for at most
    /// one term.
    matched_end: u64,
    snapshot_rejections: Rejections,
    links: PeerLinks,
    peers: Arc<Peers>,
    shared: Arc<SharedState>,
    history: Arc<HistoryRecorder>,
    snapshot_cache: Arc<SnapshotCache>,
}

impl PeerNetwork {
    /// Converts the error of a gRPC call. openraft pauses before it retries after `Unreachable`.
    fn failed(&self, status: &tonic::Status) -> RPCError<C> {
        let error = AnyError::error(format!("member {:x}: {}", self.target, status.message()));
        match status.code() {
            tonic::Code::Unavailable
            | tonic::Code::FailedPrecondition
            | tonic::Code::ResourceExhausted => RPCError::Unreachable(Unreachable::new(&error)),
            _ => RPCError::Network(NetworkError::new(&error)),
        }
    }

    fn call_error(&self, error: &CallError) -> RPCError<C> {
        let source = AnyError::error(format!("member {:x}: {error}", self.target));
        let is_unreachable = match error {
            CallError::NotSent(_) | CallError::Lost => true,
            CallError::Rejected(refusal) => refusal.reason() != Reason::Malformed,
            CallError::Malformed(_) => false,
        };
        if is_unreachable {
            RPCError::Unreachable(Unreachable::new(&source))
        } else {
            RPCError::Network(NetworkError::new(&source))
        }
    }

    /// Sends one heartbeat and returns its response.
    async fn send_heartbeat<S>(
        &mut self,
        mut input: S,
    ) -> Result<BoxStream<'_, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Unpin,
    {
        let request = input.next().await;
        let Some(heartbeats) = &mut self.heartbeats else {
            return Ok(futures::stream::empty().boxed());
        };
        let Some(request) = request else {
            return Ok(futures::stream::empty().boxed());
        };

        let history = if self.has_accepted_history {
            None
        } else {
            Some(self.history.report().into())
        };
        let request = wire::append_request(&request, self.shared.origin(), history);
        let response = heartbeats.send(request).await;

        self.has_accepted_history = response.is_ok();
        if let Ok(response) = &response {
            self.shared.replication.record_faults(self.target, response);
        }
        let response = self.append_result(response);
        Ok(futures::stream::iter([response]).boxed())
    }

    async fn send_snapshot(
        &mut self,
        vote: VoteOf<C>,
        snapshot: SnapshotOf<C, SnapshotData>,
    ) -> Result<SnapshotResponse<C>, tonic::Status> {
        let peer_metrics = self.peers.metrics(self.target);
        let transfer = peer_metrics
            .as_ref()
            .map(|peer_metrics| peer_metrics.states_sent.begin());
        let since = Instant::now();
        let remote_peer_id = format!("{:x}", self.target);
        let snapshot_index = snapshot.meta.last_log_id.next_index();

        let client = self.links.bulk.clone();
        let history = self.history.report();
        let cache = &self.snapshot_cache;
        let rejections = &mut self.snapshot_rejections;
        let sending = snapshot::send(
            client,
            self.target,
            vote,
            history,
            snapshot,
            cache,
            rejections,
        );
        let vote = sending.await?;

        let durations = &self.shared.group_metrics.state_sending;
        durations.observe_duration(since.elapsed());
        if let Some(transfer) = transfer {
            transfer.succeed();
        }
        tracing::info!(snapshot_index, remote_peer_id, "sent database snapshot");
        Ok(SnapshotResponse::new(vote))
    }

    /// Converts the response to entries or to a heartbeat for openraft.
    fn append_result(
        &mut self,
        response: Result<peerpb::AppendResponse, CallError>,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let response = response.map_err(|error| self.call_error(&error))?;
        let result = wire::from_append_response(response).map_err(|error| malformed(&error))?;
        match &result {
            Ok(matched) => self.matched_end = self.matched_end.max(matched.next_index()),
            // The member lacks an entry that it has acknowledged. The conflict is hidden from
            // openraft, which would forget the acknowledgement. So the next heartbeat still names
            // that entry, and shows the member its loss.
            Err(AppendError::Conflict { log_id, .. }) if log_id.index < self.matched_end => {
                return Err(self.failed(&tonic::Status::unavailable("it has lost entries")));
            }
            Err(_) => {}
        }
        Ok(result)
    }
}

fn malformed(error: &Malformed) -> RPCError<C> {
    RPCError::Network(NetworkError::new(error))
}

fn timed_out(operation: &str) -> RPCError<C> {
    RPCError::Network(NetworkError::new(&AnyError::error(format!(
        "{operation} timed out"
    ))))
}

impl NetStreamAppend<C> for PeerNetwork {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats.is_some() {
            return Box::pin(self.send_heartbeat(input));
        }

        Box::pin(async move {
            let shared = self.shared.clone();
            let origin = shared.origin();
            // Only the first request of a session carries this member's history.
            let mut unsent = Some(self.history.clone());
            let requests = input.map(move |request| {
                shared.record(Event::RequestSent);
                let history = unsent.take().map(|history| history.report().into());
                wire::append_request(&request, origin, history)
            });

            let requests = omit_known(requests, self.links.control.clone());
            let session = self.links.log.session(requests).await;
            let session = session.map_err(|error| self.call_error(&error))?;
            Ok(session
                .map(move |response| self.append_result(response))
                .boxed())
        })
    }
}

impl NetVote<C> for PeerNetwork {
    async fn vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let request = wire::vote_request(&rpc, self.history.report());
        match tokio::time::timeout(option.hard_ttl(), self.links.calls.vote(request)).await {
            Ok(Ok(response)) => {
                wire::from_vote_response(response.into_inner()).map_err(|error| malformed(&error))
            }
            Ok(Err(status)) => Err(self.failed(&status)),
            Err(_) => Err(timed_out("vote")),
        }
    }
}

impl NetSnapshot<C> for PeerNetwork {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<C>,
        snapshot: SnapshotOf<C, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let sending = async {
            let sent = self.send_snapshot(vote, snapshot).await;
            // After a rejection this pauses, because openraft would send the whole state again at
            // once.
            self.snapshot_rejections.wait().await;
            sent.map_err(|error| Unreachable::new(&AnyError::error(error)))
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => sent.map_err(StreamingError::Unreachable),
        }
    }
}

impl NetTransferLeader<C> for PeerNetwork {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let message = peerpb::TransferLeaderRequest {
            from: Some(wire::vote(request.from_leader())),
            to: request.to_node_id().get(),
            last: request.last_log_id().copied().map(wire::log_id),
        };
        match tokio::time::timeout(option.hard_ttl(), self.links.calls.transfer_leader(message))
            .await
        {
            Ok(Ok(_)) => Ok(Ok(())),
            Ok(Err(status)) => Err(self.failed(&status)),
            Err(_) => Err(timed_out("leader transfer")),
        }
    }
}

impl NetBackoff<C> for PeerNetwork {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}
