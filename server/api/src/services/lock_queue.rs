//! A queue of keys with a common prefix, ordered by their creation. The services Lock and Election
//! are built on it (`client/v3/concurrency/{key,mutex,election}.go`).
//!
//! A key consists of the prefix and the lease id in hexadecimal. Clients that implement the queue
//! themselves create the same keys, so they share one queue with the callers of these services. The
//! first key owns the lock or the leadership.
//!
//! Guarantees: a waiting client watches only its own key and the previous one, and leaves no key
//! behind when it disconnects. All keys are read and written with the permissions of the caller,
//! except when an abandoned key is deleted.
//!
//! The client SDK has the same algorithm in `concurrency/src/queue_key.rs`. The two cannot share
//! code: the SDK sends its requests through a client and must not depend on the server's crates,
//! whereas this module calls the handlers of its own member.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use metastore_grpc::decode;
use metastore_node::Node;
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::description::Described;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::response_op::Response as Answer;
use metastore_proto::etcdserverpb::watch_create_request::FilterType;
use metastore_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse,
    PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse,
    WatchCreateRequest,
};
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests::prefix_end;
use metastore_state_machine::ROOT_USER;
use metastore_watch::{StreamOptions, WatchResponse};
use prost::Message;
use tokio_util::sync::CancellationToken;

use super::kv::KvService;
use super::lease::LeaseService;
use crate::caller::{Authorizer, Credentials};
use crate::error::{self, RpcError};
use crate::unary_response::UnaryResponse;

/// TTL in seconds of a lease that the server grants to a caller without one (etcd:
/// defaultSessionTTL).
const LEASE_TTL: i64 = 60;

/// What all queues of a member share.
pub(super) struct Queues {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) kv: KvService,
    pub(super) lease: LeaseService,
    /// Ends all waits when the server stops.
    pub(super) stopping: CancellationToken,
}

/// Operates on queues on behalf of one caller, by calling the handlers of KV and Lease.
#[derive(Clone)]
pub(super) struct QueueClient {
    queues: Arc<Queues>,
    credentials: Credentials,
}

/// A key in a queue. Dropping this value deletes the key, so that a caller that disconnects or
/// fails leaves the queue. The key stays if it existed before and was already the first one, or
/// after [`QueueKey::keep_until_lease_expires`].
pub(super) struct QueueKey {
    queues: Arc<Queues>,
    prefix: Bytes,
    pub(super) key: Bytes,
    pub(super) lease: i64,
    /// The revision that created the key.
    pub(super) revision: i64,
    /// Whether dropping this value deletes the key.
    given_up_on_drop: bool,
}

/// The result of adding a key to the queue.
pub(super) struct Enqueued {
    pub(super) queue_key: QueueKey,
    pub(super) header: Option<ResponseHeader>,
    /// Whether there is no earlier key.
    pub(super) is_first: bool,
    /// The value of the key, if it already existed.
    pub(super) value: Option<Bytes>,
}

impl QueueClient {
    pub(super) fn new(queues: &Arc<Queues>, credentials: &Credentials) -> Self {
        Self {
            queues: queues.clone(),
            credentials: credentials.clone(),
        }
    }

