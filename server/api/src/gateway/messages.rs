//! Converts the JSON of a request to encoded messages.
//!
//! Guarantees: the size of each message and its text is limited, and so is the total size of all incomplete texts.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt};
use hyper::body::Body as _;
use metastore_grpc::{self as grpc, Code, ConnectionBudget, PartialRequest};
use metastore_proto::description::Message;

use super::json::{self, JsonSplitter};
use crate::connection::RequestBody;
use crate::error::{self, RpcError};

/// Texts up to this size count towards the budget only while the client does not finish them.
pub(super) const UNMETERED_BYTES: usize = 64 * 1024;

type BodyStream = BoxStream<'static, Result<Bytes, RpcError>>;

/// The text of a request, received in parts.
pub(super) struct BodyText {
    pub(super) pieces: BodyStream,
    /// Incomplete messages count towards it.
    pub(super) connection_budget: ConnectionBudget,
}

/// The messages of a request.
pub(super) struct RequestMessages {
    text: BodyText,
    values: JsonSplitter,
    partial_request: Option<PartialRequest>,
    descriptor: &'static Message,
    limit: usize,
}

impl BodyText {
    /// Reads the text from an HTTP request.
    pub(super) fn of(body: RequestBody, connection_budget: ConnectionBudget) -> Self {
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
            connection_budget,
        }
    }
}

impl RequestMessages {
    /// Reads messages of the type `descriptor`, each with at most `limit` encoded bytes.
    pub(super) fn new(text: BodyText, descriptor: &'static Message, limit: usize) -> Self {
        Self {
            text,
            values: JsonSplitter::default(),
            partial_request: None,
            descriptor,
            limit,
        }
    }

    /// Returns the first message, or an empty one if there is none. As in etcd, the rest is ignored.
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

    async fn next(&mut self) -> Result<Option<Bytes>, RpcError> {
        loop {
            if let Some(value) = self.values.next().map_err(invalid)? {
                self.partial_request = None;
                return self.encode(&value).map(Some);
            }
            match poll_fn(|context| self.poll_text(context)).await {
                Some(piece) => self.add(&piece?)?,
                None => {
                    let last = self.values.last().map_err(invalid)?;
                    return last.map(|value| self.encode(&value)).transpose();
                }
            }
        }
    }

    fn poll_text(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, RpcError>>> {
        if let Poll::Ready(piece) = self.text.pieces.poll_next_unpin(context) {
            return Poll::Ready(piece);
        }
        if self.values.pending_bytes() > 0
            && let Err(rpc_error) = self.reserve_budget()
        {
            return Poll::Ready(Some(Err(rpc_error)));
        }
        match &mut self.partial_request {
            Some(partial_request) => {
                let overdue = partial_request.poll_timeout(context);
                overdue.map(|status| Some(Err(status.into())))
            }
            None => Poll::Pending,
        }
    }

    fn add(&mut self, piece: &[u8]) -> Result<(), RpcError> {
        self.values.add(piece);
        // Base64 needs a third more than its content, and names and whitespace need space too.
        let max_pending_bytes = 2 * self.limit;
        if self.values.pending_bytes() > max_pending_bytes {
            return Err(grpc::too_large(self.values.pending_bytes(), max_pending_bytes).into());
        }
        if self.values.pending_bytes() > UNMETERED_BYTES || self.partial_request.is_some() {
            self.reserve_budget()?;
        }
        Ok(())
    }

    fn reserve_budget(&mut self) -> Result<(), RpcError> {
        let waiting = self.values.pending_bytes();
        match &mut self.partial_request {
            Some(partial_request) => Ok(partial_request.grow(waiting)?),
            None => {
                self.partial_request = Some(PartialRequest::start(
                    &self.text.connection_budget,
                    2 * waiting,
                )?);
                Ok(())
            }
        }
    }

    fn encode(&self, value: &[u8]) -> Result<Bytes, RpcError> {
        let message = json::to_wire(value, self.descriptor).map_err(invalid)?;
        if message.len() > self.limit {
            return Err(grpc::too_large(message.len(), self.limit).into());
        }
        Ok(message.into())
    }
}

fn invalid(error: String) -> RpcError {
    RpcError::with_text(Code::InvalidArgument, error)
}

/// Makes incomplete messages time out. All tests share the budget, so this is never undone.
#[cfg(test)]
pub(super) fn make_budget_scarce() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let request = PartialRequest::start(&ConnectionBudget::default(), 32 << 20);
        Box::leak(Box::new(request.expect("free capacity")));
    });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metastore_proto::description::Method;
    use tokio::time::{Instant, timeout};

    use super::*;

    fn messages(pieces: &'static [&'static str], limit: usize) -> RequestMessages {
        let pieces = pieces
            .iter()
            .map(|piece| Ok(Bytes::from_static(piece.as_bytes())));
        let pieces = stream::iter(pieces).boxed();
        of(pieces, ConnectionBudget::default(), limit)
    }

    fn of(
        pieces: BodyStream,
        connection_budget: ConnectionBudget,
        limit: usize,
    ) -> RequestMessages {
        let method = Method::find("etcdserverpb.Lease", "LeaseKeepAlive").expect("described");
        let text = BodyText {
            pieces,
            connection_budget,
        };
        RequestMessages::new(text, method.request, limit)
    }

    /// Returns the messages of a client that has stopped sending but stays connected.
    fn stalled(text: impl Into<Bytes>, connection_budget: &ConnectionBudget) -> RequestMessages {
        let pieces = stream::iter([Ok(text.into())]).chain(stream::pending());
        of(pieces.boxed(), connection_budget.clone(), 1 << 20)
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
    async fn incomplete_messages_time_out_and_idle_streams_do_not() {
        make_budget_scarce();
        let connection_budget = ConnectionBudget::default();
        let since = Instant::now();
        let result = stalled("{\"ID\":", &connection_budget).into_first().await;
        assert_eq!(result, Err(error::TIMEOUT));
        assert_eq!(since.elapsed().as_secs(), 30);

        let mut messages = stalled("{\"ID\":7}\n", &connection_budget);
        assert_eq!(messages.next().await, Ok(Some(Bytes::from_static(&[8, 7]))));
        let idle = timeout(Duration::from_secs(300), messages.next()).await;
        idle.expect_err("no message has started");
    }

    #[tokio::test(start_paused = true)]
    async fn unfinished_bodies_count_towards_the_connection_budget() {
        make_budget_scarce();
        let connection_budget = ConnectionBudget::default();
        let other_requests =
            std::iter::from_fn(|| PartialRequest::start(&connection_budget, UNMETERED_BYTES).ok());
        // Uses the whole budget of the connection.
        let other_requests: Vec<_> = other_requests.collect();
        let text = || [&b"{"[..], &[b' '; 4 * UNMETERED_BYTES]].concat();
        let result = stalled(text(), &connection_budget).into_first().await;
        assert_eq!(result, Err(error::TOO_MANY_REQUESTS));
        // Another connection has its own budget, and only the timeout applies.
        let result = stalled(text(), &ConnectionBudget::default())
            .into_first()
            .await;
        assert_eq!(result, Err(error::TIMEOUT));
        drop(other_requests);
        let result = stalled(text(), &connection_budget).into_first().await;
        assert_eq!(result, Err(error::TIMEOUT));
    }
}
