//! The gRPC service for other members. It handles the rare and the long calls, such as Hello, votes
//! and snapshots. Entries, heartbeats and proposals use a connection of frames instead.

use std::sync::Arc;
use std::time::Duration;

use metastore_member_id::MemberId;
use metastore_mvcc::Store;
use metastore_peer::Sender;
use metastore_proto::peerpb;
use metastore_proto::peerpb::peer_server::Peer;
use openraft::raft::{TransferLeaderRequest, VoteResponse};
use tonic::{Request, Response, Status, Streaming};

use crate::membership::progress::confirmed_progress;
use crate::peer_check::admission::{admit, record_progress};
use crate::peer_check::hello::may_follow;
use crate::peer_check::history::{Evidence, check_candidate, check_report, has_history_of_cluster};
use crate::peer_check::own_process::{check_stand_in, describe_process, report_calling_twin};
use crate::read::read_index::run_read_index;
use crate::replica::Replica;
use crate::rpc::local_member::LocalMemberInfo;
use crate::rpc::prober::PeerProber;
use crate::rpc::query;
use crate::rpc::request_handler::{
    JUST_RESTORED_MESSAGE, MEMBER_REMOVED_MESSAGE, NO_SPACE_MESSAGE,
};
use crate::rpc::snapshot_receiver::SnapshotReceiver;
use crate::timeouts::SYNC_STALL_TIMEOUT;
use crate::wire;

/// Maximum time for which a joining member waits until this member has the latest list of members.
/// It is half of the joining member's timeout.
const MAX_CATCH_UP_TIME: Duration = Duration::from_secs(5);

pub(crate) struct PeerService {
    pub(crate) replica: Arc<Replica>,
    pub(crate) identity: Arc<dyn LocalMemberInfo>,
    pub(crate) receiver: Arc<SnapshotReceiver>,
    pub(crate) store: Store,
    pub(crate) prober: Arc<PeerProber>,
}

impl PeerService {
    /// Rejects a call if another process than its sender counts as the member that it names, as
    /// after a machine was cloned. A call that names no sender is accepted.
    async fn admit(&self, sender: Option<Sender>) -> Result<(), Status> {
        match sender {
            Some(sender) => admit(&self.replica, sender).await,
            None => Ok(()),
        }
    }

    /// Checks the history and the process that the sender of a Hello request reports, and the
    /// stand-in that it has accepted for this member.
    fn check_caller(&self, sender: Option<Sender>, request: peerpb::HelloRequest) {
        let id = MemberId::new(request.member_id);
        let Some(report) = request.history else {
            return;
        };
        // A difference does not fail the call, because the response lets the caller find the same
        // difference.
        if let Err(error) = check_report(&self.replica, id, None, *report) {
            self.prober.report_other_cluster(id, &error);
            return;
        }

        if let Some(sender) = sender {
            let process = request.process.unwrap_or_default();
            record_progress(&self.replica, sender, process);
        }
        if let Some(stand_in) = &request.stand_in {
            // The result is not needed: the response tells the caller if this member stops.
            let _ = check_stand_in(&self.replica, id, stand_in);
        }
    }
}

