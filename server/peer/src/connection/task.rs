//! The task that serves one end of a frame connection. It reads the frames, responds to requests,
//! delivers responses, and writes what other tasks could not write immediately. It also closes a
//! connection on which nothing arrives. Both ends run the same task.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use metastore_member_id::MemberId;
use tokio::io::split;
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep};

use super::frame::{Frame, Kind};
use super::frame_reader::FrameReader;
use super::frame_writer::FrameWriter;
use super::requests::OpenConnection;
use super::responder::{RequestHandler, Responder};
use crate::dial::PeerStream;

/// A function that hands an incoming connection to this member's `FrameClient` for the member that
/// has opened it, so that requests can go the other way too. It returns false as long as that
/// member is not known here. This is unrelated to the offer of a repair.
pub(crate) type Offer = Box<dyn Fn(&Arc<OpenConnection>) -> bool + Send + Sync>;

/// Serves a connection that the member `from` has opened, until the connection ends or `revoked`
/// resolves. The latter means that another process is now accepted as that member.
pub(crate) async fn serve_incoming(
    stream: Box<dyn PeerStream>,
    handler: Arc<dyn RequestHandler>,
    from: MemberId,
    offer: Offer,
    idle_timeout: Duration,
    revoked: impl Future<Output = ()>,
) {
    let read = Bytes::new();
    let mut task = ConnectionTask::new(from, stream, read, Some(handler.clone()), idle_timeout);
    task.offer = Some(offer);
    task.offer_to_clients();
    let connection = task.connection().clone();

    // The frames have a task of their own, so that `revoked` is not polled for each of them.
    let mut serving = JoinSet::new();
    serving.spawn(task.run());
    tokio::select! {
        biased;
        _ = serving.join_next() => return,
        () = revoked => serving.shutdown().await,
    }

    if !connection.is_closed() {
        connection.close(&io::Error::other("another process is the member"));
    }
    handler.connection_ended(from).await;
}

pub(super) struct ConnectionTask {
    /// The member at the other end.
    member: MemberId,
    connection: Arc<OpenConnection>,
    frame_reader: FrameReader,
    /// Handles the other member's requests. It is `None` if this member expects none.
    responder: Option<Responder>,
    /// Hands the connection to this member's `FrameClient`. It is tried again at each frame until
    /// it succeeds, because the member that has opened the connection may not be known here yet.
    offer: Option<Offer>,
    idle_timeout: Duration,
    /// Wakes the task when the idle timeout has to be checked again.
    timer: Pin<Box<Sleep>>,
    /// Whether this member has opened the connection, so that it sends the pings.
    pings: bool,
    /// When the ping was sent that has no response yet.
    pinged: Option<Instant>,
}

impl ConnectionTask {
    /// Creates a task. `read` contains the bytes that have already arrived on `stream`.
    fn new(
        member: MemberId,
        stream: Box<dyn PeerStream>,
        read: Bytes,
        handler: Option<Arc<dyn RequestHandler>>,
        idle_timeout: Duration,
    ) -> Self {
        let (read_half, write_half) = split(stream);
        Self {
            member,
            connection: Arc::new(OpenConnection::new(FrameWriter::new(write_half))),
            frame_reader: FrameReader::new(read_half, read),
            responder: handler.map(Responder::new),
            offer: None,
            idle_timeout,
            timer: Box::pin(sleep(idle_timeout)),
            pings: false,
            pinged: None,
        }
    }

    /// Creates the task of a connection that this member has opened.
    pub(super) fn for_outgoing(
        member: MemberId,
        stream: Box<dyn PeerStream>,
        read: Bytes,
        handler: Option<Arc<dyn RequestHandler>>,
        idle_timeout: Duration,
    ) -> Self {
        let mut task = Self::new(member, stream, read, handler, idle_timeout);
        task.pings = true;
        task.timer = Box::pin(sleep(idle_timeout / 5));
        task
    }

    pub(super) fn connection(&self) -> &Arc<OpenConnection> {
        &self.connection
    }

