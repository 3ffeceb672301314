//! Reads the JSON body of a request to the gateway, and converts it to the encoded messages that
//! the handlers of the services expect. The body comes over HTTP or over a WebSocket.
//!
//! Guarantees: the size of each message and of its text is limited, and both count towards the
//! budget for requests. A JSON value with more than `MAX_SMALL_BYTES` is called large: it must wait
//! until the budget has reserved its memory. A small one never waits, and is only counted.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use hyper::body::Body as _;
use metastore_grpc::{
    self as grpc, Charge, Code, ConnectionBudget, MAX_SMALL_BYTES, Reservation, WhileWaiting,
};
use metastore_proto::description::Message;

use super::json::{self, JsonSplitter};
use crate::connection::RequestBody;
use crate::error::{self, RpcError};

type BodyStream = BoxStream<'static, Result<Bytes, RpcError>>;

/// The text of a request, which arrives in pieces.
pub(super) struct BodyText {
    pub(super) pieces: BodyStream,
    /// The length of the whole text, if it is known.
    pub(super) length: Option<usize>,
    pub(super) connection_budget: ConnectionBudget,
}

/// Converts the text of a request to messages, one at a time.
pub(super) struct RequestMessages {
    pieces: BodyStream,
    /// The rest of the last piece. A piece from a WebSocket can be large, so it is added to
    /// `values` in small steps.
    piece: Bytes,
    values: JsonSplitter,
    /// The memory that is reserved for the next JSON value, if that value is large.
    reservation: Option<Reservation>,
    /// The size of such a reservation: the length of the whole text, or else the maximum for a
    /// value.
    reservation_bytes: usize,
    /// Counts the memory of a small value while the value is incomplete.
    charge: Charge,
    descriptor: &'static Message,
    /// Maximum size of an encoded message.
    limit: usize,
}

impl BodyText {
    /// Reads the text from an HTTP request.
    pub(super) fn of(body: RequestBody, connection_budget: ConnectionBudget) -> Self {
        let length = body.size_hint().exact();

        let pieces = stream::unfold(body, |mut body| async {
            loop {
                let frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await?;
                match frame.map(hyper::body::Frame::into_data) {
                    Ok(Ok(piece)) => return Some((Ok(piece), body)),
                    // Trailers are ignored.
                    Ok(Err(_)) => {}
                    Err(_) => return Some((Err(error::CONTEXT_CANCELED), body)),
                }
            }
        });

        Self {
            pieces: pieces.boxed(),
            length: length.and_then(|length| usize::try_from(length).ok()),
            connection_budget,
        }
    }
}

impl RequestMessages {
    /// Reads messages of the type `descriptor`, each with at most `limit` encoded bytes.
    pub(super) fn new(text: BodyText, descriptor: &'static Message, limit: usize) -> Self {
        // The text is added in steps of `MAX_SMALL_BYTES`, so it can exceed its limit by one step
        // before it is rejected.
        let longest = max_text_bytes(limit) + MAX_SMALL_BYTES;
        Self {
            pieces: text.pieces,
            piece: Bytes::new(),
            values: JsonSplitter::default(),
            reservation: None,
            reservation_bytes: text.length.unwrap_or(longest).min(longest),
            charge: Charge::new(text.connection_budget),
            descriptor,
            limit,
        }
    }

    /// Returns the first message, or an empty message if there is none. As in etcd, the rest of the
    /// text is ignored.
    pub(super) async fn into_first(mut self) -> Result<Bytes, RpcError> {
        Ok(self.next().await?.unwrap_or_default())
    }

    /// Returns all messages. The stream ends after an error.
    pub(super) fn into_stream(self) -> impl Stream<Item = Result<Bytes, RpcError>> + Send {
        stream::unfold(Some(self), |messages| async {
            let mut messages = messages?;
            match messages.next().await {
                Ok(message) => Some((Ok(message?), Some(messages))),
                Err(rpc_error) => Some((Err(rpc_error), None)),
            }
        })
    }

    /// Returns the next message, or `None` at the end of the text.
    async fn next(&mut self) -> Result<Option<Bytes>, RpcError> {
        loop {
            if let Some(value) = self.values.next().map_err(invalid)? {
                return self.encode(&value).map(Some);
            }

            if self.values.pending_bytes() > MAX_SMALL_BYTES {
                poll_fn(|context| self.poll_reserve(context)).await?;
            }
            if self.piece.is_empty() {
                let Some(piece) = poll_fn(|context| self.poll_piece(context)).await? else {
                    let last = self.values.last().map_err(invalid)?;
                    return last.map(|value| self.encode(&value)).transpose();
                };
                self.piece = piece;
            }

            let count = self.piece.len().min(MAX_SMALL_BYTES);
            self.values.add(&self.piece.split_to(count));
            let max_bytes = max_text_bytes(self.limit);
            if self.values.pending_bytes() > max_bytes {
                return Err(grpc::too_large(self.values.pending_bytes(), max_bytes).into());
            }
        }
    }

    /// Waits for the memory of a large value. JSON does not announce the size of a value, so only
    /// the length of the whole text limits the reservation.
    fn poll_reserve(&mut self, context: &mut Context<'_>) -> Poll<Result<(), RpcError>> {
        self.charge.clear();
        let reservation = self.reservation.get_or_insert_with(|| {
            // While the request waits, its body is not read, and at most `max_bytes` can arrive:
            // hyper rejects a body that is longer than its header says.
            let max_bytes = self.reservation_bytes;
            let while_waiting = WhileWaiting::Unread { max_bytes };
            Reservation::new(self.charge.connection(), max_bytes, while_waiting)
        });

        ready!(reservation.poll_admitted(context))?;
        self.values.reserve(self.reservation_bytes);
        Poll::Ready(Ok(()))
    }

