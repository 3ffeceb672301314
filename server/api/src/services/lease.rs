//! The handlers of the Lease service (`server/etcdserver/api/v3rpc/lease.go`).
//!
//! Grants and revocations are proposed to raft. For renewals and remaining TTLs, the node asks the
//! leader.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use futures::future::{join_all, try_join};
use metastore_grpc::{
    EncodedMessage, RequestStream, ResponseSink, Status, decode, decode_streamed,
};
use metastore_node::{Error as NodeError, Node};
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseLeasesResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, ResponseHeader,
};
use metastore_state_machine::Response;
use tokio::sync::Semaphore;

use super::reply::{Reply, current_header};
use super::response_writer::ResponseWriter;
use super::write_submitter::WriteSubmitter;
use crate::caller::{Authorizer, Credentials};
use crate::error::{RpcError, unexpected_response_error};
use crate::metrics::Metrics;
use crate::trace::{self, Tracing};

/// The TTL in a response of `LeaseTimeToLive` for a lease that does not exist.
const LEASE_NOT_FOUND_TTL: i64 = -1;

/// When a renewal has to wait, up to this many further renewals of the same stream are executed
/// together with it, as a batch.
const MAX_BATCHED_RENEWALS: usize = 512;

/// Maximum number of batched renewals of all streams of this member. The value equals
/// `MAX_CONCURRENT_CALLS` in the crate `peer`, the number of requests of one follower that a leader
/// handles at the same time.
pub(super) const MAX_CONCURRENT_RENEWALS: usize = 1024;

#[derive(Clone)]
pub(super) struct LeaseService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) submitter: WriteSubmitter,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tracing: Tracing,
    /// Limits the renewals that are executed in batches.
    pub(super) renewals: Arc<Semaphore>,
}

/// The fields of a `LeaseKeepAliveResponse`. It has its own type because it is frequent, and
/// [`ResponseWriter`] encodes a header faster than prost does.
struct KeepAliveResponse {
    header: ResponseHeader,
    id: i64,
    ttl: i64,
}

impl KeepAliveResponse {
    fn encode(&self) -> EncodedMessage {
        const ID: u32 = 2;
        const TTL: u32 = 3;
        let writer = ResponseWriter::new(&self.header);
        writer.int(ID, self.id).int(TTL, self.ttl).finish()
    }
}

impl LeaseService {
    /// Grants a lease. Chooses an id if the request has none, and raises the TTL to this member's
    /// minimum.
    pub(super) async fn grant(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let mut request: LeaseGrantRequest = decode(message)?;
        while request.id == 0 {
            request.id = self.node.new_lease_id();
        }
        request.ttl = request.ttl.max(self.node.min_lease_ttl());

        let request = Request::LeaseGrant(request);
        if let Err(error) = self.authorizer.require_authenticated(credentials).await {
            // `reject` proposes nothing. It returns `error`, unless the store is too full for a new
            // lease: as in etcd, that error comes first. A revocation needs no space, so `revoke`
            // returns its error directly.
            return Err(self.submitter.reject(request, error).await);
        }

        let applied = self.submitter.propose(credentials, request, size).await?;
        let Response::LeaseGrant { id, ttl } = applied.response else {
            return Err(unexpected_response_error(&applied.response));
        };
        Ok(EncodedMessage::encode(&LeaseGrantResponse {
            header: Some(self.node.header(applied.revision)),
            id,
            ttl,
            error: String::new(),
        }))
    }

    pub(super) async fn revoke(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let request: LeaseRevokeRequest = decode(message)?;
        self.authorizer.require_authenticated(credentials).await?;
        let request = Request::LeaseRevoke(request);
        let applied = self.submitter.propose(credentials, request, size).await?;
        Ok(EncodedMessage::encode(&LeaseRevokeResponse {
            header: Some(self.node.header(applied.revision)),
        }))
    }

    /// Renews a lease for each request of the stream, and responds in the order of the requests.
    pub(super) async fn keep_alive(
        &self,
        credentials: &Credentials,
        request_stream: &mut RequestStream,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        while let Some(message) = request_stream.next().await.transpose() {
            let mut renewal = pin!(self.renew(credentials, message));
            // If a renewal has to wait, the requests that have already arrived are executed with
            // it.
            let response = if let Poll::Ready(response) = futures::poll!(renewal.as_mut()) {
                response?
            } else {
                let received = request_stream.take_received(MAX_BATCHED_RENEWALS);
                if !received.is_empty() {
                    Box::pin(self.renew_batch(credentials, renewal, received, sink)).await?;
                    continue;
                }
                renewal.await?
            };
            sink.feed(|| response.encode()).await;
        }
        Ok(())
    }

    /// Executes the `received` requests while the `first` one waits, so that they share its round
    /// trips to the leader and to the quorum. The responses are sent only when all renewals have
    /// ended. So a client that does not read cannot keep the permits of the semaphore `renewals`,
    /// which all streams share.
    async fn renew_batch(
        &self,
        credentials: &Credentials,
        first: impl Future<Output = Result<KeepAliveResponse, RpcError>>,
        received: Vec<Result<Bytes, Status>>,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let first = async { Ok::<_, RpcError>((first.await?, Instant::now())) };
        let others = async {
            // The semaphore is never closed.
            let _permits = self.renewals.acquire_many(received.len() as u32).await;
            let renew =
                async |message| Ok((self.renew(credentials, message).await?, Instant::now()));
            Ok(join_all(received.into_iter().map(renew)).await)
        };
        let (first, others) = try_join(first, others).await?;

        for result in std::iter::once(Ok::<_, RpcError>(first)).chain(others) {
            let (mut response, renewed) = result?;
            // The client counts the TTL from the arrival of the response, which may have waited for
            // a slower renewal. So the wait is subtracted. A positive TTL stays at least 1, because
            // 0 means that the lease is gone.
            let waited = renewed.elapsed().as_secs() as i64;
            response.ttl = (response.ttl - waited).max(response.ttl.min(1));
            sink.feed(|| response.encode()).await;
        }
        sink.flush().await;
        Ok(())
    }

