//! The handlers of the KV service, which follow etcd's `server/etcdserver/api/v3rpc/key.go` and
//! `server/etcdserver/v3_server.go`. This file has `Put`, `DeleteRange` and `Compact`: each
//! proposes its request to raft and encodes the result, and the first two validate it before.
//! Ranges and transactions are in the submodules.
//!
//! Guarantees: for a put, or a range of one key, the request is decoded once, the node is asked
//! once to write or read, and the response needs one buffer.

mod memory;
mod range;
mod txn;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use metastore_grpc::decode;
use metastore_mvcc::CompactionWaiter;
use metastore_node::{Node, RequestKind, Status};
use metastore_proto::commandpb::command::Request;
use metastore_state_machine::Response;
use tokio::sync::watch;

use super::reply::{LargeReply, Reply, current_header};
use super::response_writer::ResponseWriter;
use super::write_submitter::WriteSubmitter;
use crate::caller::{Authorizer, Credentials};
use crate::check;
use crate::error::{self, RpcError, unexpected_response_error};
use crate::metrics::Metrics;
use crate::rpc::Method;
use crate::slow_log::SlowLog;
use crate::trace::Tracing;
use crate::unary_response::UnaryResponse;

/// The field numbers of `PutResponse.prev_kv` and `DeleteRangeResponse.deleted`.
const PUT_PREV: u32 = 2;
const DELETED: u32 = 2;

#[derive(Clone)]
pub(super) struct KvService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) submitter: WriteSubmitter,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tracing: Tracing,
    pub(super) slow_log: SlowLog,
    pub(super) status: watch::Receiver<Status>,
}

impl KvService {
    pub(super) async fn put(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let put = decode(message)?;
        if let Err(error) = check::put(&put) {
            // `reject` proposes nothing. It returns `error`, unless the store is too full for the
            // put: as in etcd, that error comes first.
            return Err(self.submitter.reject(Request::Put(put), error).await);
        }

        let applied = self
            .submitter
            .propose(credentials, Request::Put(put), size)
            .await?;

        let header = self.node.header(applied.revision);
        match applied.response {
            Response::Put { prev } => Ok(ResponseWriter::new(&header)
                .embedded(PUT_PREV, prev.as_deref())
                .finish()),
            other => Err(unexpected_response_error(&other)),
        }
    }

    pub(super) async fn delete_range(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> LargeReply {
        let size = message.len();
        let request = decode(message)?;
        // A deletion needs no space in the store, so unlike a put it does not go through `reject`.
        check::delete_range(&request)?;

        // With `prev_kv`, the response contains the deleted key-values, and `deleted_keys` returns
        // the query that finds them. For a whole range they can be large, so their memory is
        // reserved first. A query without an end is for a single key, and needs no reservation.
        let query = memory::deleted_keys(&request).filter(|query| !query.end.is_empty());
        let request = Request::DeleteRange(request);
        let reservation = match query {
            Some(query) => {
                Box::pin(self.reserve_for_write(credentials, &request, size, vec![query])).await?
            }
            None => None,
        };

        let applied = self.submitter.propose(credentials, request, size).await?;
        let header = self.node.header(applied.revision);
        match applied.response {
            Response::DeleteRange { deleted, prev_kvs } => {
                let writer = ResponseWriter::new(&header).int(DELETED, deleted);
                // The previous key-values are already encoded. Their buffers are appended to the
                // response as they are.
                let message =
                    writer.finish_with_pieces(prev_kvs.into_iter().map(Bytes::from).collect());
                Ok(UnaryResponse::reserved(message, reservation))
            }
            other => Err(unexpected_response_error(&other)),
        }
    }

    /// Compacts the store. If the request has `physical` set, the response is sent only when this
    /// member has removed the old revisions.
    pub(super) async fn compact(&self, credentials: &Credentials, message: Bytes) -> Reply {
        let size = message.len();
        let request: metastore_proto::etcdserverpb::CompactionRequest = decode(message)?;
        let physical = request.physical;

        let applied = self
            .submitter
            .propose(credentials, Request::Compaction(request), size)
            .await?;
        let Response::Compaction { done } = applied.response else {
            return Err(unexpected_response_error(&applied.response));
        };

        if physical {
            // Watches that still need old events can delay a compaction. Now that a client waits,
            // they may do so only briefly.
            self.node
                .store()
                .hurry_compactions(CompactionWaiter::Client);
            let (sender, finished) = tokio::sync::oneshot::channel();
            done.on_done(Box::new(move || {
                // The client may have disconnected.
                let _ = sender.send(());
            }));
            finished.await.map_err(|_| error::STOPPED)?;
        }

        Ok(ResponseWriter::new(&current_header(&self.node)).finish())
    }

    /// Waits until this member has applied every change that any member had acknowledged to a
    /// client before. A read that follows is linearizable.
    async fn read_barrier(&self) -> Result<(), RpcError> {
        // A member that is alone in its cluster can know that no client has seen a newer state, and
        // then does not have to ask raft.
        if !self.node.has_newest_state() {
            self.node.read_barrier().await?;
        }
        self.tracing
            .add_event("agreement among raft nodes before linearized reading");
        Ok(())
    }

    /// Records the duration of a range or a read-only transaction that started at `since`. A slow
    /// read is logged with its request, which is encoded in `message`.
    fn record_read(
        &self,
        credentials: &Credentials,
        method: Method,
        message: &Bytes,
        result: &LargeReply,
        since: Instant,
    ) {
        let kind = if method == Method::Range {
            RequestKind::Range
        } else {
            RequestKind::ReadonlyTxn
        };
        let took = self.metrics.record_request(kind, result.is_ok(), since);

        if took > self.slow_log.slow_read {
            // The metric `etcd_server_slow_apply_total` counts slow reads as well as slow writes.
            self.node.metrics().slow_applies.inc();
            self.slow_log
                .warn_slow_read(credentials, method, message, result, took);
        }
    }
}
