//! The KV service (`server/etcdserver/api/v3rpc/key.go`, `server/etcdserver/v3_server.go`).
//!
//! Guarantees: a put or a range of one key costs one decoding, one call of the member and one buffer for the response.

mod range;
mod txn;

use std::time::Instant;

use bytes::Bytes;
use metastore_proto::commandpb::Command;
use metastore_proto::commandpb::command::Request;
use metastore_state_machine::{AppliedCommand, Response};

use crate::caller::Credentials;
use crate::check;
use crate::client_api::ClientApi;
use crate::encoded::{EncodedMessage, ResponseWriter};
use crate::error::{self, RpcError};
use crate::grpc::{Method, decode};
use crate::metrics::RequestKind;

/// Tags of `PutResponse` and `DeleteRangeResponse`, except the header.
const PUT_PREV: u32 = 2;
const DELETED: u32 = 2;

impl ClientApi {
    /// KV.Put.
    pub(crate) async fn put(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let size = message.len();
        let request = Request::Put(decode(message)?);
        self.node.check_quota(&request).await?;
        if let Request::Put(put) = &request {
            check::put(put)?;
        }
        let applied = self
            .propose(credentials, RequestKind::Put, request, size)
            .await?;
        let header = self.node.header(applied.revision);
        match applied.response {
            Response::Put { prev } => Ok(ResponseWriter::new(&header)
                .embedded(PUT_PREV, prev.as_deref())
                .finish()),
            other => Err(unexpected_response_error(&other)),
        }
    }

    /// KV.DeleteRange.
    pub(crate) async fn delete_range(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let size = message.len();
        let request = decode(message)?;
        check::delete_range(&request)?;
        let request = Request::DeleteRange(request);
        let applied = self
            .propose(credentials, RequestKind::DeleteRange, request, size)
            .await?;
        let header = self.node.header(applied.revision);
        match applied.response {
            Response::DeleteRange { deleted, prev_kvs } => Ok(ResponseWriter::new(&header)
                .int(DELETED, deleted)
                .finish_with_pieces(prev_kvs.into_iter().map(Bytes::from).collect())),
            other => Err(unexpected_response_error(&other)),
        }
    }

    /// KV.Compact. With `physical`, the response is sent when the disk space is released.
    pub(crate) async fn compact(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Result<EncodedMessage, RpcError> {
        let size = message.len();
        let request: metastore_proto::etcdserverpb::CompactionRequest = decode(message)?;
        let physical = request.physical;
        let applied = self
            .propose(
                credentials,
                RequestKind::Compaction,
                Request::Compaction(request),
                size,
            )
            .await?;
        let Response::Compaction { done } = applied.response else {
            return Err(unexpected_response_error(&applied.response));
        };
        if physical {
            let (sender, finished) = tokio::sync::oneshot::channel();
            done.on_done(Box::new(move || {
                // The client may have disconnected.
                let _ = sender.send(());
            }));
            finished.await.map_err(|_| error::STOPPED)?;
        }
        Ok(ResponseWriter::new(&self.node.header(self.node.store().revision())).finish())
    }

    /// Proposes a request of `size` encoded bytes and waits for its outcome.
    pub(crate) async fn propose(
        &self,
        credentials: &Credentials,
        kind: RequestKind,
        request: Request,
        size: usize,
    ) -> Result<AppliedCommand, RpcError> {
        let command = Command {
            caller: self.caller(credentials).await?,
            request: Some(request),
        };
        check::proposal_size(size, self.node.limits().max_request_bytes)?;
        let since = Instant::now();
        self.add_event("Send raft proposal");
        let result = self.node.propose(command).await;
        self.add_event("Receive raft result");
        // As in etcd, a command that was applied and rejected is the client's mistake, not a failure of the member.
        let is_applied = matches!(result, Ok(_) | Err(metastore_node::Error::Apply(_)));
        self.metrics.timing.request(kind, is_applied, since);
        Ok(result?)
    }

    /// Waits until this member has applied everything that any member had responded to before.
    async fn read_barrier(&self) -> Result<(), RpcError> {
        if !self.node.has_newest_state() {
            self.node.read_barrier().await?;
        }
        self.add_event("agreement among raft nodes before linearized reading");
        Ok(())
    }

    /// Records the duration of a range or a read-only transaction that started at `since`. A slow one is logged with its
    /// encoded request, `message`.
    fn record_read(
        &self,
        credentials: &Credentials,
        method: Method,
        message: &Bytes,
        result: &Result<EncodedMessage, RpcError>,
        since: Instant,
    ) {
        let kind = if method == Method::Range {
            RequestKind::Range
        } else {
            RequestKind::ReadonlyTxn
        };
        let took = self.metrics.timing.request(kind, result.is_ok(), since);
        if took > self.options.slow_read {
            self.node.metrics().count_slow_read();
            self.warn_slow_read(credentials, method, message, result, took);
        }
    }
}

/// Creates an error that does not occur on a healthy member.
#[cold]
fn internal_error(error: impl std::fmt::Display) -> RpcError {
    RpcError::unknown(format_args!("etcdserver: {error}"))
}

/// Creates the error for a response of the wrong type, which only a bug can cause.
#[cold]
pub(crate) fn unexpected_response_error(response: &dyn std::fmt::Debug) -> RpcError {
    tracing::error!(
        answer = ?response,
        "the response does not belong to the request's command"
    );
    RpcError::unknown("etcdserver: unexpected answer")
}
