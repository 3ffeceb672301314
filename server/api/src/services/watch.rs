//! The handler of the Watch service (`server/etcdserver/api/v3rpc/watch.go`). It connects a
//! client's gRPC stream with a [`WatchStream`] of the crate `watch`, which finds and encodes the
//! events.
//!
//! Each stream is one future. The future alternates between the client's requests and the responses
//! of its watches, and sends a response when the connection accepts it. If a client does not read,
//! the future waits, and no work is done for this stream.

mod authorizer;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use metastore_grpc::{EncodedMessage, RequestStream, ResponseSink, Status, decode_streamed};
use metastore_node::Node;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest};
use metastore_watch::{MIN_SHARED_BYTES, StreamOptions, WatchResponse, WatchStream};

use super::reply::current_header;
use super::response_writer::ResponseWriter;
use crate::caller::{Authorizer, Credentials};
use crate::check;
use crate::error::{self, RpcError};
use crate::metrics::Metrics;
use crate::trace::{self, Tracing};
use authorizer::PERMISSION_DENIED_REASON;
pub(crate) use authorizer::WatchAuthorizer;

/// The watch id in the response for a watch that was not created.
const INVALID_WATCH_ID: i64 = -1;

/// The watch id in a progress notification that the client has requested for its whole stream.
const STREAM_PROGRESS_WATCH_ID: i64 = -1;

/// The field numbers of `WatchResponse`.
const WATCH_ID: u32 = 2;
const CREATED: u32 = 3;
const CANCELED: u32 = 4;
const COMPACT_REVISION: u32 = 5;
const CANCEL_REASON: u32 = 6;
const FRAGMENT: u32 = 7;

pub(super) struct WatchService {
    pub(super) node: Node,
    pub(super) authorizer: Authorizer,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tracing: Tracing,
    /// Interval of progress notifications for idle watches that request them.
    pub(super) progress_interval: Duration,
}

impl WatchService {
    /// Serves a stream until it fails or is cancelled. The watches continue after the client has
    /// sent its last request.
    pub(super) async fn watch(
        &self,
        credentials: &Credentials,
        request_stream: &mut RequestStream,
        sink: &mut ResponseSink,
    ) -> Result<(), RpcError> {
        let mut stream = self.node.watchable().stream(self.stream_options());
        let mut authorizer = WatchAuthorizer::new(&self.authorizer, credentials);
        // `listening` is false after the client has sent its last request.
        let mut listening = true;
        // `next` holds a response that was already available at the end of the previous round.
        let mut next = None;

        loop {
            // `response` is `None` if there is nothing to send, and only the permissions must be
            // checked again.
            let response = if next.is_some() {
                next.take()
            } else {
                tokio::select! {
                    biased;
                    () = authorizer.wait_permissions_changed() => None,
                    message = request_stream.next(), if listening => {
                        let failed = |status: &Status| self.metrics.stream_failed("watch", status);
                        let message = message.inspect_err(failed);
                        match message.map_err(stream_error)? {
                            Some(message) => {
                                // The future is boxed, because requests are rare, and the stream
                                // would otherwise keep its memory.
                                Box::pin(self.handle_request(credentials, &mut authorizer, &mut stream, sink, message)).await?;
                            }
                            None => listening = false,
                        }
                        continue;
                    }
                    response = stream.next() => Some(response),
                }
            };

            // The permissions are checked before the response is sent, because it may contain a key
            // that was written after they were revoked.
            let forbidden = authorizer.cancel_unauthorized(&mut stream).await;
            let is_allowed = |response: &WatchResponse| {
                let watch_id = response.watch_id();
                forbidden
                    .iter()
                    .all(|cancelled| cancelled.watch_id != watch_id)
            };
            if let Some(response) = response.filter(is_allowed) {
                self.send_response(response, sink).await;
            }
            for cancelled in forbidden {
                let response = WatchResponse::Cancelled {
                    watch_id: cancelled.watch_id,
                    revision: cancelled.revision,
                    reason: PERMISSION_DENIED_REASON.to_string(),
                };
                self.send_response(response, sink).await;
            }

            // Often many watches have events at the same time, so the next response is taken at
            // once, without looking for requests. When the queued responses fill a frame of HTTP/2,
            // the client's requests get a turn again.
            if stream.has_responses() && !sink.is_full() {
                next = stream.next().now_or_never();
            }
        }
    }

    fn stream_options(&self) -> StreamOptions {
        StreamOptions {
            fragment_bytes: check::message_limit(self.node.limits().max_request_bytes),
            progress_interval: self.progress_interval,
            ..StreamOptions::default()
        }
    }

