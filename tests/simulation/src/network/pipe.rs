//! One direction of a connection.

use std::collections::VecDeque;
use std::io::{ErrorKind, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::blockage::{Link, MAX_SMALL_BYTES, Messages};
use super::{Address, Network, SharedLink};
use crate::trace_writer::Tap;
use crate::{clock, trace};

/// A writer waits while more bytes are on their way.
const MAX_BYTES: usize = 1 << 20;

/// With limited bandwidth, longer messages arrive in parts.
const MAX_PART_BYTES: usize = 4 << 10;

/// So many bytes of a blocked large message arrive, which must not count as progress each time.
const PASSING_BYTES: usize = 600;

/// The messages from one process to another on a connection.
pub(super) struct Pipe {
    network: Network,
    from: Address,
    to: Address,
    link: SharedLink,
    /// None if the trace is not written.
    tap: Option<Tap>,
    state: Mutex<PipeState>,
}

#[derive(Default)]
struct PipeState {
    /// The messages and when they arrive. An empty one is the end.
    messages: VecDeque<(Duration, Bytes)>,
    bytes: usize,
    is_ended: bool,
    /// When the reader learns that the connection was reset.
    reset_at: Option<Duration>,
    /// The processes that have lost the connection and could not notify the other one.
    lost_by: Vec<Address>,
    /// When the writer learns that there is no reader any more.
    unread_since: Option<Duration>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    pub(super) fn new(
        network: Network,
        from: Address,
        to: Address,
        link: SharedLink,
        tap: Option<Tap>,
    ) -> Self {
        let state = Mutex::default();
        Self {
            network,
            from,
            to,
            link,
            tap,
            state,
        }
    }

    pub(super) fn wake_reader(&self) {
        if let Some(reader) = self.state.lock().reader.take() {
            reader.wake();
        }
    }

    /// Closes the connection if the process `address` has lost it.
    pub(super) fn report_loss(&self, address: Address) {
        if !self.state.lock().lost_by.contains(&address) {
            return;
        }
        if address == self.from {
            self.send(&[])
        } else {
            self.close()
        }
    }

    fn blocked_messages(&self) -> Option<Messages> {
        let link = self.link.get().copied().flatten();
        self.network.blocked_messages(self.from, self.to, link)
    }

    /// Sends a message; an empty one ends the stream.
    fn send(&self, bytes: &[u8]) {
        if self.network.is_unresponsive(self.from) {
            if bytes.is_empty() {
                self.state.lock().lost_by.push(self.from);
            }
            return;
        }
        trace::record(&[self.from as u8, self.to as u8]);
        trace::record(bytes);
        let is_split = self.blocked_messages() == Some(Messages::Large)
            && bytes.len() > PASSING_BYTES + MAX_SMALL_BYTES;
        let is_reset = self.network.is_reset(self.from, self.to);
        let arrival = self.network.arrival(self.from, self.to);
        let bandwidth = self.network.bandwidth(self.from, self.to);
        let transfer_time = bandwidth.map(|rate| Duration::from_secs(bytes.len() as u64) / rate);
        let mut state = self.state.lock();
        if state.is_ended || state.reset_at.is_some() {
            return;
        }
        if let Some(tap) = &self.tap {
            tap.record(bytes);
        }
        if is_reset {
            state.reset_at = Some(arrival);
            state.bytes = 0;
            state.messages.clear();
            drop(state);
            return self.wake_reader();
        }
        let arrival = state
            .messages
            .back()
            .map_or(arrival, |(last, _)| arrival.max(*last))
            + transfer_time.unwrap_or_default();
        let mut message = Bytes::copy_from_slice(bytes);
        if is_split {
            let beginning = message.split_to(PASSING_BYTES);
            state.messages.push_back((arrival, beginning));
        }
        state.messages.push_back((arrival, message));
        state.bytes += bytes.len();
        state.is_ended = bytes.is_empty();
        drop(state);
        self.wake_reader();
    }

    fn poll_write(&self, context: &Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        let mut state = self.state.lock();
        let is_unread = state
            .unread_since
            .is_some_and(|since| since <= clock::now());
        if state.is_ended || state.reset_at.is_some() || is_unread {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        if state.bytes > MAX_BYTES {
            state.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        let is_limited = self.network.bandwidth(self.from, self.to).is_some();
        let bytes = if is_limited {
            &bytes[..bytes.len().min(MAX_PART_BYTES)]
        } else {
            bytes
        };
        if !bytes.is_empty() {
            self.send(bytes);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    /// Reads what has arrived. If nothing has, returns when the next message arrives, if one was sent.
    fn read(&self, context: &Context<'_>, out: &mut ReadBuf<'_>) -> Arrival {
        let blocked = self.blocked_messages();
        let is_cut = self.network.is_cut(self.from, self.to) || blocked == Some(Messages::All);
        let is_blocked = |message: &Bytes| blocked.is_some() && message.len() > MAX_SMALL_BYTES;
        let mut state = self.state.lock();
        let now = Instant::now();
        let next = state
            .messages
            .front()
            .filter(|(_, message)| !is_blocked(message));
        let next = next.map(|(arrival, _)| *arrival);
        let next = state.reset_at.or(next).map(clock::instant);
        match next.filter(|_| !is_cut) {
            Some(arrival) if arrival <= now => {}
            next => {
                state.reader = Some(context.waker().clone());
                return next.map_or(Arrival::Unknown, Arrival::At);
            }
        }
        if state.reset_at.is_some() {
            return Arrival::Reset;
        }
        while let Some((arrival, message)) = state.messages.front_mut() {
            let has_arrived = clock::instant(*arrival) <= now && !is_blocked(message);
            if !has_arrived || message.is_empty() || out.remaining() == 0 {
                break;
            }
            let count = message.len().min(out.remaining());
            out.put_slice(&message[..count]);
            message.advance(count);
            let is_read = message.is_empty();
            state.bytes -= count;
            if is_read {
                state.messages.pop_front();
            }
        }
        if let Some(writer) = state.writer.take() {
            writer.wake();
        }
        Arrival::Now
    }

    /// Records that the reader has closed the connection.
    fn close(&self) {
        if self.network.is_unresponsive(self.to) {
            self.state.lock().lost_by.push(self.to);
            return;
        }
        let learned = self.network.arrival(self.to, self.from);
        let mut state = self.state.lock();
        state.unread_since = Some(learned);
        state.bytes = 0;
        state.messages.clear();
        if let Some(writer) = state.writer.take() {
            writer.wake();
        }
    }
}

/// When a reader can continue.
enum Arrival {
    Now,
    /// There will be no more messages.
    Reset,
    At(Instant),
    Unknown,
}

/// One end of a connection. Dropping it closes the connection.
pub(crate) struct Stream {
    incoming: Arc<Pipe>,
    outgoing: Arc<Pipe>,
    /// An HTTP/2 server may write before its client, so only the client's bytes tell the kind.
    is_opener: bool,
    /// Ends when the next message arrives.
    arrival: Option<Pin<Box<Sleep>>>,
}

impl Stream {
    /// Returns the end that opens a connection, and the end that accepts it.
    pub(super) fn pair(there: Arc<Pipe>, back: Arc<Pipe>) -> (Self, Self) {
        let accepted = Self {
            incoming: there.clone(),
            outgoing: back.clone(),
            is_opener: false,
            arrival: None,
        };
        let opened = Self {
            incoming: back,
            outgoing: there,
            is_opener: true,
            arrival: None,
        };
        (opened, accepted)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.outgoing.send(&[]);
        self.incoming.close();
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        loop {
            let at = match self.incoming.read(context, out) {
                Arrival::Now => return Poll::Ready(Ok(())),
                Arrival::Reset => return Poll::Ready(Err(ErrorKind::ConnectionReset.into())),
                Arrival::Unknown => return Poll::Pending,
                Arrival::At(at) => at,
            };
            let mut arrival = match self.arrival.take() {
                Some(mut arrival) => {
                    arrival.as_mut().reset(at);
                    arrival
                }
                None => Box::pin(sleep_until(at)),
            };
            let arrived = arrival.as_mut().poll(context);
            self.arrival = Some(arrival);
            if arrived.is_pending() {
                return Poll::Pending;
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        if self.is_opener {
            self.outgoing
                .link
                .get_or_init(|| Link::of_first_message(bytes));
        }
        self.outgoing.poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
        self.outgoing.send(&[]);
        Poll::Ready(Ok(()))
    }
}
