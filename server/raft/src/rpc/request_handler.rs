//! Handles the frequent requests of other members, which arrive as frames over their connections:
//! entries, heartbeats, forwarded proposals, read indexes and lease requests.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::future::BoxFuture;
use metastore_member_id::MemberId;
use metastore_peer::{
    AppendFuture, AppendReply, Kind, PartialFrame, RequestHandler, ResponseFuture,
};
use metastore_proto::peerpb::{self, Refusal, propose_response, refusal::Reason};
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::{EntryPayload, LogIdOptionExt};
use prost::Message;

use crate::leadership::Event;
use crate::leadership_io::lost_leader::connection_ended;
use crate::lease_requests::{Leases, PrimaryLessor};
use crate::peer_check::hello::{call_hello, needs_hello};
use crate::peer_check::history::{Evidence, check_acknowledged, check_entries, check_leader};
use crate::peer_check::own_process::describe_process;
use crate::proposal::append::{AppendOutcome, append};
use crate::read::read_index::read_index;
use crate::replica::Replica;
use crate::replication::report;
use crate::rpc::heartbeat;
use crate::types::{Entry, Proposal, TypeConfig};
use crate::wire;

pub(crate) struct PeerRequestHandler {
    pub(crate) replica: Arc<Replica>,
    pub(crate) leases: Leases,
}

impl PeerRequestHandler {
    pub(crate) fn new(replica: &Arc<Replica>, leases: &Arc<dyn PrimaryLessor>) -> Self {
        Self {
            replica: replica.clone(),
            leases: Leases::new(leases.clone()),
        }
    }

    async fn dispatch(&self, kind: Kind, body: Bytes) -> Result<Vec<u8>, Refusal> {
        Ok(match kind {
            Kind::Heartbeat => {
                let mut response = self.append_entries(body, Kind::Heartbeat).await?.response;
                self.replica.shared.replication.add_faults(&mut response);
                response.encode_to_vec()
            }
            Kind::Ping => Vec::new(),
            // A member that has always been alone has no followers. The sender must have followed
            // this founder before the founder lost its data.
            Kind::Propose | Kind::ReadIndex | Kind::LeaseRenew | Kind::LeaseRemaining
                if self.replica.has_always_been_alone() =>
            {
                return Err(rejection(
                    Reason::Unavailable,
                    "the member has no followers",
                ));
            }
            Kind::Propose => self.propose(decode_request(body)?).await?.encode_to_vec(),
            // This kind of request also carries two other questions: which process this is, and
            // whether entries reach this member.
            Kind::ReadIndex => {
                let request: peerpb::ReadIndexRequest = decode_request(body)?;
                if request.asks_process {
                    self.identify()?.encode_to_vec()
                } else if let Some(query) = request.replication {
                    // This rare case is boxed, so that it does not enlarge the future of every
                    // request.
                    Box::pin(self.report_replication(query))
                        .await
                        .encode_to_vec()
                } else {
                    self.read_index(request).await.encode_to_vec()
                }
            }
            Kind::LeaseRenew => self
                .renew_lease(decode_request(body)?)
                .await
                .encode_to_vec(),
            Kind::LeaseRemaining => self
                .lease_remaining(decode_request(body)?)
                .await
                .encode_to_vec(),
            Kind::Append | Kind::Response | Kind::Error => {
                return Err(rejection(Reason::Malformed, "this frame is not a request"));
            }
        })
    }

