//! Reads of keys: KV.Range and KV.RangeStream.
//!
//! Guarantees: a large result is read in bounded steps, between which other requests are handled.

use std::pin::pin;
use std::time::Instant;

use bytes::Bytes;
use metastore_grpc::{EncodedMessage, ResponseSink, decode};
use metastore_mvcc::{self as mvcc, Query, RangeResult};
use metastore_proto::commandpb::Caller;
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_state_machine::{StateView, query_from_request};

use super::KvService;
use crate::caller::Credentials;
use crate::check;
use crate::error::{self, RpcError, internal_error};
use crate::rpc::Method;
use crate::services::Reply;
use crate::services::response_writer::ResponseWriter;
use crate::trace;

/// Maximum number of keys that are read in a single step.
const MAX_INLINE_KEYS: i64 = 1000;

/// Bytes per step when a large result is read.
const READ_CHUNK_BYTES: usize = 256 * 1024;

/// Size of the first message of a streamed range. It is small, so that the client can start early.
const FIRST_RESPONSE_BYTES: usize = 2 * 1024;

/// Size of key-values in a message of a streamed range. etcd uses the same target (`MaxRequestBytes`).
const RESPONSE_BYTES: usize = 1024 * 1024;

/// Tags of `RangeResponse`, except the header.
const RANGE_MORE: u32 = 3;
const RANGE_COUNT: u32 = 4;

