//! Reserves the memory for a response of the KV service that is built completely before it is sent.
//!
//! Sorted ranges, transactions and deletions with `prev_kv` call this before their keys are read.
//! The store estimates the size of the result, and the request then waits for that much of the
//! budget for responses.

use metastore_mvcc::{Query, Store};
use metastore_proto::commandpb::{Command, command::Request};
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{DeleteRangeRequest, TxnRequest};
use metastore_state_machine::query_from_request;

use super::KvService;
use crate::caller::Credentials;
use crate::error::RpcError;
use crate::response_budget::{MAX_UNCOUNTED_BYTES, Reservation};

/// Maximum number of keys that a request visits in the task of its connection. A request with more
/// keys continues on another thread.
pub(super) const MAX_INLINE_KEYS: usize = 2048;
/// A transaction with at most this many operations, each on a single key, reserves no memory.
const MAX_UNMEASURED_OPS: usize = 4;
/// A buffer that grows, or is copied into a response, needs this multiple of its size.
const BUFFER_FACTOR: u64 = 2;

impl KvService {
    /// Waits for the memory that the results of these queries need. Returns `None` if they are too
    /// small to be counted.
    pub(super) async fn reserve(
        &self,
        credentials: &Credentials,
        queries: Vec<Query>,
    ) -> Result<Option<Reservation>, RpcError> {
        let store = self.node.store().clone();
        let share = &credentials.connection.responses;
        // The estimate is first tried in this task. If it would visit too many keys, it is repeated
        // on a thread for large reads.
        let bytes = match memory(&store, &queries, MAX_INLINE_KEYS / queries.len().max(1)) {
            Some(bytes) => bytes,
            None => {
                share
                    .read(move || Ok(memory(&store, &queries, usize::MAX).unwrap_or(0)))
                    .await?
            }
        };

        if bytes <= MAX_UNCOUNTED_BYTES as u64 {
            return Ok(None);
        }
        share.reserve_whole(BUFFER_FACTOR * bytes).await.map(Some)
    }

    /// Does the same as [`Self::reserve`] for a write of `size` encoded bytes. A caller without the
    /// permission gets no reservation, because the state machine will reject its write.
    pub(super) async fn reserve_for_write(
        &self,
        credentials: &Credentials,
        request: &Request,
        size: usize,
        queries: Vec<Query>,
    ) -> Result<Option<Reservation>, RpcError> {
        if self.node.view().is_auth_enabled() {
            let caller = match self.authorizer.caller(credentials).await {
                Ok(caller) => caller,
                Err(error) => return Err(self.submitter.reject(request.clone(), error).await),
            };
            let command = Command {
                caller,
                request: Some(request.clone()),
            };
            if self.node.view().check_command(&command).is_err() {
                return Ok(None);
            }
        }

        let _waiting = credentials.connection.responses.count_waiting_write(size)?;
        self.reserve(credentials, queries).await
    }
}

/// Returns the memory that the results of the queries need, or `None` if a query would visit more
/// than `max_keys`. A query that fails counts as 0 bytes; its error is reported when it is
/// executed.
fn memory(store: &Store, queries: &[Query], max_keys: usize) -> Option<u64> {
    let memory = |query| {
        store
            .range_memory(query, max_keys.max(1))
            .unwrap_or(Some(0))
    };
    queries.iter().map(memory).sum()
}

/// Returns the query for the key-values that the response of a deletion contains, or `None` if the
/// request does not ask for them.
pub(super) fn deleted_keys(request: &DeleteRangeRequest) -> Option<Query> {
    request
        .prev_kv
        .then(|| Query::range(request.key.clone(), request.range_end.clone()))
}

/// Returns the queries for all key-values that the response of a transaction can contain, in either
/// branch. Returns no queries if the transaction has only a few operations on single keys.
pub(super) fn returned_keys(txn: &TxnRequest) -> Vec<Query> {
    let operations = || {
        txn.success
            .iter()
            .chain(&txn.failure)
            .filter_map(|op| op.request.as_ref())
    };
    let is_single_key = |operation: &Operation| match operation {
        Operation::RequestRange(range) => range.range_end.is_empty(),
        Operation::RequestDeleteRange(delete) => delete.range_end.is_empty(),
        Operation::RequestPut(_) => true,
        Operation::RequestTxn(_) => false,
    };

    let mut queries = Vec::new();
    if operations().count() > MAX_UNMEASURED_OPS || !operations().all(is_single_key) {
        collect_queries(txn, &mut queries);
    }
    queries
}

fn collect_queries(txn: &TxnRequest, queries: &mut Vec<Query>) {
    for operation in txn
        .success
        .iter()
        .chain(&txn.failure)
        .filter_map(|op| op.request.as_ref())
    {
        match operation {
            Operation::RequestRange(range) => queries.push(query_from_request(range.clone())),
            Operation::RequestDeleteRange(delete) => queries.extend(deleted_keys(delete)),
            Operation::RequestPut(put) => {
                queries.extend(put.prev_kv.then(|| Query::for_key(put.key.clone())))
            }
            Operation::RequestTxn(nested) => collect_queries(nested, queries),
        }
    }
}
