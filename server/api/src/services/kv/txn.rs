//! KV.Txn. Read-only transactions are executed here, the others are proposed.

use std::time::Instant;

use bytes::Bytes;
use metastore_grpc::decode;
use metastore_proto::commandpb::Caller;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};
use metastore_state_machine::{AppliedCommand, Response, StateView, is_read_only, read_txn};

use super::KvService;
use crate::caller::Credentials;
use crate::check;
use crate::error::{RpcError, internal_error, unexpected_response_error};
use crate::rpc::Method;
use crate::services::Reply;
use crate::services::response_writer::ResponseWriter;

impl KvService {
    /// A read-only transaction does not use the log.
    pub(in crate::services) async fn txn(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Reply {
        let size = message.len();
        check::encoded_txn(&message, self.node.limits().max_txn_ops)?;
        let request = Request::Txn(decode(message.clone())?);
        self.node.quota().check(&request).await?;
        let Request::Txn(txn) = &request else {
            return Err(unexpected_response_error(&request));
        };
        check::txn(txn, self.node.limits().max_txn_ops)?;
        if is_read_only(txn) {
            // Boxed, because the futures of writes would contain it, too.
            return Box::pin(self.timed_read_txn(credentials, txn, &message)).await;
        }
        let applied = self.proposer.propose(credentials, request, size).await?;
        self.txn_response(applied)
    }

    fn txn_response(&self, applied: AppliedCommand) -> Reply {
        let header = self.node.header(applied.revision);
        match applied.response {
            Response::Txn { body, .. } => Ok(ResponseWriter::new(&header).finish_with_body(body)),
            other => Err(unexpected_response_error(&other)),
        }
    }

    async fn timed_read_txn(
        &self,
        credentials: &Credentials,
        txn: &TxnRequest,
        message: &Bytes,
    ) -> Reply {
        let since = Instant::now();
        let result = self.read_txn(credentials, txn).await;
        let result = result.and_then(|applied| self.txn_response(applied));
        self.record_read(credentials, Method::Txn, message, &result, since);
        result
    }

    async fn read_txn(
        &self,
        credentials: &Credentials,
        txn: &TxnRequest,
    ) -> Result<AppliedCommand, RpcError> {
        if !is_serializable(txn) {
            self.read_barrier().await?;
        }
        let check = |view: &StateView, caller: Option<&Caller>| view.check_txn(caller, txn);
        self.authorizer
            .read_authorized(credentials, check, self.read_txn_blocking(txn))
            .await
    }

    async fn read_txn_blocking(&self, txn: &TxnRequest) -> Result<AppliedCommand, RpcError> {
        let outcome = if is_small_read_txn(txn) {
            read_txn(self.node.store(), txn)
        } else {
            let (store, txn) = (self.node.store().clone(), txn.clone());
            let outcome = metastore_blocking::spawn_blocking(move || read_txn(&store, &txn)).await;
            outcome.map_err(internal_error)?
        };
        Ok(outcome.map_err(internal_error)??)
    }
}

/// Returns whether a read-only transaction certainly reads only a few keys.
fn is_small_read_txn(txn: &TxnRequest) -> bool {
    let one_key = |operation: &RequestOp| matches!(&operation.request, Some(Operation::RequestRange(range)) if range.range_end.is_empty());
    let compares = txn
        .compare
        .iter()
        .all(|compare| compare.range_end.is_empty());
    compares && txn.success.iter().chain(&txn.failure).all(one_key)
}

/// Returns whether all ranges of a transaction allow serializable reads (`IsTxnSerializable`).
fn is_serializable(txn: &TxnRequest) -> bool {
    let serializable = |operation: &RequestOp| matches!(&operation.request, Some(Operation::RequestRange(range)) if range.serializable);
    txn.success.iter().chain(&txn.failure).all(serializable)
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::RangeRequest;
    use metastore_proto::requests::{IntoOp, get, txn};

    use super::*;

    #[test]
    fn transactions_with_only_serializable_reads_are_serializable() {
        let range = |serializable| {
            let request = RangeRequest {
                serializable,
                ..get("k")
            };
            [request.op()]
        };
        assert!(is_serializable(&txn([], [], [])));
        assert!(is_serializable(&txn([], range(true), range(true))));
        assert!(!is_serializable(&txn([], range(true), range(false))));
    }
}