    /// Runs until the connection ends.
    pub(super) async fn run(mut self) {
        let error = poll_fn(|context| self.poll(context)).await;
        self.connection.close(&error);
        let Self {
            responder, member, ..
        } = self;
        if let Some(responder) = responder {
            responder.end(member).await;
        }
    }

    fn offer_to_clients(&mut self) {
        let connection = &self.connection;
        self.offer.take_if(|offer| offer(connection));
    }

    /// Does all work that is possible now. It is ready when the connection has ended, with the
    /// reason.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            let mut is_full = false;
            if let Some(responder) = &mut self.responder {
                if let Err(error) = responder.flush_responses(&self.connection, context) {
                    return Poll::Ready(error);
                }
                is_full = responder.is_full();
            }

            if !is_full {
                match self.frame_reader.poll_frame(context) {
                    Poll::Ready(Ok(Some(frame))) => match self.handle_frame(frame, context) {
                        Ok(()) => continue,
                        Err(error) => return Poll::Ready(error),
                    },
                    Poll::Ready(Ok(None)) => {
                        return Poll::Ready(io::ErrorKind::ConnectionAborted.into());
                    }
                    Poll::Ready(Err(error)) => return Poll::Ready(error),
                    Poll::Pending => self.report_progress(),
                }
            }

            // Write what is buffered. That may make room to read more requests.
            match self.connection.frame_writer().poll_flush(context) {
                Poll::Ready(Ok(())) => {
                    if self.responder.as_mut().is_some_and(Responder::written) {
                        continue;
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(error),
                Poll::Pending => {}
            }

            if self.timer.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            if let Err(error) = self.check_idle_timeout() {
                return Poll::Ready(error);
            }
        }
    }

    /// Reports that a part of a long frame has arrived.
    fn report_progress(&mut self) {
        let Some(part) = self.frame_reader.take_progress() else {
            return;
        };
        self.connection.set_receiving();
        if let Some(responder) = &self.responder {
            responder.handle_partial_frame(part);
        }
    }

    fn handle_frame(&mut self, frame: Frame, context: &mut Context<'_>) -> io::Result<()> {
        if self.offer.is_some() {
            self.offer_to_clients();
        }
        self.connection.received(&frame);

        match (&mut self.responder, frame.kind) {
            (_, Kind::Response | Kind::Error) => {
                self.connection.deliver(frame);
                Ok(())
            }
            (Some(responder), _) => responder.handle_request(frame, &self.connection, context),
            (None, kind) => {
                let message = format!("a request ({kind:?}) where none was expected");
                Err(io::Error::new(io::ErrorKind::InvalidData, message))
            }
        }
    }

    /// Fails if the connection has been silent for the idle timeout, and otherwise resets the
    /// timer. On the side that has opened the connection, it also sends a ping after a fifth of
    /// that timeout.
    ///
    /// # Errors
    /// Fails if the idle timeout has passed.
    fn check_idle_timeout(&mut self) -> io::Result<()> {
        // A full socket that accepts bytes again proves that the other side is alive, too.
        let alive = self
            .frame_reader
            .last_received()
            .max(self.connection.frame_writer().last_progress());
        self.pinged.take_if(|pinged| *pinged <= alive);

        let now = Instant::now();
        let ping_interval = self.idle_timeout / 5;
        if self.pings && self.pinged.is_none() && now >= alive + ping_interval {
            self.pinged = Some(now);
            self.connection.ping();
        }

        // The connection ends at `end`, and the timer should fire again at `next`.
        let (end, next) = match self.pinged {
            // The ping has the remaining four fifths of the timeout for its response. The timer
            // fires earlier, because after a response the next ping is due.
            Some(pinged) => (pinged + ping_interval * 4, now + ping_interval),
            None if self.pings => (alive + self.idle_timeout, alive + ping_interval),
            None => (alive + self.idle_timeout, alive + self.idle_timeout),
        };

        if end <= now {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.timer.as_mut().reset(next.min(end));
        Ok(())
    }
}
