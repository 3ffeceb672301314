//! The handlers of `KV.Range` and `KV.RangeStream`, which read keys from this member's store.
//!
//! Guarantees: a small result is read at once, in the task of the connection. A large result first
//! reserves memory in the budget for responses, and is read on one of the threads for large reads,
//! which the connections use in turn. It is sent while it is read, unless it must be sorted.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt, TryStreamExt};
use metastore_grpc::{Code, EncodedMessage, ResponseSink, decode};
use metastore_mvcc::{Query, RangeCursor, RangeResult, SortTarget};
use metastore_proto::commandpb::Caller;
use metastore_proto::etcdserverpb::RangeRequest;
use metastore_state_machine::{StateView, query_from_request};

use super::KvService;
use super::memory::MAX_INLINE_KEYS;
use crate::caller::Credentials;
use crate::check;
use crate::connection::{ConnectionState, cancel_when};
use crate::error::{self, RpcError};
use crate::response_budget::{MAX_UNCOUNTED_BYTES, Progress};
use crate::rpc::Method;
use crate::services::reply::LargeReply;
use crate::services::response_writer::ResponseWriter;
use crate::trace;
use crate::unary_response::{UnaryResponse, UnreadKeys};

/// Maximum size of a result that is read in the task of its connection.
const MAX_INLINE_BYTES: u64 = 1 << 20;
/// Size of the parts in which a larger result is read.
const PART_BYTES: usize = 256 << 10;
/// The memory that a result reserves if it is sent while it is read: for the next part, and for the
/// parts in the buffers of the connection.
const PARTS_MEMORY_BYTES: u64 = 2 << 20;
/// Size of the first message of a streamed range. It is small, so that the client can start early.
const FIRST_RESPONSE_BYTES: usize = 2 * 1024;
/// Maximum size of a message, as in etcd (`maxSendBytes`).
const MAX_RESPONSE_BYTES: u64 = i32::MAX as u64;

/// The field numbers of `RangeResponse.more` and `RangeResponse.count`.
const RANGE_MORE: u32 = 3;
const RANGE_COUNT: u32 = 4;

impl KvService {
    pub(in crate::services) async fn range(
        &self,
        credentials: &Credentials,
        message: Bytes,
    ) -> LargeReply {
        let request: RangeRequest = decode(message.clone())?;
        if !request.serializable && self.status.borrow().is_learner {
            return Err(error::NOT_SUPPORTED_FOR_LEARNER);
        }
        check::range(&request)?;

        let since = Instant::now();
        // A kube-apiserver may read only to learn the revision, and then waits until its cache has
        // reached it. `find` recognizes such a read, and `report` makes the watch of that cache
        // send a progress notification early.
        let revision_reads = credentials.connection.cache.find(&request);
        let result = self.read_range(credentials, request).await;
        if let Some(reads) = revision_reads
            && result.is_ok()
        {
            reads.report();
        }

        self.record_read(credentials, Method::Range, &message, &result, since);
        result
    }

    async fn read_range(&self, credentials: &Credentials, request: RangeRequest) -> LargeReply {
        if !request.serializable {
            self.read_barrier().await?;
        }
        let query = query_from_request(request);

        // This is the fast path for the most frequent reads, which need no check of a permission.
        // Only a large value leaves it, to reserve its memory.
        if !self.node.view().is_auth_enabled() && has_one_key_at_most(&query) {
            let since = Instant::now();
            let result = self.read_inline(&query);
            if !result
                .as_ref()
                .is_ok_and(|message| message.len() > MAX_UNCOUNTED_BYTES)
            {
                self.metrics.record_range(result.is_ok(), since);
                return result.map(Into::into);
            }

            let reserved = self.reserve_value(&credentials.connection, query, result);
            let result = Box::pin(reserved).await;
            self.metrics.record_range(result.is_ok(), since);
            return result;
        }

        // The other cases are boxed. The future of a frequent read must be small, because it is
        // moved several times.
        Box::pin(self.read_query(credentials, query)).await
    }

    /// Executes a query whose result can be large, or whose caller needs a permission.
    async fn read_query(&self, credentials: &Credentials, query: Query) -> LargeReply {
        if !self.node.view().is_auth_enabled() {
            return self.timed_range(credentials, query).await;
        }

        let key = query.key.clone();
        let end = query.end.clone();
        let check =
            |view: &StateView, caller: Option<&Caller>| view.auth().check_read(caller, &key, &end);
        let read = pin!(self.timed_range(credentials, query));
        self.authorizer
            .read_authorized(credentials, check, read)
            .await
    }

