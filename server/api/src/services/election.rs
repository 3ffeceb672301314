//! The Election service (`server/etcdserver/api/v3election/election.go`): executes `Election` of
//! the Go package `client/v3/concurrency` on the server.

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

use super::Reply;
use super::lock_queue::{QueueClient, Queues, created_at, operation, prefix, revision};
use super::watch::WatchAuthorizer;
use crate::caller::{Authorizer, Credentials};
use crate::error::{self, RpcError};

pub(super) struct ElectionService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) queues: Arc<Queues>,
}

impl ElectionService {
    /// Returns when the caller's lease is the leader. If the lease is lost meanwhile, it returns an
    /// error; etcd returns success.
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
        if enqueued
            .value
            .take()
            .is_some_and(|current| current != request.value)
        {
            put_leader_value(&queue_client, &leader, request.value.clone()).await?;
        }
        // The wait has no limit, and must not use the budget for requests.
        drop(request);
        if !enqueued.is_first
            && queue_client
                .wait_for_turn(&enqueued.queue_key)
                .await?
                .is_none()
        {
            return Err(error::ELECTION_NOT_LEADER);
        }
        enqueued.queue_key.keep_until_lease_expires();
        Ok(EncodedMessage::encode(&CampaignResponse {
            header: enqueued.header,
            leader: Some(leader),
        }))
    }

    pub(super) async fn proclaim(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: ProclaimRequest = decode(message)?;
        let mut leader = request.leader.ok_or(error::ELECTION_LEADER_MISSING)?;
        let queue_client = QueueClient::new(&self.queues, credentials);
        leader.lease = queue_client.lease_or_grant(leader.lease).await?;
        let header = put_leader_value(&queue_client, &leader, request.value).await?;
        Ok(EncodedMessage::encode(&ProclaimResponse { header }))
    }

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

    /// Succeeds if the caller is no longer the leader.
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
        let range = (&queue[..], &prefix_end(&queue)[..]);
        let mut observer = ElectionObserver {
            authorizer: WatchAuthorizer::begin(&self.authorizer, credentials).await?,
            range,
            sink,
        };
        let send_leaders = async {
            loop {
                let response = queue_client.queue_head(&queue).await?;
                // The client has the permission. From now on its name is like the key of a watch,
                // and is not counted.
                drop(request.take());
                let leader = match response.kvs.into_iter().next() {
                    Some(leader) => Some((response.header, leader)),
                    None => self.first_put(&queue, revision(response.header)).await?,
                };
                if let Some((header, leader)) = leader {
                    self.watch_leader(header, leader, &mut observer).await?;
                }
            }
        };
        let authorizer = WatchAuthorizer::begin(&self.authorizer, credentials).await?;
        authorizer.run_while_authorized(range, send_leaders).await
    }

    /// Waits for the first key in an empty queue. Returns None if events may have been missed.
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

    /// Sends a leader and its values until its key is deleted.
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

struct ElectionObserver<'a> {
    authorizer: WatchAuthorizer<'a>,
    range: (&'a [u8], &'a [u8]),
    sink: &'a mut ResponseSink,
}

impl ElectionObserver<'_> {
    /// Checks the permission again, so that values that were written after its revocation are not
    /// sent.
    async fn send_leader(
        &mut self,
        header: Option<ResponseHeader>,
        kv: Option<KeyValue>,
    ) -> Result<(), RpcError> {
        self.authorizer.check_read(self.range).await?;
        let response = EncodedMessage::encode(&LeaderResponse { header, kv });
        self.sink.send(response).await;
        Ok(())
    }
}

/// Changes the value of a leader's key, if it is still the leader.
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