    /// Handles a leader's request of the kind `Append` or `Heartbeat`.
    ///
    /// The requests must reach openraft in their order. The first poll of the future passes the
    /// request on, unless tokio suspends the task because it has run for too long without yielding.
    /// The connection polls the future with `OrderedStart`, which prevents that.
    fn append_entries(
        &self,
        body: Bytes,
        kind: Kind,
    ) -> impl Future<Output = Result<AppendReply, Refusal>> + Send + use<> {
        let replica = self.replica.clone();
        let is_heartbeat = matches!(kind, Kind::Heartbeat);

        async move {
            let mut request: peerpb::AppendRequest = decode_request(body)?;
            let is_question = request.is_question;
            let lacks_quorum = request.lacks_quorum;
            let evidence = if request.omits_history {
                Evidence::Omitted
            } else {
                Evidence::new(request.history.take(), request.origin)
            };
            let request = wire::from_append_request(request).map_err(|error| {
                tracing::warn!(error = %error, "rejected a malformed append request");
                rejection(Reason::Malformed, error)
            })?;

            // A removed member may have a higher term, and its log would replace entries that were
            // committed without it.
            let leader = request.vote.leader_id.voted_for;
            if replica.is_removed(leader) {
                return Err(rejection(Reason::Unavailable, MEMBER_REMOVED_MESSAGE));
            }
            if needs_hello(&replica, leader) {
                // This member was newly restored, and must first ask whether the leader has known
                // it before. The request loses its place in the order during that call, so the
                // leader must send it again.
                Box::pin(call_hello(&replica, leader)).await;
                return Err(rejection(Reason::Unavailable, JUST_RESTORED_MESSAGE));
            }

            let version = evidence.sender_version();
            let unavailable = |reason| rejection(Reason::Unavailable, reason);
            check_leader(&replica, request.vote, evidence).map_err(unavailable)?;
            check_entries(&replica, &request, version).map_err(unavailable)?;

            // A question only asks whether this member has an entry. Any other heartbeat names an
            // entry that this member has acknowledged.
            if is_heartbeat && !is_question {
                check_acknowledged(&replica, &request).map_err(unavailable)?;
                replica.shared.record(Event::QuorumReported {
                    vote: request.vote,
                    lacks_quorum,
                });
                let leader_committed = &replica.shared.replication.leader_committed;
                leader_committed.store(request.leader_commit.next_index(), Relaxed);
            }
            replica.shared.record(Event::LeaderContact(request.vote));

            if must_reject_for_space(&replica, &request) {
                let committed = request.leader_commit.next_index();
                replica.disk_space.record_rejection(committed);
                return Err(rejection(Reason::NoRoom, NO_SPACE_MESSAGE));
            }

            let result = if is_heartbeat {
                heartbeat::respond(&replica, request).await
            } else {
                let result = replica.raft.append_entries(request).await;
                result.map_err(|fatal| fatal.to_string())
            };
            let result = result.map_err(unavailable)?;

            // After a conflict the leader searches for the last common entry. That counts as
            // progress, so that this member is not taken for blocked.
            if !is_heartbeat && matches!(result, Err(AppendError::Conflict { .. })) {
                replica.shared.replication.arrivals.lock().record_conflict();
            }
            Ok(AppendReply {
                continues: result.is_ok(),
                response: wire::append_response(result),
            })
        }
    }

    /// Appends a proposal that a follower has forwarded, and waits until it is committed.
    async fn propose(
        &self,
        request: peerpb::ProposeRequest,
    ) -> Result<peerpb::ProposeResponse, Refusal> {
        use propose_response::Result as Answer;
        // An invalid proposal in the log would stop every member that applies it.
        let proposal = Proposal::decode_checked(request.entry);
        let proposal = proposal.map_err(|error| rejection(Reason::Malformed, error))?;

        let (result, id) = if self.replica.disk_space.rejects_proposal(&proposal) {
            (Answer::Full, None)
        } else if !self.replica.is_leader() {
            // This is checked here, because openraft would append entries long after it has lost
            // its quorum.
            (Answer::NotLeader, None)
        } else {
            // Members of earlier versions send no term.
            let term = match request.term {
                0 => self.replica.shared.leadership().term,
                term => term,
            };
            match append(&self.replica.raft, proposal, term).await {
                AppendOutcome::Committed(id) => (Answer::Committed, Some(wire::log_id(id))),
                AppendOutcome::Rejected => (Answer::NotLeader, None),
                AppendOutcome::Unknown | AppendOutcome::Stopped => (Answer::OutcomeUnknown, None),
            }
        };

        Ok(peerpb::ProposeResponse {
            result: result as i32,
            id,
            checks_term: true,
        })
    }

    /// Tells which process is at this end of the connection.
    fn identify(&self) -> Result<peerpb::ReadIndexResponse, Refusal> {
        let process = describe_process(&self.replica);
        if process.is_stopping {
            return Err(rejection(Reason::Unavailable, "the member stops"));
        }
        Ok(peerpb::ReadIndexResponse {
            process_id: process.id,
            synced: process.synced,
            ..Default::default()
        })
    }