    async fn timed_range(&self, credentials: &Credentials, query: Query) -> LargeReply {
        let since = Instant::now();
        let result = self.read_by_size(credentials, query).await;
        self.metrics.record_range(result.is_ok(), since);
        result
    }

    /// Estimates the size of a result, and chooses how to read it and which memory to reserve.
    async fn read_by_size(&self, credentials: &Credentials, query: Query) -> LargeReply {
        let store = self.node.store();
        let connection = &credentials.connection;
        if has_one_key_at_most(&query) {
            let result = self.read_inline(&query);
            return self.reserve_value(connection, query, result).await;
        }

        // The estimate is `None` if the range has more than `MAX_INLINE_KEYS` keys.
        match store.range_memory(&query, MAX_INLINE_KEYS)? {
            Some(bytes) if bytes <= MAX_UNCOUNTED_BYTES as u64 => {
                Ok(self.read_inline(&query)?.into())
            }
            Some(bytes) if bytes <= MAX_INLINE_BYTES => {
                let reservation = connection.responses.reserve(bytes).await;
                Ok(UnaryResponse::reserved(
                    self.read_inline(&query)?,
                    Some(reservation),
                ))
            }
            // A large result in the order of the index needs no sorting.
            _ if query.target == SortTarget::Key => {
                self.read_while_sending(connection, query).await
            }
            _ => {
                let reservation = self.reserve(credentials, vec![query.clone()]).await?;
                let store = store.clone();
                let page = connection
                    .responses
                    .read(move || Ok(store.range(&query)?))
                    .await?;
                Ok(UnaryResponse::reserved(
                    self.range_response(page),
                    reservation,
                ))
            }
        }
    }

    /// Reads a result in the task of the connection, and encodes it.
    fn read_inline(&self, query: &Query) -> Result<EncodedMessage, RpcError> {
        Ok(self.range_response(self.node.store().range(query)?))
    }

    /// Reserves memory for the `result` of a query for a single key, if it is large. If the client
    /// has left too many earlier values unread, the result is dropped, and the key is read again
    /// when the client has caught up.
    async fn reserve_value(
        &self,
        connection: &ConnectionState,
        query: Query,
        result: Result<EncodedMessage, RpcError>,
    ) -> LargeReply {
        let message = result?;
        if message.len() <= MAX_UNCOUNTED_BYTES {
            return Ok(message.into());
        }

        let bytes = message.len() as u64;
        if let Some(reservation) = connection.responses.try_reserve_value(bytes) {
            return Ok(UnaryResponse::reserved(message, Some(reservation)));
        }

        drop(message);
        let reservation = connection.responses.reserve_value(bytes).await;
        Ok(UnaryResponse::reserved(
            self.read_inline(&query)?,
            Some(reservation),
        ))
    }

    fn range_response(&self, page: RangeResult) -> EncodedMessage {
        let header = self.node.header(page.revision);
        let writer = ResponseWriter::new(&header)
            .flag(RANGE_MORE, page.more)
            .int(RANGE_COUNT, page.count);
        writer.finish_with_body(page.kvs)
    }

    /// Reads the first part of a result, and returns a response that reads the other parts while it
    /// is sent. A gRPC message starts with its length, so the length of the unread parts is taken
    /// from the index.
    async fn read_while_sending(
        &self,
        connection: &Arc<ConnectionState>,
        query: Query,
    ) -> LargeReply {
        let reservation = connection.responses.reserve(PARTS_MEMORY_BYTES).await;
        let store = self.node.store().clone();
        let start = connection.responses.read(move || {
            let mut cursor = store.range_cursor(query)?;
            let first = cursor.next(PART_BYTES)?.unwrap_or_default();
            Ok((first, cursor.remaining()?, cursor))
        });
        let (mut first, rest, cursor) = start.await?;
        // `rest` describes the unread parts. Only the first part has the field `more`, so it must
        // show whether the limit cuts off keys after the last part.
        first.more |= rest.more;

        if rest.bytes == 0 {
            return Ok(UnaryResponse::reserved(
                self.range_response(first),
                Some(reservation),
            ));
        }

        let bytes = first.kvs.len() as u64 + rest.bytes;
        if bytes > MAX_RESPONSE_BYTES {
            let text = format!(
                "grpc: trying to send message larger than max ({bytes} vs. {MAX_RESPONSE_BYTES})"
            );
            return Err(RpcError::with_text(Code::ResourceExhausted, text));
        }

        let unread = UnreadKeys {
            bytes: rest.bytes as usize,
            count: rest.kv_count,
            parts: read_parts(connection.clone(), cursor)
                .map_ok(|(part, _)| part.kvs.into())
                .boxed(),
        };
        let header = self.node.header(first.revision);
        let writer = ResponseWriter::new(&header)
            .flag(RANGE_MORE, first.more)
            .int(RANGE_COUNT, first.count);
        let start = writer.finish_incomplete(first.kvs.into(), unread.bytes);
        Ok(UnaryResponse::incomplete(start, unread, reservation))
    }