impl KvService {
    pub(in crate::services) async fn range(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> Reply {
        let request: RangeRequest = decode(message.clone())?;
        if !request.serializable && self.status.borrow().is_learner {
            return Err(error::NOT_SUPPORTED_FOR_LEARNER);
        }
        check::range(&request)?;
        let since = Instant::now();
        let result = self.read_range(credentials, request).await;
        self.record_read(credentials, Method::Range, &message, &result, since);
        result
    }

    async fn read_range(&self, credentials: &Credentials, request: RangeRequest) -> Reply {
        if !request.serializable {
            self.read_barrier().await?;
        }
        let query = query_from_request(request);
        if !self.node.view().is_auth_enabled() && is_single_page(&query) {
            let since = Instant::now();
            let result = self.read_single_page(&query);
            self.metrics.record_range(result.is_ok(), since);
            return result;
        }
        // The future of a frequent read must be small, because it is moved several times.
        Box::pin(self.read_query(credentials, query)).await
    }

    /// Reads a result that can be large, or checks permissions.
    async fn read_query(&self, credentials: &Credentials, query: Query) -> Reply {
        if !self.node.view().is_auth_enabled() {
            return self.timed_range(query).await;
        }
        let (key, end) = (query.key.clone(), query.end.clone());
        let check =
            |view: &StateView, caller: Option<&Caller>| view.auth().check_read(caller, &key, &end);
        let read = pin!(self.timed_range(query));
        self.authorizer
            .read_authorized(credentials, check, read)
            .await
    }

    async fn timed_range(&self, query: Query) -> Reply {
        let since = Instant::now();
        let result = self.read_page(query).await;
        self.metrics.record_range(result.is_ok(), since);
        result
    }

    fn read_single_page(&self, query: &Query) -> Reply {
        Ok(self.range_response(self.node.store().range(query)?))
    }

    async fn read_page(&self, query: Query) -> Reply {
        if is_single_page(&query) {
            return self.read_single_page(&query);
        }
        if needs_full_sort(&query) {
            // Sorting can take long and cannot be split into steps.
            let store = self.node.store().clone();
            let page = metastore_blocking::spawn_blocking(move || store.range(&query)).await;
            return Ok(self.range_response(page.map_err(internal_error)??));
        }
        self.read_in_chunks(query).await
    }

    fn range_response(&self, page: RangeResult) -> EncodedMessage {
        let header = self.node.header(page.revision);
        let writer = ResponseWriter::new(&header)
            .flag(RANGE_MORE, page.more)
            .int(RANGE_COUNT, page.count);
        writer.finish_with_body(page.kvs)
    }

    async fn read_in_chunks(&self, query: Query) -> Reply {
        let mut cursor = self.node.store().range_cursor(query)?;
        let mut pieces = Vec::new();
        let mut last = RangeResult::default();
        while let Some(mut page) = cursor.next(READ_CHUNK_BYTES)? {
            pieces.push(Bytes::from(std::mem::take(&mut page.kvs)));
            last = page;
            tokio::task::yield_now().await;
        }
        let header = self.node.header(last.revision);
        let writer = ResponseWriter::new(&header)
            .flag(RANGE_MORE, last.more)
            .int(RANGE_COUNT, last.count);
        Ok(writer.finish_with_pieces(pieces))
    }

    /// Sends messages of limited size, all from one revision.
    pub(in crate::services) async fn range_stream(
        &self,
        credentials: &Credentials,
        message: Bytes,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let request: RangeRequest = decode(message)?;
        check::range_stream(&request)?;
        let span = self.tracing.span(|| trace::range_stream(&request));
        trace::with_span(span.as_ref(), self.send_range(credentials, request, sink)).await
    }

    async fn send_range(
        &self,
        credentials: &Credentials,
        request: RangeRequest,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        if !request.serializable {
            self.read_barrier().await?;
        }
        let (key, end) = (request.key.clone(), request.range_end.clone());
        let check =
            |view: &StateView, caller: Option<&Caller>| view.auth().check_read(caller, &key, &end);
        let read = self.stream_range(query_from_request(request), sink);
        self.authorizer
            .read_authorized(credentials, check, read)
            .await
    }

    async fn stream_range(&self, query: Query, sink: &mut ResponseSink) -> Result<(), RpcError> {
        if query.count_only {
            let page = self.node.store().range(&query)?;
            let response = self.range_response(page);
            sink.send(EncodedMessage::wrap_in_field_1(response)).await;
            return Ok(());
        }
        let mut cursor = self.node.store().range_cursor(query)?;
        let mut part = cursor.next(FIRST_RESPONSE_BYTES)?;
        while let Some(page) = part {
            part = cursor.next(RESPONSE_BYTES)?;
            // Only the last message has the fields that are not key-values.
            let response = match part {
                Some(_) => ResponseWriter::without_header().finish_with_body(page.kvs),
                None => self.range_response(page),
            };
            sink.send(EncodedMessage::wrap_in_field_1(response)).await;
        }
        Ok(())
    }
}

/// Returns whether the result can certainly be read quickly.
fn is_single_page(query: &Query) -> bool {
    let limited = (1..=MAX_INLINE_KEYS).contains(&query.limit) && !needs_full_sort(query);
    query.end.is_empty() || query.count_only || limited
}

/// Returns whether all keys must be read before the first one of the result is known.
fn needs_full_sort(query: &Query) -> bool {
    let bounds = [
        query.min_mod_revision,
        query.max_mod_revision,
        query.min_create_revision,
        query.max_create_revision,
    ];
    query.target != mvcc::SortTarget::Key || bounds.iter().any(|&bound| bound != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range_until(end: &'static str, limit: i64) -> Query {
        Query {
            key: Bytes::from_static(b"a"),
            end: Bytes::from(end),
            limit,
            ..Query::default()
        }
    }

    #[test]
    fn reads_long_ranges_in_steps() {
        assert!(is_single_page(&range_until("", 0)));
        assert!(is_single_page(&range_until("b", 1000)));
        assert!(!is_single_page(&range_until("b", 0)));
        assert!(!is_single_page(&range_until("b", 1001)));
        let count = Query {
            count_only: true,
            ..range_until("b", 0)
        };
        assert!(is_single_page(&count));
        let descending = Query {
            order: mvcc::SortOrder::Descend,
            ..range_until("b", 1)
        };
        assert!(is_single_page(&descending));
        let newest = Query {
            target: mvcc::SortTarget::Mod,
            ..descending
        };
        assert!(
            !is_single_page(&newest),
            "finding the newest key needs all of them"
        );
    }
}