fn sender_of<T>(request: &Request<T>) -> Option<Sender> {
    Sender::of_request(request.metadata().as_ref(), request.extensions())
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn hello(
        &self,
        request: Request<peerpb::HelloRequest>,
    ) -> Result<Response<peerpb::HelloResponse>, Status> {
        let sender = sender_of(&request);
        let request = request.into_inner();
        // A request without a history is only a query, and needs no admission. To admit a process,
        // a member calls the URLs of that process. That call names no sender, so two members that
        // admit each other do not wait for each other.
        if request.history.is_some() {
            self.admit(sender).await?;
        }

        let peer_id = MemberId::new(request.member_id);
        self.prober.peer_contacted(&request);
        report_calling_twin(&self.replica, &request);
        self.check_caller(sender, request);

        let history = self.replica.recorder.report();
        // The log is asked rather than openraft, which waits while a vote is synced.
        let last = self.replica.log.last();
        let syncs = self.replica.log.metrics();
        let sync_time = syncs.last_sync_time().max(syncs.running_sync_time());
        let initialized = last.is_some() || self.replica.log.vote().is_some();

        Ok(Response::new(peerpb::HelloResponse {
            cluster_id: self.replica.peers.cluster_id(),
            member_id: self.replica.shared.member_id.get(),
            initialized,
            engine: self.identity.engine().to_owned(),
            version: self.identity.version().to_owned(),
            asker_known: self.identity.has_published(peer_id),
            knows_leader: !self.replica.is_without_leader(),
            damage: self.replica.shared.damage.severity() as u32,
            has_room: !self.replica.disk_space.is_full(),
            asker_removed: self.replica.shared.members().is_removed(peer_id.get()),
            asker_votes: self.replica.may_vote(peer_id),
            last: last.map(wire::log_id),
            origin: history.origin,
            history: Some(history.into()),
            process: Some(describe_process(&self.replica)),
            stand_in: self.replica.admissions.stand_in(peer_id),
            sync_millis: u64::try_from(sync_time.as_millis()).unwrap_or(u64::MAX),
            ..peerpb::HelloResponse::with_levels(self.prober.levels.refresh())
        }))
    }

    async fn vote(
        &self,
        request: Request<peerpb::VoteRequest>,
    ) -> Result<Response<peerpb::VoteResponse>, Status> {
        self.admit(sender_of(&request)).await?;

        let mut request = request.into_inner();
        let replica = &self.replica;
        let pre_vote = request.pre_vote;
        let evidence = Evidence::new(request.history.take(), request.origin);
        let is_transfer = request.leadership_transfer;
        let mut request = wire::from_vote_request(request)?;
        let candidate = request.vote.leader_id.voted_for;

        // A removed member whose vote still counts may be the only one that can lead.
        if replica.is_removed(candidate) {
            return Err(Status::failed_precondition(MEMBER_REMOVED_MESSAGE));
        }
        // A newly restored member first asks whether the candidate has known it before its restore.
        if !may_follow(replica, candidate).await {
            return Err(Status::failed_precondition(JUST_RESTORED_MESSAGE));
        }
        check_candidate(replica, candidate, evidence).map_err(Status::failed_precondition)?;

        // A member that still has a leader grants no vote, unless that leader transfers leadership.
        let is_free = is_transfer || replica.is_without_leader();
        // Only earlier versions send a pre-vote. That and a refusal change nothing, so both are
        // answered without openraft.
        let response = if pre_vote || !is_free {
            let vote = replica.vote();
            let last = replica.log.last();
            let is_granted = is_free && request.last_log_id >= last && request.vote >= vote;
            VoteResponse::new(vote, last, is_granted)
        } else {
            // This makes openraft ignore its own lease for the leader, which is far longer than an
            // election timeout.
            request.leadership_transfer_from = replica.log.vote();
            let response = replica.raft.vote(request).await;
            response.map_err(|error| Status::unavailable(error.to_string()))?
        };
        Ok(Response::new(wire::vote_response(&response)))
    }

    async fn hash_kv(
        &self,
        request: Request<peerpb::HashKvRequest>,
    ) -> Result<Response<peerpb::HashKvResponse>, Status> {
        let revision = request.into_inner().revision;
        let response = query::hash_kv_response(self.store.clone(), revision).await?;
        // If the histories differ, this member is the one to stop. Its hash would raise an alarm on
        // the others, or keep them from starting. A member that has always been alone cannot share
        // a history with any caller.
        if self.replica.has_always_been_alone() || !has_history_of_cluster(&self.replica) {
            return Err(Status::failed_precondition(
                "the member has another history",
            ));
        }
        Ok(Response::new(response))
    }

    async fn transfer_leader(
        &self,
        request: Request<peerpb::TransferLeaderRequest>,
    ) -> Result<Response<peerpb::TransferLeaderResponse>, Status> {
        self.admit(sender_of(&request)).await?;
        let request = request.into_inner();
        let last = request.last.map(wire::from_log_id);
        let from = wire::from_vote(request.from)?;
        let message = TransferLeaderRequest::new(from, MemberId::new(request.to), last);
        let result = self.replica.raft.handle_transfer_leader(message).await;
        let result = result.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(peerpb::TransferLeaderResponse {
            accepted: result.is_ok(),
            reason: result.map_or_else(|error| error.to_string(), |()| String::new()),
        }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<peerpb::SnapshotChunk>>,
    ) -> Result<Response<peerpb::SnapshotResponse>, Status> {
        let sender = sender_of(&request);
        self.admit(sender).await?;

        let sender = sender.map(|sender| sender.member);
        if let Some(sender) = sender
            && !may_follow(&self.replica, sender).await
        {
            return Err(Status::failed_precondition(JUST_RESTORED_MESSAGE));
        }

        let peer_metrics = sender.and_then(|id| self.replica.peers.metrics(id));
        let transfer = peer_metrics
            .as_ref()
            .map(|peer_metrics| peer_metrics.states_received.begin());
        let vote = self
            .receiver
            .receive(&self.replica, request.into_inner())
            .await?;

        if let Some(transfer) = transfer {
            transfer.succeed();
        }
        Ok(Response::new(peerpb::SnapshotResponse {
            vote: Some(wire::vote(&vote)),
        }))
    }

    async fn snapshot_progress(
        &self,
        request: Request<peerpb::SnapshotProgressRequest>,
    ) -> Result<Response<peerpb::SnapshotProgressResponse>, Status> {
        // After a response, the leader would retain its log until this member has synced the
        // snapshot. So a member whose sync hangs does not respond.
        if self.replica.log.metrics().running_sync_time() >= SYNC_STALL_TIMEOUT {
            return Err(Status::unavailable(
                "fdatasync has not returned on the receiver",
            ));
        }
        if self.replica.disk_space.is_full() {
            // The leader sends a snapshot only in place of committed entries that this member
            // lacks, so it has committed at least one more than this log has. That is recorded, so
            // that this member knows that it falls behind for lack of space.
            let committed = self.replica.log.length() + 1;
            self.replica.disk_space.record_rejection(committed);
            return Err(Status::resource_exhausted(NO_SPACE_MESSAGE));
        }

        let chunks = self.receiver.progress(request.into_inner().snapshot_id);
        Ok(Response::new(peerpb::SnapshotProgressResponse { chunks }))
    }

    async fn members(
        &self,
        _request: Request<peerpb::MembersRequest>,
    ) -> Result<Response<peerpb::MembersResponse>, Status> {
        // With the outdated list of a halted member, a joining member would take the id of the
        // member that it replaces.
        if self.replica.shared.damage.is_halted() {
            return Err(Status::unavailable(
                "the member applies no entries, so its list of members is outdated",
            ));
        }

        // The leader knows a newly added member first, so this member tries to catch up with it.
        let replica = &self.replica;
        let limit = replica.timeouts.call_timeout / 2 + replica.peers.longest_round_trip() * 4;
        let caught_up =
            tokio::time::timeout(limit.min(MAX_CATCH_UP_TIME), run_read_index(replica)).await;

        let members = self.replica.shared.members();
        Ok(Response::new(peerpb::MembersResponse {
            cluster_id: replica.peers.cluster_id(),
            members: members.iter().cloned().collect(),
            cluster_version: members.cluster_version().unwrap_or_default().to_owned(),
            newest: matches!(caught_up, Ok(Ok(_))),
        }))
    }

    async fn log_progress(
        &self,
        request: Request<peerpb::LogProgressRequest>,
    ) -> Result<Response<peerpb::LogProgressResponse>, Status> {
        let member = MemberId::new(request.into_inner().member_id);
        let progress = confirmed_progress(&self.replica, member).await;
        Ok(Response::new(peerpb::LogProgressResponse {
            leader: progress.is_some(),
            has: progress.map_or(0, |progress| progress.replicated),
            all: progress.map_or(0, |progress| progress.total),
        }))
    }
}