    /// Executes one request of a stream of renewals. For a lease that no longer exists, the
    /// response has a TTL of 0.
    async fn renew(
        &self,
        credentials: &Credentials,
        message: Result<Bytes, Status>,
    ) -> Result<KeepAliveResponse, RpcError> {
        let LeaseKeepAliveRequest { id } = message
            .and_then(decode_streamed)
            .inspect_err(|status| self.metrics.stream_failed("lease-keepalive", status))?;

        // Read the header first, so that the response never shows a lease as existing at a revision
        // at which it was revoked.
        let header = current_header(&self.node);
        if self.node.view().is_auth_enabled() {
            Box::pin(self.authorize_renewal(credentials, id)).await?;
        }

        let span = self.tracing.span(|| trace::lease_renewal(id));
        let ttl = match trace::with_span(span.as_ref(), self.node.lease_renew(id)).await {
            Ok(ttl) => ttl,
            Err(NodeError::LeaseNotFound) => 0,
            Err(error) => return Err(error.into()),
        };
        Ok(KeepAliveResponse { header, id, ttl })
    }

    /// Rejects a caller that may not write all keys of the lease (etcd: `checkLeaseRenew`).
    async fn authorize_renewal(&self, credentials: &Credentials, id: i64) -> Result<(), RpcError> {
        self.authorizer.require_authenticated(credentials).await?;
        let caller = self.authorizer.caller(credentials).await?;
        Ok(self.node.view().check_lease_write(caller.as_ref(), id)?)
    }

    /// Returns the remaining TTL of a lease, and its keys if they are requested. The TTL of a lease
    /// that does not exist is -1.
    pub(super) async fn time_to_live(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let request: LeaseTimeToLiveRequest = decode(message)?;
        self.authorizer.require_authenticated(credentials).await?;

        let mut response = LeaseTimeToLiveResponse {
            id: request.id,
            ttl: LEASE_NOT_FOUND_TTL,
            ..Default::default()
        };
        if request.keys {
            // A deletion that is being applied detaches its keys from their leases one after
            // another, so the response could list only some keys although all of them still exist.
            // Therefore the entries that are already committed are applied first. This does not
            // wait for a deletion that is committed later, and neither does etcd's
            // `leaseTimeToLive`.
            self.node.wait_all_applied().await?;
        }

        match self.node.lease_remaining(request.id).await {
            Ok(seconds) => {
                let view = self.node.view();
                response.ttl = seconds;
                response.granted_ttl = view.lease(request.id).map_or(0, |lease| lease.ttl);
                if request.keys {
                    response.keys = self.readable_keys(credentials, request.id).await?;
                }
            }
            Err(NodeError::LeaseNotFound) => {}
            Err(error) => return Err(error.into()),
        }

        response.header = Some(current_header(&self.node));
        Ok(EncodedMessage::encode(&response))
    }

    /// Returns all keys of a lease, if the caller is allowed to read each of them.
    async fn readable_keys(
        &self,
        credentials: &Credentials,
        id: i64,
    ) -> Result<Vec<Bytes>, RpcError> {
        let caller = self.authorizer.caller(credentials).await?;
        let view = self.node.view();
        let keys = view.lease_keys(id).unwrap_or_default();
        let auth = view.auth();

        // The permission is checked for exactly the `keys` that are returned. A check by the id of
        // the lease would read its keys again, and they may have changed meanwhile.
        if auth.check_root(caller.as_ref()).is_err() {
            let allowed = |key: &[u8]| auth.check_read(caller.as_ref(), key, &[]);
            keys.iter().try_for_each(|key| allowed(key))?;
        }
        Ok(keys.into_iter().map(Bytes::from).collect())
    }

    /// Lists the ids of all leases. The caller must be allowed to read all keys of all leases.
    pub(super) async fn leases(&self, credentials: &Credentials, _: Bytes) -> Reply {
        self.authorizer.require_authenticated(credentials).await?;
        let caller = self.authorizer.caller(credentials).await?;
        let ids = self.node.lease_ids();
        for id in &ids {
            self.node.view().check_lease_read(caller.as_ref(), *id)?;
        }

        let ids = ids.into_iter();
        Ok(EncodedMessage::encode(&LeaseLeasesResponse {
            header: Some(current_header(&self.node)),
            leases: ids.map(|id| LeaseStatus { id }).collect(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::LeaseKeepAliveResponse;
    use prost::Message;

    use super::*;

    #[test]
    fn keepalive_responses_equal_those_of_prost() {
        for (id, ttl) in [(i64::MAX, 60), (-1, 0)] {
            let header = ResponseHeader {
                revision: 7,
                ..Default::default()
            };
            let encoded = KeepAliveResponse { header, id, ttl }.encode();
            let header = Some(header);
            let expected = LeaseKeepAliveResponse { header, id, ttl };
            assert_eq!(encoded.message(), expected.encode_to_vec());
        }
    }
}
