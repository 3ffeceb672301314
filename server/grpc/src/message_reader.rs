//! Reads the messages in the body of a gRPC request, within the budget for requests. A member and
//! the proxy create a [`MessageReader`] for each call.
//!
//! A large message, one with more than `MAX_SMALL_BYTES`, needs a [`Reservation`]. It waits for its
//! admission, that is, until the budget has granted its memory. A small message never waits, but is
//! counted with a [`Charge`] as long as it is incomplete.
//!
//! Guarantees: a large message counts until it is freed, and so does the large content of a
//! compressed message. While a message waits for its admission, its request counts with all the
//! data that the client can send meanwhile.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::Body;
use metastore_proto::PREFIX_BYTES;

use crate::code::Code;
use crate::compression::{Encoding, decompress};
use crate::framing::{Prefix, ReceivedBytes};
use crate::request_budget::{Charge, ConnectionBudget, MAX_SMALL_BYTES, Reservation, WhileWaiting};
use crate::status::Status;

pub(crate) const NO_MESSAGE: Status = Status::new(
    Code::Internal,
    "cardinality violation: received no request message from non-client-streaming RPC",
);
const MANY_MESSAGES: Status = Status::new(
    Code::Internal,
    "cardinality violation: received multiple request messages for non-client-streaming RPC",
);
const UNEXPECTED_EOF: Status = Status::new(Code::Internal, "unexpected EOF");

/// If the only message of a request has at most this size, it is read while it waits for its
/// admission, and counts only with its length. A message that is not read counts with the whole
/// flow-control window of its stream, because the client can send more data after it.
const MAX_READ_AHEAD_BYTES: usize = 256 << 10;

/// Reads messages with at most `limit` bytes.
pub struct MessageReader<B> {
    /// The body, or `None` after it has ended.
    body: Option<B>,
    received: ReceivedBytes,
    /// The memory that is reserved for the next message, if that message is large.
    reservation: Option<Box<Reservation>>,
    /// Counts the memory of a small message while the message is incomplete.
    charge: Charge,
    limit: usize,
    encoding: Encoding,
    /// Whether the request must have exactly one message.
    is_single: bool,
}

impl<B: Body<Data = Bytes> + Unpin> MessageReader<B> {
    #[inline]
    pub fn new(body: B, limit: usize, encoding: Encoding, connection: ConnectionBudget) -> Self {
        Self {
            body: Some(body),
            received: ReceivedBytes::EMPTY,
            reservation: None,
            charge: Charge::new(connection),
            limit,
            encoding,
            is_single: false,
        }
    }

    /// Returns the only message of a request. The message counts as incomplete until the body has
    /// ended.
    pub async fn single_message(&mut self) -> Result<Bytes, Status> {
        self.is_single = true;
        let message = poll_fn(|context| self.poll_content(context)).await;
        let message = message.inspect_err(|_| self.abort())?.ok_or(NO_MESSAGE)?;

        let has_ended = poll_fn(|context| self.poll_end(context, message.len())).await;
        if has_ended.inspect_err(|_| self.abort())? {
            return Ok(self.finish(message));
        }

        // More data follows. If it is not a valid message, its error takes precedence.
        drop(self.finish(message));
        poll_fn(|context| self.poll_next(context)).await?;
        Err(MANY_MESSAGES)
    }