    async fn report_replication(
        &self,
        query: peerpb::ReplicationQuery,
    ) -> peerpb::ReadIndexResponse {
        peerpb::ReadIndexResponse {
            replication: Some(report::respond(&self.replica, query).await),
            ..Default::default()
        }
    }

    /// Returns the commit index that a follower's read must wait for, or what the clients of this
    /// member can see, whichever the request asks for.
    async fn read_index(&self, request: peerpb::ReadIndexRequest) -> peerpb::ReadIndexResponse {
        if request.visible {
            return peerpb::ReadIndexResponse {
                visible: self.replica.visible.describe(),
                ..Default::default()
            };
        }
        let index = read_index(&self.replica).await;
        // The follower uses only the index.
        let id = index.map(|index| peerpb::LogId { term: 0, index });
        peerpb::ReadIndexResponse {
            leader: id.is_some(),
            id,
            ..Default::default()
        }
    }

    async fn renew_lease(&self, request: peerpb::LeaseRenewRequest) -> peerpb::LeaseRenewResponse {
        // If this member cannot answer as the primary lessor, the default response says that it
        // does not lead, and the sender tries again.
        let Ok(renewal) = self.leases.renew_locally(&self.replica, request.id).await else {
            return peerpb::LeaseRenewResponse::default();
        };
        peerpb::LeaseRenewResponse {
            leader: true,
            found: renewal.is_some(),
            ttl: renewal.map_or(0, |renewal| renewal.ttl),
            checkpointed: renewal.is_some_and(|renewal| renewal.checkpointed),
        }
    }

    async fn lease_remaining(
        &self,
        request: peerpb::LeaseRemainingRequest,
    ) -> peerpb::LeaseRemainingResponse {
        let replica = &self.replica;
        let id = request.id;
        let Ok(remaining) = self.leases.remaining_locally(replica, id).await else {
            return peerpb::LeaseRemainingResponse::default();
        };
        peerpb::LeaseRemainingResponse {
            leader: true,
            found: remaining.is_some(),
            remaining: remaining.unwrap_or(0),
        }
    }
}

impl RequestHandler for PeerRequestHandler {
    fn handle_request(self: Arc<Self>, kind: Kind, number: u64, request: Bytes) -> ResponseFuture {
        Box::pin(async move { (number, self.dispatch(kind, request).await) })
    }

    fn handle_append(&self, request: Bytes) -> AppendFuture {
        Box::pin(self.append_entries(request, Kind::Append))
    }

    fn append_arriving(&self, part: PartialFrame) {
        let log_end = self.replica.log.last();
        let arrivals = &self.replica.shared.replication.arrivals;
        arrivals.lock().record_part(log_end, part);
    }

    fn connection_ended(&self, member: MemberId) -> BoxFuture<'static, ()> {
        let replica = self.replica.clone();
        Box::pin(async move { connection_ended(&replica, member).await })
    }
}

pub(crate) const JUST_RESTORED_MESSAGE: &str = "the member was just restored";
/// Why proposals that need disk space are rejected.
pub(crate) const NO_SPACE_MESSAGE: &str = "no space left on device";
/// etcd's response to a removed member (`ErrMemberRemoved` of
/// `server/etcdserver/api/rafthttp/util.go`).
pub(crate) const MEMBER_REMOVED_MESSAGE: &str =
    "the member has been permanently removed from the cluster";

/// Returns whether a request contains entries for which there is no disk space. Other entries are
/// accepted, because without a new leader's first entry no member could serve linearizable reads.
fn must_reject_for_space(replica: &Replica, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let is_rejected = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(proposal) => replica.disk_space.rejects_proposal(proposal),
        _ => false,
    };
    replica.disk_space.is_full() && request.entries.iter().any(is_rejected)
}

fn decode_request<Q: Message + Default>(body: Bytes) -> Result<Q, Refusal> {
    Q::decode(body).map_err(|error| rejection(Reason::Malformed, error))
}

fn rejection(reason: Reason, text: impl ToString) -> Refusal {
    Refusal {
        reason: reason as i32,
        text: text.to_string(),
    }
}
