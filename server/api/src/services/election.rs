//! The handlers of the Election service (`server/etcdserver/api/v3election/election.go`). They
//! execute `Election` of the Go package `client/v3/concurrency` on the server.
//!
//! Each candidate has a key with its lease in a queue below the name of the election. The candidate
//! with the oldest key is the leader, and the value of that key is what it proclaims. These
//! elections are between clients, and have nothing to do with raft's leader.

use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, ResponseSink, decode};
use metastore_node::Node;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{
    self, DeleteRangeRequest, PutRequest, ResponseHeader, TxnRequest, TxnResponse,
    WatchCreateRequest,
};
use metastore_proto::mvccpb::event::EventType;
use metastore_proto::mvccpb::{Event, KeyValue};
use metastore_proto::requests::prefix_end;
use metastore_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use metastore_watch::{StreamOptions, WatchResponse, WatchStream};
use prost::Message;

use super::lock_queue::{QueueClient, Queues, created_at, operation, prefix, revision};
use super::reply::Reply;
use super::watch::WatchAuthorizer;
use crate::caller::{Authorizer, Credentials};
use crate::error::{self, RpcError};

pub(super) struct ElectionService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) queues: Arc<Queues>,
}

impl ElectionService {
    /// Adds the caller as a candidate, and returns when it is the leader. If its lease is lost
    /// meanwhile, the caller gets an error; etcd returns success.
    pub(super) async fn campaign(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: CampaignRequest = decode(message)?;
        let queue_client = QueueClient::new(&self.queues, credentials);
        let lease = queue_client.lease_or_grant(request.lease).await?;
        let queue = prefix(&request.name);
        let mut enqueued = queue_client
            .enqueue(queue, lease, request.value.clone())
            .await?;

        let leader = LeaderKey {
            name: Bytes::copy_from_slice(&request.name),
            key: enqueued.queue_key.key.clone(),
            rev: enqueued.queue_key.revision,
            lease,
        };

        // If the lease already had a key with another value, that key gets the new value.
        if enqueued
            .value
            .take()
            .is_some_and(|current| current != request.value)
        {
            put_leader_value(&queue_client, &leader, request.value.clone()).await?;
        }

        // The wait has no time limit, so the request must not stay in the budget for requests.
        drop(request);
        // `wait_for_turn` returns `None` if the caller's key was deleted while it waited, for
        // example with its lease.
        if !enqueued.is_first
            && queue_client
                .wait_for_turn(&enqueued.queue_key)
                .await?
                .is_none()
        {
            return Err(error::ELECTION_NOT_LEADER);
        }

        // Without this call, dropping `enqueued` would delete the key, as it does after each error
        // above.
        enqueued.queue_key.keep_until_lease_expires();
        Ok(EncodedMessage::encode(&CampaignResponse {
            header: enqueued.header,
            leader: Some(leader),
        }))
    }

    /// Changes the value of the leader's key.
    pub(super) async fn proclaim(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: ProclaimRequest = decode(message)?;
        let mut leader = request.leader.ok_or(error::ELECTION_LEADER_MISSING)?;
        let queue_client = QueueClient::new(&self.queues, credentials);
        leader.lease = queue_client.lease_or_grant(leader.lease).await?;
        let header = put_leader_value(&queue_client, &leader, request.value).await?;
        Ok(EncodedMessage::encode(&ProclaimResponse { header }))
    }

    /// Returns the key and the value of the current leader.
    pub(super) async fn leader(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: LeaderRequest = decode(message)?;
        let queue_client = QueueClient::new(&self.queues, credentials);
        let response = queue_client.queue_head(&prefix(&request.name)).await?;
        let leader = response.kvs.into_iter().next();
        Ok(EncodedMessage::encode(&LeaderResponse {
            header: response.header,
            kv: Some(leader.ok_or(error::ELECTION_NO_LEADER)?),
        }))
    }

    /// Deletes the leader's key. This also succeeds if the caller is no longer the leader.
    pub(super) async fn resign(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: ResignRequest = decode(message)?;
        let leader = request.leader.ok_or(error::ELECTION_LEADER_MISSING)?;
        let delete = DeleteRangeRequest {
            key: leader.key.clone(),
            ..Default::default()
        };
        let request = TxnRequest {
            compare: vec![created_at(&leader.key, leader.rev)],
            success: vec![operation(Operation::RequestDeleteRange(delete))],
            failure: Vec::new(),
        };

        let queue_client = QueueClient::new(&self.queues, credentials);
        let TxnResponse { header, .. } = queue_client.txn(&request).await?;
        Ok(EncodedMessage::encode(&ResignResponse { header }))
    }