    /// Sends the result of a range as several messages of limited size, all from one revision.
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

        let key = request.key.clone();
        let end = request.range_end.clone();
        let check =
            |view: &StateView, caller: Option<&Caller>| view.auth().check_read(caller, &key, &end);
        let read = self.stream_range(credentials, query_from_request(request), sink);
        self.authorizer
            .read_authorized(credentials, check, read)
            .await
    }

    /// Reads the result of `query` in parts, and sends each part as a message.
    async fn stream_range(
        &self,
        credentials: &Credentials,
        query: Query,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let store = self.node.store();
        let connection = &credentials.connection;
        // A result that must be sorted is read as a whole, and needs memory for all its keys.
        let is_sorted = query.target != SortTarget::Key;
        let is_small = store
            .range_memory(&query, MAX_INLINE_KEYS)?
            .is_some_and(|bytes| bytes <= MAX_UNCOUNTED_BYTES as u64);

        let progress = Arc::<Progress>::default();
        let reservation = if is_small {
            None
        } else if is_sorted {
            self.reserve(credentials, vec![query.clone()]).await?
        } else {
            Some(connection.responses.reserve(PARTS_MEMORY_BYTES).await)
        };
        if let Some(reservation) = &reservation {
            // The stream is cancelled if its client reads too slowly while others need the memory.
            cancel_when(reservation.wait_stalled(&progress));
        }

        // The first part is read in this task, unless a large result must be sorted for it. The
        // other parts of a large result are read on another thread.
        let mut cursor = store.range_cursor(query)?;
        let first = (is_small || !is_sorted).then(|| next_part(&mut cursor, FIRST_RESPONSE_BYTES));
        let rest = if is_small || cursor.is_done() {
            let next = move || (!cursor.is_done()).then(|| next_part(&mut cursor, PART_BYTES));
            stream::iter(std::iter::from_fn(next)).boxed()
        } else {
            read_parts(connection.clone(), cursor).boxed()
        };

        let mut parts = stream::iter(first).chain(rest);
        while let Some((part, is_last)) = parts.try_next().await? {
            // Only the last message has the fields that are not key-values.
            let response = if is_last {
                self.range_response(part)
            } else {
                ResponseWriter::without_header().finish_with_body(part.kvs)
            };
            // The part counts as read by the client when this guard is dropped, after `send` has
            // returned.
            let _unwritten = progress.start_part(response.len());
            // A `RangeStreamResponse` has the `RangeResponse` as its field 1.
            sink.send(EncodedMessage::wrap_in_field_1(response)).await;
        }
        Ok(())
    }
}

/// Returns whether the response contains at most one key: the query is for a single key, or only
/// counts.
fn has_one_key_at_most(query: &Query) -> bool {
    query.end.is_empty() || query.count_only
}

/// Returns the next part of a result, and whether it is the last one.
fn next_part(cursor: &mut RangeCursor, bytes: usize) -> Result<(RangeResult, bool), RpcError> {
    Ok((cursor.next(bytes)?.unwrap_or_default(), cursor.is_done()))
}

/// Returns the remaining parts of a result, each with whether it is the last one. Nothing is read
/// until the stream is first polled. From then on, the next part is read while the current one is
/// sent.
fn read_parts(
    connection: Arc<ConnectionState>,
    cursor: RangeCursor,
) -> impl Stream<Item = Result<(RangeResult, bool), RpcError>> + Send {
    let read = move |mut cursor: RangeCursor| {
        connection
            .responses
            .read(move || Ok((next_part(&mut cursor, PART_BYTES)?, cursor)))
    };

    let parts = async move {
        stream::try_unfold((Some(read(cursor)), read), |(reading, read)| async move {
            let Some(reading) = reading else {
                return Ok(None);
            };
            let ((part, is_last), cursor) = reading.await?;
            let next_reading = (!is_last).then(|| read(cursor));
            Ok(Some(((part, is_last), (next_reading, read))))
        })
    };
    stream::once(parts).flatten()
}