    pub(super) fn txn(&self, request: &TxnRequest) -> Call<'_, TxnResponse> {
        call(
            &self.credentials,
            self.queues.kv.txn(&self.credentials, encode(request)),
        )
    }

    pub(super) fn delete_range(
        &self,
        request: &DeleteRangeRequest,
    ) -> Call<'_, DeleteRangeResponse> {
        let kv = &self.queues.kv;
        call(
            &self.credentials,
            kv.delete_range(&self.credentials, encode(request)),
        )
    }

    fn range(&self, request: &RangeRequest) -> Call<'_, RangeResponse> {
        call(
            &self.credentials,
            self.queues.kv.range(&self.credentials, encode(request)),
        )
    }

    /// Returns `lease`, or grants a new lease if `lease` is 0.
    pub(super) async fn lease_or_grant(&self, lease: i64) -> Result<i64, RpcError> {
        if lease != 0 {
            return Ok(lease);
        }
        let request = LeaseGrantRequest {
            ttl: LEASE_TTL,
            id: 0,
        };
        let granted: LeaseGrantResponse = call(
            &self.credentials,
            self.queues.lease.grant(&self.credentials, encode(&request)),
        )
        .await?;
        Ok(granted.id)
    }

    /// Adds a key to the end of the queue with `prefix`, or returns the existing key of the lease.
    pub(super) async fn enqueue(
        &self,
        prefix: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Enqueued, RpcError> {
        let queue_client = self.clone();
        // The task continues if the caller disconnects, because only its result shows which key
        // must be deleted.
        let task =
            tokio::spawn(async move { queue_client.try_enqueue(prefix, lease, value).await });
        task.await.map_err(RpcError::unknown)?
    }

    /// Puts the key unless it exists, and reads the first key of the queue, in one transaction.
    async fn try_enqueue(
        self,
        prefix: Bytes,
        lease: i64,
        value: Bytes,
    ) -> Result<Enqueued, RpcError> {
        let key = Bytes::from([&prefix[..], lease_hex(lease).as_bytes()].concat());
        let put = PutRequest {
            key: key.clone(),
            value,
            lease,
            ..Default::default()
        };
        let get_key = RangeRequest {
            key: key.clone(),
            ..Default::default()
        };
        let first = operation(Operation::RequestRange(head_request(&prefix)));
        let request = TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: vec![operation(Operation::RequestPut(put)), first.clone()],
            failure: vec![operation(Operation::RequestRange(get_key)), first],
        };
        let response = self.txn(&request).await?;

        // Response 0 has the caller's key if it existed. Response 1 has the first key of the queue.
        let first_kv = |index: usize| match response
            .responses
            .get(index)
            .and_then(|response_op| response_op.response.as_ref())
        {
            Some(Answer::ResponseRange(range)) => range.kvs.first(),
            _ => None,
        };

        let existing = first_kv(0);
        let revision = existing.map_or_else(
            || revision(response.header),
            |existing| existing.create_revision,
        );
        let is_first = first_kv(1).is_none_or(|first| first.create_revision == revision);

        Ok(Enqueued {
            value: existing.map(|existing| existing.value.clone()),
            queue_key: QueueKey {
                queues: self.queues,
                prefix,
                key,
                lease,
                revision,
                // `succeeded` means that this call has created the key. A key that existed before
                // and is the first one already holds the lock, which a failure of this call must
                // not release.
                given_up_on_drop: response.succeeded || !is_first,
            },
            header: response.header,
            is_first,
        })
    }

    /// Returns the first key of the queue with `prefix`.
    pub(super) async fn queue_head(&self, prefix: &Bytes) -> Result<RangeResponse, RpcError> {
        self.range(&head_request(prefix)).await
    }

    /// Waits until all keys before `queue_key` are deleted. Returns the header of the read which
    /// confirms that `queue_key` still exists then, or `None` if `queue_key` itself was deleted.
    pub(super) async fn wait_for_turn(
        &self,
        queue_key: &QueueKey,
    ) -> Result<Option<ResponseHeader>, RpcError> {
        let predecessors = RangeRequest {
            max_create_revision: queue_key.revision - 1,
            sort_order: SortOrder::Descend.into(),
            ..head_request(&queue_key.prefix)
        };

        loop {
            let response = self.range(&predecessors).await?;
            let Some(predecessor) = response.kvs.first() else {
                break;
            };
            let read_revision = revision(response.header);
            if !self
                .wait_for_predecessor(queue_key, predecessor, read_revision)
                .await?
            {
                return Ok(None);
            }
        }

        let request = RangeRequest {
            key: queue_key.key.clone(),
            ..Default::default()
        };
        let response = self.range(&request).await?;
        match response.kvs.first() {
            Some(kv) if kv.create_revision == queue_key.revision => Ok(response.header),
            _ => Ok(None),
        }
    }

    /// Waits until `predecessor` or `queue_key` is deleted after `revision`. Returns false if
    /// `queue_key` was deleted, and true if the caller must look at the queue again.
    async fn wait_for_predecessor(
        &self,
        queue_key: &QueueKey,
        predecessor: &KeyValue,
        revision: i64,
    ) -> Result<bool, RpcError> {
        let mut stream = self
            .queues
            .node
            .watchable()
            .stream(StreamOptions::default());
        let mut watch = |key: &Bytes| {
            let created = stream.create(WatchCreateRequest {
                key: key.clone(),
                start_revision: revision + 1,
                filters: vec![FilterType::Noput.into()],
                ..Default::default()
            });
            created.map_err(RpcError::unknown)
        };
        watch(&predecessor.key)?;
        let own_watch = watch(&queue_key.key)?.watch_id;

        let response = tokio::select! {
            response = stream.next() => response,
            () = self.queues.stopping.cancelled() => return Err(error::STOPPED),
        };
        // Only an event of the own watch shows that `queue_key` was deleted. After an event of the
        // predecessor the caller looks again, and also after a response without events, which means
        // that an event may have been missed.
        Ok(!matches!(response, WatchResponse::Events { watch_id, .. } if watch_id == own_watch))
    }
}

