//! The handlers of the Lock service (`server/etcdserver/api/v3lock/lock.go`). They execute `Mutex`
//! of the Go package `client/v3/concurrency` on the server.
//!
//! Each caller puts a key with its lease into a queue below the name of the lock. The oldest key
//! holds the lock.

use std::sync::Arc;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, decode};
use metastore_proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse};
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::lock_queue::{QueueClient, Queues, prefix};
use super::reply::Reply;
use crate::caller::Credentials;
use crate::error;

pub(super) struct LockService(pub(super) Arc<Queues>);

impl LockService {
    /// Returns when the caller's lease has the lock. Callers get it in the order of their requests.
    pub(super) async fn lock(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: LockRequest = decode(message)?;
        let queue_client = QueueClient::new(&self.0, credentials);
        let lease = queue_client.lease_or_grant(request.lease).await?;
        let enqueued = queue_client
            .enqueue(prefix(&request.name), lease, Bytes::new())
            .await?;

        // The wait has no time limit, so the request must not stay in the budget for requests.
        drop(request);
        let header = if enqueued.is_first {
            enqueued.header
        } else {
            queue_client.wait_for_turn(&enqueued.queue_key).await?
        };

        // There is no header if the caller's key was deleted while it waited.
        let response = LockResponse {
            header: Some(header.ok_or(error::MUTEX_SESSION_EXPIRED)?),
            key: enqueued.queue_key.key.clone(),
        };
        // Without this call, dropping `enqueued` would delete the key, as it does after each error
        // above.
        enqueued.queue_key.keep_until_lease_expires();
        Ok(EncodedMessage::encode(&response))
    }

    /// Releases a lock by deleting its key. This also succeeds if the key is already deleted.
    pub(super) async fn unlock(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let UnlockRequest { key } = decode(message)?;
        let delete = DeleteRangeRequest {
            key,
            ..Default::default()
        };
        let queue_client = QueueClient::new(&self.0, credentials);
        let DeleteRangeResponse { header, .. } = queue_client.delete_range(&delete).await?;
        Ok(EncodedMessage::encode(&UnlockResponse { header }))
    }
}