    /// Returns the next message, or `None` at the end. No message follows an error.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let message = ready!(self.poll_content(context)).inspect_err(|_| self.abort())?;
        Poll::Ready(Ok(message.map(|message| self.finish(message))))
    }

    /// Returns the decompressed content of the next message. The caller must pass it to
    /// [`Self::finish`].
    fn poll_content(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(prefix) = self.received.prefix(self.limit)? {
                if prefix.length > MAX_SMALL_BYTES {
                    ready!(self.poll_reserve(context, prefix))?;
                }
                if self.received.message(prefix).is_some() {
                    return self.poll_decode(context, prefix).map_ok(Some);
                }
            }

            if !ready!(self.poll_chunk(context, 0))? {
                return Poll::Ready(match self.received.bytes() {
                    [] => Ok(None),
                    _ => Err(UNEXPECTED_EOF),
                });
            }
        }
    }

    /// Returns whether the body ends after the message of `bytes` that was just taken.
    fn poll_end(&mut self, context: &mut Context<'_>, bytes: usize) -> Poll<Result<bool, Status>> {
        while self.received.bytes().is_empty() {
            if self.body.as_ref().is_some_and(Body::is_end_stream) {
                self.body = None;
            }
            if !ready!(self.poll_chunk(context, bytes))? {
                return Poll::Ready(Ok(true));
            }
        }
        Poll::Ready(Ok(false))
    }

    /// Adds the next chunk to the received bytes. Returns false at the end of the body.
    ///
    /// As long as no chunk has arrived, the bytes of the incomplete request are counted, and the
    /// budget can end the request with an error. These bytes include `taken_bytes`: the size of a
    /// message that the caller has already taken, and holds until the body ends.
    fn poll_chunk(
        &mut self,
        context: &mut Context<'_>,
        taken_bytes: usize,
    ) -> Poll<Result<bool, Status>> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(Ok(false));
        };

        match Pin::new(body).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => {
                // Trailers from a client have no meaning in gRPC.
                if let Ok(data) = frame.into_data() {
                    self.received.add(data);
                }
                Poll::Ready(Ok(true))
            }
            Poll::Ready(Some(Err(_))) => Poll::Ready(Err(Status::CANCELED)),
            Poll::Ready(None) => {
                self.body = None;
                Poll::Ready(Ok(false))
            }
            Poll::Pending => {
                if let Some(reservation) = &mut self.reservation {
                    let bytes = taken_bytes + self.received.bytes().len();
                    return reservation.poll_reset(context, bytes).map(Err);
                }
                self.charge.set(taken_bytes + self.received.capacity())?;
                Poll::Pending
            }
        }
    }

    /// Waits for the memory of a large message. The content of a compressed message can have any
    /// size up to the limit, so the limit is reserved in addition.
    fn poll_reserve(
        &mut self,
        context: &mut Context<'_>,
        prefix: Prefix,
    ) -> Poll<Result<(), Status>> {
        let mut bytes = prefix.length;
        if self.is_compressed(prefix) {
            bytes += self.limit;
        }

        let reads_ahead = self.is_single && prefix.length <= MAX_READ_AHEAD_BYTES;
        let while_waiting = if reads_ahead {
            // A compressed message can be tiny and still need a reservation. It then counts with
            // `MAX_SMALL_BYTES`, to cover the other memory of its request.
            let max_bytes = prefix.length.max(MAX_SMALL_BYTES);
            WhileWaiting::Read { max_bytes }
        } else {
            let max_bytes = usize::MAX;
            WhileWaiting::Unread { max_bytes }
        };

        self.charge.clear();
        let reserve = || {
            Box::new(Reservation::new(
                self.charge.connection(),
                bytes,
                while_waiting,
            ))
        };

        let admission = self
            .reservation
            .get_or_insert_with(reserve)
            .poll_admitted(context);
        if admission.is_pending() && reads_ahead {
            return self.poll_read_ahead(context, prefix).map(Err);
        }
        admission
    }

    /// Reads the only message of a request while that message waits for its admission. The result
    /// is ready only if the request fails, for example because data follows the message.
    fn poll_read_ahead(&mut self, context: &mut Context<'_>, prefix: Prefix) -> Poll<Status> {
        while self.received.bytes().len() <= PREFIX_BYTES + prefix.length {
            match ready!(self.poll_chunk(context, 0)) {
                Ok(true) => {}
                // The body has ended, but the message still waits for its admission, which wakes
                // the task.
                Ok(false) => return Poll::Pending,
                Err(status) => return Poll::Ready(status),
            }
        }
        Poll::Ready(MANY_MESSAGES)
    }

    /// Takes a complete message, and returns its content.
    fn poll_decode(
        &mut self,
        context: &mut Context<'_>,
        prefix: Prefix,
    ) -> Poll<Result<Bytes, Status>> {
        if self.is_compressed(prefix) {
            let message = self.received.message(prefix).unwrap_or_default();
            // Small content needs no reservation, so decompressing is first tried with a low limit.
            // If the content exceeds that limit, the message reserves memory and is decompressed
            // again.
            if self.reservation.is_none() {
                match decompress(message, MAX_SMALL_BYTES.min(self.limit)) {
                    Err(status) if status.code() == Code::ResourceExhausted => {}
                    content => {
                        self.received.take(prefix);
                        return Poll::Ready(content);
                    }
                }
            }
            ready!(self.poll_reserve(context, prefix))?;
        }

        let message = self.received.take(prefix);
        Poll::Ready(self.encoding.decode(prefix.flag, message, self.limit))
    }

    #[inline]
    fn is_compressed(&self, prefix: Prefix) -> bool {
        prefix.flag == 1 && self.encoding == Encoding::Gzip
    }

    /// Ends the counting of an incomplete message. If the message has a reservation, the returned
    /// bytes keep it.
    #[inline]
    fn finish(&mut self, message: Bytes) -> Bytes {
        self.charge.clear();
        match self.reservation.take() {
            Some(reservation) => reservation.attach(message),
            None => message,
        }
    }

    /// Frees all memory after an error. This cannot wait until the reader is dropped, because the
    /// error may have to wait for a client that does not read.
    #[cold]
    fn abort(&mut self) {
        self.body = None;
        self.received = ReceivedBytes::EMPTY;
        self.reservation = None;
        self.charge.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::convert::Infallible;
    use std::sync::Arc;

    use futures::FutureExt;
    use hyper::body::Frame;

    use super::*;
    use crate::message::{EncodedMessage, message_buffer};
    use crate::request_budget::{RequestBudget, Windows};

    const LARGE: usize = 1 << 20;

    /// A body that stays open after its chunks.
    struct OpenBody(VecDeque<Bytes>);

    impl Body for OpenBody {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            match self.0.pop_front() {
                Some(chunk) => Poll::Ready(Some(Ok(Frame::data(chunk)))),
                None => Poll::Pending,
            }
        }
    }

    /// Returns a budget in which connections that were not served have room for two large messages.
    fn budget() -> Arc<RequestBudget> {
        let windows = Windows {
            stream_bytes: 256 << 10,
            connection_bytes: 32 << 20,
        };
        RequestBudget::new(12 * LARGE, windows)
    }

    fn framed(length: usize) -> Vec<u8> {
        [message_buffer(length, 0), vec![7; length]].concat()
    }

    fn reader(connection: ConnectionBudget, bytes: &[u8]) -> MessageReader<OpenBody> {
        let chunks = bytes.chunks(MAX_SMALL_BYTES).map(Bytes::copy_from_slice);
        MessageReader::new(
            OpenBody(chunks.collect()),
            LARGE,
            Encoding::Gzip,
            connection,
        )
    }

    async fn next(reader: &mut MessageReader<OpenBody>) -> Result<Bytes, Status> {
        let message = poll_fn(|context| reader.poll_next(context)).await?;
        Ok(message.expect("the body stays open"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_counts_until_its_last_part_is_freed_even_if_it_was_compressed() {
        let plain = framed(LARGE);
        let compressed = Encoding::Gzip.encode(EncodedMessage::from_framed(plain.clone().into()));
        let compressed = compressed.await.into_chunks().collect::<Vec<_>>().concat();
        assert!(compressed.len() < MAX_SMALL_BYTES);
        for bytes in [plain, compressed] {
            let budget = budget();
            let [mut first, mut second, mut third] =
                [(); 3].map(|()| reader(budget.connection(), &bytes));
            let part = next(&mut first).await.unwrap().slice(..1);
            let _second = next(&mut second).await.unwrap();
            assert!(next(&mut third).now_or_never().is_none());
            drop(part);
            assert_eq!(next(&mut third).await.unwrap(), vec![7; LARGE]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_message_without_the_end_of_its_body_is_reset_when_others_wait() {
        let budget = budget();
        let [mut first, mut second, mut third] =
            [(); 3].map(|()| reader(budget.connection(), &framed(LARGE)));
        let open = async {
            tokio::select! {
                biased;
                result = first.single_message() => result,
                result = second.single_message() => result,
            }
        };
        let (open, third) = futures::join!(open, next(&mut third));
        assert_eq!(open, Err(Status::RECEIVE_TIMEOUT));
        assert_eq!(third.unwrap().len(), LARGE);
    }

    /// Returns the messages that leave no room for others.
    async fn fill(budget: &Arc<RequestBudget>) -> Vec<Bytes> {
        let mut messages = Vec::new();
        for _ in 0..4 {
            let connection = budget.connection();
            connection.mark_served();
            messages.push(next(&mut reader(connection, &framed(LARGE))).await.unwrap());
        }
        messages
    }

    /// Returns how many requests with these bytes can wait.
    async fn count_waiting(bytes: &[u8], is_single: bool) -> usize {
        let budget = budget();
        let _admitted = fill(&budget).await;
        let connection = budget.connection();
        let mut readers = Vec::new();
        loop {
            let mut reader = reader(connection.clone(), bytes);
            reader.is_single = is_single;
            if let Some(result) = next(&mut reader).now_or_never() {
                assert_eq!(result.err(), Some(Status::OVER_BUDGET));
                return readers.len();
            }
            readers.push(reader);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_message_counts_with_what_its_client_can_send() {
        let plain = framed(LARGE / 32);
        let compressed = Encoding::Gzip.encode(EncodedMessage::from_framed(plain.clone().into()));
        let compressed = compressed.await.into_chunks().collect::<Vec<_>>().concat();

        // The waiting messages have 4 MiB, and the window of a stream has 256 KiB.
        assert_eq!(count_waiting(&plain, false).await, 16);
        assert_eq!(count_waiting(&plain, true).await, 128);
        assert_eq!(count_waiting(&compressed, true).await, 256);
        assert_eq!(count_waiting(&framed(LARGE), true).await, 16);
    }

    #[tokio::test(start_paused = true)]
    async fn data_after_a_single_message_fails_its_request_while_it_waits() {
        let budget = budget();
        let _admitted = fill(&budget).await;
        let bytes = [framed(LARGE / 32), vec![0]].concat();
        let mut reader = reader(budget.connection(), &bytes);
        let result = reader.single_message().now_or_never();
        assert_eq!(result, Some(Err(MANY_MESSAGES)));
    }

    #[tokio::test(start_paused = true)]
    async fn too_many_small_incomplete_messages_are_refused() {
        let budget = budget();
        let connection = budget.connection();
        let incomplete = &framed(10_000)[..9_000];
        let mut readers = Vec::new();
        let refusal = loop {
            let mut reader = reader(connection.clone(), incomplete);
            match next(&mut reader).now_or_never() {
                Some(result) => break result,
                None => readers.push(reader),
            }
            assert!(readers.len() * incomplete.len() < 2 * LARGE);
        };
        assert_eq!(refusal, Err(Status::OVER_BUDGET));
        let mut other = reader(budget.connection(), incomplete);
        assert!(next(&mut other).now_or_never().is_none());
    }
}
