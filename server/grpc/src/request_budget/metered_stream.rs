//! The byte stream of a client connection, which is read only as far as the budget for requests
//! allows.
//!
//! A [`MeteredStream`] lies between the socket and hyper. It passes all that hyper reads to the
//! connection's meter, which estimates how much of it is still buffered. It stops reading while the
//! budget has no room for buffered bytes. Writes pass unchanged.

use std::future::Future;
use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::ConnectionBudget;
use super::ledger::CHECK_INTERVAL;
use super::meter::MAX_HTTP1_READ_BYTES;

/// After reads of this total size, the stream reports that it is not ready, so that the requests
/// get a turn. h2 reads as long as it can, and only then passes anything on.
const TURN_BYTES: usize = 256 << 10;

/// Counts what hyper reads from a connection.
pub struct MeteredStream<S> {
    stream: S,
    connection: ConnectionBudget,
    turn: Turn,
    /// The timer for asking the ledger again. It exists while the budget pauses the connection.
    check: Option<Pin<Box<Sleep>>>,
}

/// How much hyper has read without an interruption.
#[derive(Clone, Copy)]
enum Turn {
    /// The last read was not ready.
    Idle,
    /// This number of bytes was read since a read was last not ready.
    Reading(usize),
    /// Nothing is read until hyper has passed on all requests.
    Yielding,
}

impl<S> MeteredStream<S> {
    pub fn new(stream: S, connection: ConnectionBudget) -> Self {
        Self {
            stream,
            connection,
            turn: Turn::Idle,
            check: None,
        }
    }

    /// Waits while the budget for buffered bytes is used up.
    #[cold]
    fn poll_resumed(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        let client = &self.connection.0.client;
        let mut ledger = self.connection.ledger().lock();
        if !ledger.pauses(client, context.waker(), now) {
            self.check = None;
            return Poll::Ready(());
        }
        drop(ledger);

        let check = self
            .check
            .get_or_insert_with(|| Box::pin(sleep(CHECK_INTERVAL)));
        while check.as_mut().poll(context).is_ready() {
            check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
        Poll::Pending
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let this = self.get_mut();
        let mut meter = this.connection.0.meter.lock();
        // hyper tries to read again after each request that it passes on. A read without a new
        // request therefore shows that it has none left, unless it is still in a series of reads.
        // Only then does the meter know all bodies, and can drop data that belongs to none of them
        // from its estimate.
        let has_new_request = meter.take_new_request();
        if !has_new_request && !matches!(this.turn, Turn::Reading(_)) {
            meter.forget_discarded();
            this.turn = Turn::Idle;
        }
        this.connection.0.report_change(&mut meter);
        let is_reported = meter.is_reported();
        let is_http1 = meter.is_http1();
        drop(meter);

        let turn_bytes = match this.turn {
            Turn::Idle => 0,
            // The limit of `TURN_BYTES` is for h2, so it does not apply to HTTP/1.1.
            Turn::Reading(bytes) if bytes < TURN_BYTES || is_http1 => bytes,
            Turn::Reading(_) | Turn::Yielding => {
                this.turn = Turn::Yielding;
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        };
        // The turn stays `Idle` if this read is not ready.
        this.turn = Turn::Idle;
        // A connection with so few buffered bytes that the ledger does not count them is never
        // paused.
        if is_reported {
            ready!(this.poll_resumed(context));
        }

        let start = buffer.filled().len();
        if is_http1 {
            let mut limited = (&mut this.stream).take(MAX_HTTP1_READ_BYTES as u64);
            ready!(Pin::new(&mut limited).poll_read(context, buffer))?;
        } else {
            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
        }
        let bytes = &buffer.filled()[start..];
        this.connection.0.meter.lock().read(bytes);
        this.turn = Turn::Reading(turn_bytes.saturating_add(bytes.len()));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
