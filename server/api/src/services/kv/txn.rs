//! The handler of `KV.Txn`. A read-only transaction is executed here, on this member's store. Any
//! other transaction is proposed to raft, and the state machine executes it.

use std::time::Instant;

use bytes::Bytes;
use metastore_grpc::{Code, decode};
use metastore_proto::commandpb::Caller;
use metastore_proto::commandpb::command::Request;
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{RequestOp, TxnRequest};
use metastore_state_machine::{AppliedCommand, Response, StateView, is_read_only, read_txn};

use super::KvService;
use super::memory::returned_keys;
use crate::caller::Credentials;
use crate::check;
use crate::error::{
    DISK_FULL, NO_SPACE, RpcError, TOO_MANY_REQUESTS, internal_error, unexpected_response_error,
};
use crate::read_only;
use crate::response_budget::Reservation;
use crate::rpc::Method;
use crate::services::reply::LargeReply;
use crate::services::response_writer::ResponseWriter;
use crate::unary_response::UnaryResponse;

impl KvService {
    pub(in crate::services) async fn txn(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> LargeReply {
        let size = message.len();
        let max_ops = self.node.limits().max_txn_ops;
        let txn = check::decode_txn(message.clone(), max_ops)?;
        if let Err(error) = check::txn(&txn, max_ops) {
            // `reject` proposes nothing. It returns `error`, unless the store is too full for the
            // transaction: as in etcd, that error comes first.
            return Err(self.submitter.reject(Request::Txn(txn), error).await);
        }

        if is_read_only(&txn) {
            // The future is boxed, because the future of each write would otherwise contain it.
            return Box::pin(self.timed_read_txn(credentials, &txn, &message)).await;
        }

        read_only::check_write(&self.node)?;
        // If the response can contain many key-values, their memory is reserved before the write is
        // proposed.
        let queries = returned_keys(&txn);
        let request = Request::Txn(txn);
        let mut reservation = if queries.is_empty() {
            None
        } else {
            Box::pin(self.reserve_for_write(credentials, &request, size, queries)).await?
        };

        let applied = self
            .submitter
            .propose_reserved(credentials, request, size, reservation.as_mut())
            .await;
        match applied {
            Ok(applied) => self.txn_response(applied, reservation),
            Err(error) => {
                drop(reservation);
                Box::pin(self.read_failure_branch(credentials, message, error)).await
            }
        }
    }

    /// Handles a transaction that has failed with `rejection`.
    ///
    /// If the quota of a prefix or group has rejected it, the transaction may not have written
    /// anything anyway: its compares may fail, and its failure branch may only read, as for the
    /// loser of an election. In that case it is answered by a read. In all other cases the
    /// `rejection` is returned.
    async fn read_failure_branch(
        &self,
        credentials: &Credentials,
        message: Bytes,
        rejection: RpcError,
    ) -> LargeReply {
        // Only a rejection by the quota of a prefix or group is examined further. Such an error has
        // no constant, and is recognized as one with this code that is none of the three listed
        // ones.
        if rejection.code() != Code::ResourceExhausted
            || [NO_SPACE, DISK_FULL, TOO_MANY_REQUESTS].contains(&rejection)
        {
            return Err(rejection);
        }

        let txn: TxnRequest = decode(message)?;
        let reads = TxnRequest {
            success: Vec::new(),
            ..txn.clone()
        };
        // The rejection stays in three cases: there are no compares, so the success branch always
        // runs; the failure branch writes too; or no linearizable read is possible now.
        if reads.compare.is_empty() || !is_read_only(&reads) || self.read_barrier().await.is_err() {
            return Err(rejection);
        }

        let check = |view: &StateView, caller: Option<&Caller>| view.check_txn(caller, &txn);
        let read = self.read_txn_in_turn(credentials, &reads);
        let (applied, reservation) = self
            .authorizer
            .read_authorized(credentials, check, read)
            .await?;
        // If the compares hold, the transaction would have written, so it stays rejected.
        match applied.response {
            Response::Txn {
                succeeded: false, ..
            } => self.txn_response(applied, reservation),
            _ => Err(rejection),
        }
    }

    fn txn_response(
        &self,
        applied: AppliedCommand,
        reservation: Option<Reservation>,
    ) -> LargeReply {
        let header = self.node.header(applied.revision);
        match applied.response {
            Response::Txn { body, .. } => {
                let message = ResponseWriter::new(&header).finish_with_body(body);
                Ok(UnaryResponse::reserved(message, reservation))
            }
            other => Err(unexpected_response_error(&other)),
        }
    }

    async fn timed_read_txn(
        &self,
        credentials: &Credentials,
        txn: &TxnRequest,
        message: &Bytes,
    ) -> LargeReply {
        let since = Instant::now();
        let result = self.read_txn(credentials, txn).await;
        self.record_read(credentials, Method::Txn, message, &result, since);
        result
    }

    async fn read_txn(&self, credentials: &Credentials, txn: &TxnRequest) -> LargeReply {
        if !is_serializable(txn) {
            self.read_barrier().await?;
        }
        let check = |view: &StateView, caller: Option<&Caller>| view.check_txn(caller, txn);
        let read = self.read_txn_in_turn(credentials, txn);
        let (applied, reservation) = self
            .authorizer
            .read_authorized(credentials, check, read)
            .await?;
        self.txn_response(applied, reservation)
    }

    /// Executes a read-only transaction. A small one is read at once. Any other is read on one of
    /// the threads for large reads, which the connections use in turn.
    async fn read_txn_in_turn(
        &self,
        credentials: &Credentials,
        txn: &TxnRequest,
    ) -> Result<(AppliedCommand, Option<Reservation>), RpcError> {
        let reservation = self.reserve(credentials, returned_keys(txn)).await?;
        let outcome = if reservation.is_none() && is_small_read_txn(txn) {
            read_txn(self.node.store(), txn)
        } else {
            let store = self.node.store().clone();
            let txn = txn.clone();
            credentials
                .connection
                .responses
                .read(move || Ok(read_txn(&store, &txn)))
                .await?
        };

        // The outer error is a failure of the store, and the inner one a rejection of the
        // transaction.
        Ok((outcome.map_err(internal_error)??, reservation))
    }
}

/// Returns whether a read-only transaction certainly reads only a few keys.
fn is_small_read_txn(txn: &TxnRequest) -> bool {
    let one_key = |operation: &RequestOp| match &operation.request {
        Some(Operation::RequestRange(range)) => range.range_end.is_empty(),
        _ => false,
    };
    let compares = txn
        .compare
        .iter()
        .all(|compare| compare.range_end.is_empty());
    compares && txn.success.iter().chain(&txn.failure).all(one_key)
}

/// Returns whether all operations of a transaction are ranges that allow serializable reads (etcd:
/// `IsTxnSerializable`).
fn is_serializable(txn: &TxnRequest) -> bool {
    let serializable = |operation: &RequestOp| match &operation.request {
        Some(Operation::RequestRange(range)) => range.serializable,
        _ => false,
    };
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