    /// Handles a request of the client. As in etcd, an empty one is ignored.
    async fn handle_request(
        &self,
        credentials: &Credentials,
        authorizer: &mut WatchAuthorizer<'_>,
        stream: &mut WatchStream,
        sink: &mut ResponseSink,
        message: Bytes,
    ) -> Result<(), RpcError> {
        let since = Instant::now();
        let request: WatchRequest = decode_streamed(message)
            .inspect_err(|status| self.metrics.stream_failed("watch", status))?;

        let response = match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                Some(self.create(authorizer, stream, create).await)
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                stream.cancel(cancel.watch_id).map(|cancelled| {
                    let header = self.node.header(cancelled.revision);
                    let writer = ResponseWriter::new(&header).int(WATCH_ID, cancelled.watch_id);
                    writer.flag(CANCELED, true).finish()
                })
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                // The stream sends the notification itself, later. If it belongs to the cache of a
                // kube-apiserver, it is also registered on the connection, so that certain reads
                // there trigger further notifications.
                stream.request_progress_on(&credentials.connection.cache);
                None
            }
            None => None,
        };

        if let Some(response) = response {
            sink.send(response).await;
            self.metrics.watch_control.observe_duration(since.elapsed());
        }
        Ok(())
    }

    /// Creates a watch, and returns the response that confirms or rejects it.
    async fn create(
        &self,
        authorizer: &mut WatchAuthorizer<'_>,
        stream: &mut WatchStream,
        request: WatchCreateRequest,
    ) -> EncodedMessage {
        let _span = self.tracing.span(|| trace::watch(&request));
        // A negative start revision skips the check of permissions, so that its own error comes
        // first.
        let allowed = match request.start_revision {
            ..0 => Ok(()),
            _ => authorizer.check(&request).await,
        };
        let created = match allowed {
            Ok(()) => stream.create(request).map_err(|error| error.to_string()),
            Err(rpc_error) => Err(rpc_error.to_string()),
        };

        match created {
            Ok(created) => {
                let header = self.node.header(created.revision);
                let writer = ResponseWriter::new(&header).int(WATCH_ID, created.watch_id);
                writer.flag(CREATED, true).finish()
            }
            Err(reason) => {
                let header = current_header(&self.node);
                let writer = ResponseWriter::new(&header)
                    .int(WATCH_ID, INVALID_WATCH_ID)
                    .flag(CREATED, true);
                writer
                    .flag(CANCELED, true)
                    .text(CANCEL_REASON, &reason)
                    .finish()
            }
        }
    }

    async fn send_response(&self, response: WatchResponse, sink: &mut ResponseSink) {
        let since = Instant::now();
        let revision = match &response {
            WatchResponse::Events { revision, .. }
            | WatchResponse::Progress { revision, .. }
            | WatchResponse::Cancelled { revision, .. } => *revision,
            WatchResponse::Compacted { .. } => 0,
        };
        sink.feed(|| encode_response(&response, &self.node.header(revision)))
            .await;

        let seconds = since.elapsed().as_secs_f64();
        let metrics = &self.metrics;
        match response {
            WatchResponse::Events { events, .. } => {
                metrics.watch_events.observe(seconds);
                let per_event = seconds / events.count().max(1) as f64;
                metrics.watch_per_event.observe(per_event);
            }
            // etcd measures requested progress notifications like events, and only periodic ones as
            // progress.
            WatchResponse::Progress { watch_id, .. } if watch_id == STREAM_PROGRESS_WATCH_ID => {
                metrics.watch_events.observe(seconds);
            }
            WatchResponse::Progress { .. } => metrics.watch_progress.observe(seconds),
            WatchResponse::Compacted { .. } | WatchResponse::Cancelled { .. } => {}
        }
    }
}

fn encode_response(response: &WatchResponse, header: &ResponseHeader) -> EncodedMessage {
    let writer = ResponseWriter::new(header).int(WATCH_ID, response.watch_id());
    match response {
        WatchResponse::Events {
            events, fragment, ..
        } => {
            let writer = writer.flag(FRAGMENT, *fragment);
            // Large events are sent from the buffers of the store, and small ones are copied.
            if events.encoded_len() >= MIN_SHARED_BYTES {
                return writer.finish_with_pieces(events.to_pieces());
            }
            writer.finish_encoding(events.encoded_len(), |bytes| events.encode(bytes))
        }
        WatchResponse::Progress { .. } => writer.finish(),
        WatchResponse::Compacted {
            compact_revision, ..
        } => writer
            .flag(CANCELED, true)
            .int(COMPACT_REVISION, *compact_revision)
            .finish(),
        WatchResponse::Cancelled { reason, .. } => writer
            .flag(CANCELED, true)
            .text(CANCEL_REASON, reason)
            .finish(),
    }
}

/// Returns the error of a stream whose next request cannot be read.
fn stream_error(status: Status) -> RpcError {
    if status == Status::CANCELED {
        error::WATCH_CANCELED
    } else {
        status.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metastore_proto::etcdserverpb;
    use prost::Message;

    const HEADER: ResponseHeader = ResponseHeader {
        cluster_id: 1,
        member_id: 2,
        revision: 3,
        raft_term: 4,
        leader_id: 2,
    };

    fn decoded(response: &WatchResponse) -> etcdserverpb::WatchResponse {
        etcdserverpb::WatchResponse::decode(encode_response(response, &HEADER).message())
            .expect("valid")
    }

    #[test]
    fn compacted_watches_are_cancelled_with_the_revision() {
        let response = WatchResponse::Compacted {
            watch_id: 7,
            compact_revision: 5,
        };
        let expected = etcdserverpb::WatchResponse {
            header: Some(HEADER),
            watch_id: 7,
            canceled: true,
            compact_revision: 5,
            ..Default::default()
        };
        assert_eq!(decoded(&response), expected);
    }

    #[test]
    fn progress_of_a_stream_has_the_id_minus_one() {
        let response = WatchResponse::Progress {
            watch_id: -1,
            revision: 3,
        };
        let expected = etcdserverpb::WatchResponse {
            header: Some(HEADER),
            watch_id: -1,
            ..Default::default()
        };
        assert_eq!(decoded(&response), expected);
    }
}