type Call<'a, R> = BoxFuture<'a, Result<R, RpcError>>;

fn encode(request: &impl Message) -> Bytes {
    request.encode_to_vec().into()
}

/// Runs the handler of a method that checks the permissions itself, and decodes its response.
///
/// An error of etcd loses its code and becomes `Unknown`. The same happens in etcd, where a client
/// inside the server executes the request.
fn call<'a, R: Message + Default + Described + 'a>(
    credentials: &'a Credentials,
    handler: impl Future<Output = Result<impl Into<UnaryResponse> + Send, RpcError>> + Send + 'a,
) -> Call<'a, R> {
    Box::pin(async {
        match handler.await {
            Ok(response) => {
                let (message, _reservation) =
                    response.into().into_whole(&credentials.connection).await?;
                Ok(decode(message.message())?)
            }
            Err(rpc_error) if error::ALL.contains(&rpc_error) => {
                Err(RpcError::unknown(rpc_error.text()))
            }
            Err(rpc_error) => Err(rpc_error),
        }
    })
}

impl QueueKey {
    /// Keeps the key when this value is dropped. It then stays until the client deletes it, or its
    /// lease ends.
    pub(super) fn keep_until_lease_expires(mut self) {
        self.given_up_on_drop = false;
    }
}

impl Drop for QueueKey {
    fn drop(&mut self) {
        // Without a runtime the process is exiting, and the key is deleted with its lease.
        if self.given_up_on_drop
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let queues = self.queues.clone();
            let key = self.key.clone();
            runtime.spawn(delete_key(queues, key, self.lease, self.revision));
        }
    }
}

/// Deletes an abandoned key, if it is still the one that was created at `revision`. The deletion is
/// executed as root: the caller was allowed to create the key, but its credentials may be invalid
/// now.
async fn delete_key(queues: Arc<Queues>, key: Bytes, lease: i64, revision: i64) {
    let delete = DeleteRangeRequest {
        key: key.clone(),
        ..Default::default()
    };
    let request = Request::Txn(TxnRequest {
        compare: vec![created_at(&key, revision)],
        success: vec![operation(Operation::RequestDeleteRange(delete))],
        failure: Vec::new(),
    });
    let command = Command {
        caller: Some(queues.authorizer.caller_for_user(ROOT_USER)),
        request: Some(request),
    };

    // If the lease is gone, the key was deleted with it. As in etcd, a failed deletion is not
    // retried, because the same lease may have acquired the lock again with this key. The key is
    // then deleted with its lease.
    if queues.node.view().lease(lease).is_some()
        && let Err(error) = queues.node.propose(command).await
    {
        tracing::debug!(%error, "failed to delete a lock key; it is deleted when its lease expires");
    }
}

/// Formats a lease id in hexadecimal like Go, which writes a negative id with a minus sign.
fn lease_hex(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// Creates a compare that is true if the key was created at `revision`; 0 stands for a missing key.
pub(super) fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Default::default()
    }
}

pub(super) fn operation(request: Operation) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Returns the prefix of the keys in the queue `name`, which is the name followed by a slash.
pub(super) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Creates the request for the first key of the queue with `prefix`, which ends with a slash.
fn head_request(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_target: SortTarget::Create.into(),
        sort_order: SortOrder::Ascend.into(),
        ..Default::default()
    }
}