    /// Sends the current leader, then each new leader and each new value. If they change faster
    /// than the client reads, intermediate ones may be skipped, but never the last one.
    pub(super) async fn observe(
        &self,
        credentials: &Credentials,
        message: Bytes,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let request: LeaderRequest = decode(message)?;
        let queue_client = QueueClient::new(&self.queues, credentials);
        let queue = prefix(&request.name);
        let mut request = Some(request);
        let queue_end = prefix_end(&queue);
        let mut observer = ElectionObserver {
            authorizer: WatchAuthorizer::begin(&self.authorizer, credentials).await?,
            key: &queue,
            range_end: &queue_end,
            sink,
        };

        let send_leaders = async {
            loop {
                let response = queue_client.queue_head(&queue).await?;
                // The read has shown that the client has the permission. From now on the name of
                // the election is treated like the key of a watch, which does not count in the
                // budget for requests.
                drop(request.take());

                // If there is no candidate, the first one that arrives is the leader. If events
                // were missed, the loop reads the queue again.
                let leader = match response.kvs.into_iter().next() {
                    Some(leader) => Some((response.header, leader)),
                    None => self.first_put(&queue, revision(response.header)).await?,
                };
                if let Some((header, leader)) = leader {
                    self.watch_leader(header, leader, &mut observer).await?;
                }
            }
        };

        // A second authorizer ends the stream when the permission is revoked, even if nothing is
        // being sent.
        let authorizer = WatchAuthorizer::begin(&self.authorizer, credentials).await?;
        authorizer
            .run_while_authorized(&queue, &queue_end, send_leaders)
            .await
    }

    /// Waits for the first key that is put into an empty queue after the revision `since`. Returns
    /// `None` if events may have been missed.
    async fn first_put(
        &self,
        queue: &Bytes,
        since: i64,
    ) -> Result<Option<(Option<ResponseHeader>, KeyValue)>, RpcError> {
        let mut stream = self.open_watch(queue.clone(), prefix_end(queue), since)?;
        while let Some((_, events)) = events(&mut stream).await? {
            let put = events.into_iter().find(|event| !is_deletion(event));
            if let Some(leader) = put.and_then(|event| event.kv) {
                let header = self.node.header(leader.mod_revision);
                return Ok(Some((Some(header), leader)));
            }
        }
        Ok(None)
    }

    /// Sends a leader and then each of its new values, until its key is deleted or events may have
    /// been missed.
    async fn watch_leader(
        &self,
        header: Option<ResponseHeader>,
        leader: KeyValue,
        observer: &mut ElectionObserver<'_>,
    ) -> Result<(), RpcError> {
        let mut stream = self.open_watch(leader.key.clone(), Bytes::new(), revision(header))?;
        observer.send_leader(header, Some(leader)).await?;

        while let Some((revision, events)) = events(&mut stream).await? {
            for event in events {
                if is_deletion(&event) {
                    return Ok(());
                }
                let header = Some(self.node.header(revision));
                observer.send_leader(header, event.kv).await?;
            }
        }
        Ok(())
    }

    /// Creates a watch for events after revision `since`.
    fn open_watch(&self, key: Bytes, end: Bytes, since: i64) -> Result<WatchStream, RpcError> {
        let mut stream = self.node.watchable().stream(StreamOptions::default());
        let watch = WatchCreateRequest {
            key,
            range_end: end,
            start_revision: since + 1,
            ..Default::default()
        };
        stream.create(watch).map_err(RpcError::unknown)?;
        Ok(stream)
    }
}

/// The client of an `Observe` stream.
struct ElectionObserver<'a> {
    authorizer: WatchAuthorizer<'a>,
    /// The range of the election's queue, which the client must be allowed to read.
    key: &'a [u8],
    range_end: &'a [u8],
    sink: &'a mut ResponseSink,
}

impl ElectionObserver<'_> {
    /// Sends a leader's key and value. The permission is checked again first, so that the client
    /// gets no value that was written after the permission was revoked.
    async fn send_leader(
        &mut self,
        header: Option<ResponseHeader>,
        kv: Option<KeyValue>,
    ) -> Result<(), RpcError> {
        self.authorizer.check_read(self.key, self.range_end).await?;
        let response = EncodedMessage::encode(&LeaderResponse { header, kv });
        self.sink.send(response).await;
        Ok(())
    }
}

/// Changes the value of a leader's key. Fails if that key no longer exists.
async fn put_leader_value(
    queue_client: &QueueClient,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, RpcError> {
    let put = PutRequest {
        key: leader.key.clone(),
        value,
        lease: leader.lease,
        ..Default::default()
    };
    let request = TxnRequest {
        compare: vec![created_at(&leader.key, leader.rev)],
        success: vec![operation(Operation::RequestPut(put))],
        failure: Vec::new(),
    };

    let response = queue_client.txn(&request).await?;
    if response.succeeded {
        Ok(response.header)
    } else {
        Err(error::ELECTION_NOT_LEADER)
    }
}

/// Returns the next events of a watch and their revision, or None if events may have been missed.
async fn events(stream: &mut WatchStream) -> Result<Option<(i64, Vec<Event>)>, RpcError> {
    let WatchResponse::Events {
        revision, events, ..
    } = stream.next().await
    else {
        return Ok(None);
    };
    let response =
        etcdserverpb::WatchResponse::decode(&events.to_vec()[..]).map_err(RpcError::unknown)?;
    Ok(Some((revision, response.events)))
}

fn is_deletion(event: &Event) -> bool {
    event.r#type == EventType::Delete as i32
}
