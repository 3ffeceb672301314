//! Executes read-only transactions directly on the store. They change nothing, so the API does not
//! have to send them through the log.
//!
//! The response is the same as that of an applied transaction. All reads of a transaction have the
//! same revision, and block no writer.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::ControlFlow;

use bytes::Buf;
use metastore_mvcc as mvcc;
use metastore_mvcc::{Query, Store};
use metastore_proto::etcdserverpb::request_op::Request as Operation;
use metastore_proto::etcdserverpb::{Compare, RequestOp, TxnRequest};
use metastore_proto::mvccpb::KeyValue;
use prost::Message;

use crate::apply::{CompareSource, ComparedKey, all_hold, check_revision};
use crate::fatal_error::ApplyError;
use crate::query::query_from_request;
use crate::{AppliedCommand, FatalError, Outcome, Response, txn_response};

/// Bytes of key-values that a compare over a range reads at once.
const CHUNK_BYTES: usize = 1 << 20;
/// Maximum number of times that a transaction is repeated, because a compaction has passed its
/// revision during the read.
const MAX_ATTEMPTS: usize = 8;

/// Returns whether [`read_txn`] can execute the transaction: it has only ranges, and no nested
/// transactions (etcd: `IsTxnReadonly`).
pub fn is_read_only(request: &TxnRequest) -> bool {
    let reads =
        |operation: &RequestOp| matches!(operation.request, Some(Operation::RequestRange(_)));
    request.success.iter().all(reads) && request.failure.iter().all(reads)
}

/// Executes a transaction for which [`is_read_only`] is true. Operations other than ranges are
/// ignored. The inner error of the result rejects the request, and the outer one means that the
/// store has failed.
pub fn read_txn(store: &Store, request: &TxnRequest) -> Result<Outcome, FatalError> {
    let mut attempts = 0..MAX_ATTEMPTS;
    loop {
        let pinned = StoreAtRevision {
            store,
            revision: store.revision(),
            ranges: Cell::new(0),
        };
        let is_compacted =
            |pinned: &StoreAtRevision<'_>| pinned.revision < store.compact_revision();
        match pinned.read(request) {
            Ok(applied) => {
                if pinned.ranges.get() > 1 {
                    store.count_read_transaction();
                }
                return Ok(Ok(applied));
            }
            // A compaction has passed the revision of this attempt, so the next one reads a newer
            // revision. Nothing keeps compactions from passing it between two reads.
            Err(ApplyError::Rejected(_)) if is_compacted(&pinned) && attempts.next().is_some() => {}
            Err(ApplyError::Rejected(error)) => return Ok(Err(error)),
            Err(ApplyError::Fatal(fatal_error)) => return Err(fatal_error),
        }
    }
}

/// Reads the store at one revision.
struct StoreAtRevision<'a> {
    store: &'a Store,
    revision: i64,
    /// The number of range requests so far, including those of compares. As in etcd, the metrics
    /// count a transaction only if it has several.
    ranges: Cell<usize>,
}

impl StoreAtRevision<'_> {
    fn read(&self, request: &TxnRequest) -> Result<AppliedCommand, ApplyError> {
        let succeeded = all_hold(self, &request.compare)?;
        let operations = if succeeded {
            &request.success
        } else {
            &request.failure
        };
        let ranges = operations
            .iter()
            .filter_map(|operation| match &operation.request {
                Some(Operation::RequestRange(range)) => Some(range),
                _ => None,
            });

        let compacted = self.store.compact_revision();
        for range in ranges.clone() {
            check_revision(range, self.revision, compacted)?;
        }

        let mut body = Vec::new();
        txn_response::encode_succeeded(&mut body, succeeded);
        for range in ranges {
            let mut query = query_from_request(range.clone());
            if query.revision <= 0 {
                query.revision = self.revision;
            }
            self.ranges.update(|ranges| ranges + 1);
            let mut page = self.store.range(&query)?;
            // The header reports the transaction's revision, although the store may have a newer
            // one by now.
            page.revision = self.revision;
            txn_response::encode_range(&mut body, &page);
        }

        Ok(AppliedCommand {
            revision: self.revision,
            response: Response::Txn { succeeded, body },
        })
    }
}

impl CompareSource for StoreAtRevision<'_> {
    fn for_each_key(
        &self,
        compare: &Compare,
        with_value: bool,
        visit: &mut dyn FnMut(&ComparedKey<'_>) -> ControlFlow<()>,
    ) -> Result<(), mvcc::Error> {
        self.ranges.update(|ranges| ranges + 1);
        let mut query = Query::range(compare.key.clone(), compare.range_end.clone());
        query.revision = self.revision;
        let mut cursor = self.store.range_cursor(query)?;

        while let Some(page) = cursor.next(CHUNK_BYTES)? {
            let mut remaining = page.kvs.as_slice();
            while remaining.has_remaining() {
                let kv = next_kv(&mut remaining)?;
                let key = ComparedKey {
                    version: kv.version,
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                    lease: kv.lease,
                    value: if with_value {
                        Cow::Borrowed(&kv.value)
                    } else {
                        Cow::Borrowed(&[])
                    },
                };
                if visit(&key).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Decodes the first key-value of a range's result, and advances `rest`. Each has a one-byte tag,
/// its length and its content.
fn next_kv(rest: &mut &[u8]) -> Result<KeyValue, mvcc::Error> {
    rest.advance(1);
    KeyValue::decode_length_delimited(rest)
        .map_err(|error| mvcc::Error::Corrupt(format!("page of key-values: {error}")))
}