    /// Returns the next piece of the text. As long as none has arrived, the incomplete value is
    /// counted in the budget for requests. The result is an error if the budget ends the request,
    /// because it is used up or because the client has stalled.
    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, RpcError>> {
        if let Poll::Ready(piece) = self.pieces.poll_next_unpin(context) {
            return Poll::Ready(piece.transpose());
        }

        let bytes = self.values.pending_bytes();
        if let Some(reservation) = &mut self.reservation {
            let reset = reservation.poll_reset(context, bytes);
            return reset.map(|status| Err(status.into()));
        }
        self.values.shrink();
        self.charge.set(bytes)?;
        Poll::Pending
    }

    /// Converts a complete value to a message. The message takes over the reservation of the value.
    fn encode(&mut self, value: &[u8]) -> Result<Bytes, RpcError> {
        self.charge.clear();
        let mut message = json::to_wire(value, self.descriptor).map_err(invalid)?;
        if message.len() > self.limit {
            return Err(grpc::too_large(message.len(), self.limit).into());
        }

        let Some(reservation) = self.reservation.take() else {
            return Ok(message.into());
        };
        self.values.shrink();
        message.shrink_to_fit();
        Ok(reservation.attach(message.into()))
    }
}

/// Returns the maximum length of the text of a message with at most `limit` encoded bytes. Base64
/// needs a third more than its content, and names and whitespace need space too.
pub(super) const fn max_text_bytes(limit: usize) -> usize {
    2 * limit
}

fn invalid(error: String) -> RpcError {
    RpcError::with_text(Code::InvalidArgument, error)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt;
    use metastore_grpc::RequestBudget;
    use metastore_proto::description::Method;

    use super::*;
    use crate::connection::REQUEST_WINDOWS;

    const LIMIT: usize = 1 << 20;

    /// Returns a budget in which connections that were not served have room for one text of unknown
    /// length.
    fn budget() -> Arc<RequestBudget> {
        RequestBudget::new(12 * LIMIT, REQUEST_WINDOWS)
    }

    fn messages(pieces: &'static [&'static str], limit: usize) -> RequestMessages {
        let pieces = pieces
            .iter()
            .map(|piece| Ok(Bytes::from_static(piece.as_bytes())));
        of(stream::iter(pieces).boxed(), &budget(), limit)
    }

    fn of(pieces: BodyStream, budget: &Arc<RequestBudget>, limit: usize) -> RequestMessages {
        let method = Method::find("etcdserverpb.Lease", "LeaseKeepAlive").expect("described");
        let text = BodyText {
            pieces,
            length: None,
            connection_budget: budget.connection(),
        };
        RequestMessages::new(text, method.request, limit)
    }

    /// Returns the messages of a client that has stopped sending but stays connected.
    fn stalled(text: String, budget: &Arc<RequestBudget>) -> RequestMessages {
        let pieces = stream::iter([Ok(text.into())]).chain(stream::pending());
        of(pieces.boxed(), budget, LIMIT)
    }

    #[tokio::test]
    async fn an_empty_body_is_an_empty_message() {
        assert_eq!(messages(&[], 10).into_first().await, Ok(Bytes::new()));
        assert_eq!(
            messages(&["{\"ID\"", ":7} rubbish"], 10).into_first().await,
            Ok(Bytes::from_static(&[8, 7]))
        );
    }

    #[tokio::test]
    async fn reads_messages_until_one_is_invalid() {
        let results = messages(&["{\"ID\":7}\n{\"ID\":", "8}{}{\"ID\":x}{}"], 10).into_stream();
        let results: Vec<_> = results.collect().await;
        let error_text = "invalid character 'x' looking for beginning of value".to_owned();
        let expected = [
            Ok(Bytes::from_static(&[8, 7])),
            Ok(Bytes::from_static(&[8, 8])),
            Ok(Bytes::new()),
            Err(invalid(error_text)),
        ];
        assert_eq!(results, expected);
    }

    #[tokio::test]
    async fn a_message_above_the_limit_is_rejected_before_it_is_received() {
        let incomplete = messages(&["{\"ID\"", ":                 "], 10).into_first();
        assert_eq!(incomplete.await, Err(grpc::too_large(23, 20).into()));
        let complete = messages(&["{\"ID\":\"-1\"}"], 10).into_first();
        assert_eq!(complete.await, Err(grpc::too_large(11, 10).into()));
    }

    #[tokio::test(start_paused = true)]
    async fn an_incomplete_text_is_reset_for_another_one_and_an_idle_stream_holds_nothing() {
        let budget = budget();
        let start = format!("{{{}", " ".repeat(LIMIT));
        let whole = format!("{start}\"ID\":7}}");
        let mut idle = stalled(whole.clone(), &budget);
        assert_eq!(idle.next().await, Ok(Some(Bytes::from_static(&[8, 7]))));
        assert!(idle.next().now_or_never().is_none());

        let (incomplete, waiting) = futures::join!(
            stalled(start, &budget).into_first(),
            stalled(whole, &budget).into_first()
        );
        assert_eq!(incomplete, Err(error::TIMEOUT));
        assert_eq!(waiting, Ok(Bytes::from_static(&[8, 7])));
    }
}
