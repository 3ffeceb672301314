//! Responds to the requests that arrive on a frame connection. The connection's task passes each
//! request to the [`Responder`], which lets raft's [`RequestHandler`] handle it and writes the
//! response.
//!
//! Most requests are independent *calls*. The requests of an *append session*, with which a leader
//! streams entries to this follower, are handled and answered in order.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use metastore_member_id::MemberId;
use metastore_proto::peerpb::{AppendResponse, Refusal};
use prost::Message;

use super::frame::{Frame, Kind, MAX_IN_FLIGHT};
use super::frame_reader::PartialFrame;
use super::ordered_start::OrderedStart;
use super::requests::OpenConnection;
use crate::future_set::FutureSet;

/// Maximum number of requests that are handled at the same time.
const MAX_CONCURRENT_CALLS: usize = 1024;
/// Maximum number of requests that wait until others have been handled.
const MAX_WAITING_CALLS: usize = 64 << 10;
/// Maximum size of the responses that the other member has not read yet.
const MAX_UNWRITTEN_BYTES: usize = 4 << 20;

/// A future that resolves with the number of a request and its encoded response.
pub type ResponseFuture = Pin<Box<dyn Future<Output = (u64, Result<Vec<u8>, Refusal>)> + Send>>;
/// A future that resolves with the response to a request of an append session.
pub type AppendFuture = Pin<Box<dyn Future<Output = Result<AppendReply, Refusal>> + Send>>;

/// A response to a request of an append session.
pub struct AppendReply {
    pub response: AppendResponse,
    /// Whether the session continues after this response.
    pub continues: bool,
}

/// Handles the requests of other members. The crate `raft` implements it.
pub trait RequestHandler: Send + Sync + 'static {
    /// Handles any request but those of an append session.
    fn handle_request(self: Arc<Self>, kind: Kind, number: u64, request: Bytes) -> ResponseFuture;
    /// Handles a request of an append session. The first poll of the future determines the
    /// request's place in the order.
    fn handle_append(&self, request: Bytes) -> AppendFuture;
    /// Called when more bytes of a request of an append session have arrived, but not all.
    fn append_arriving(&self, _part: PartialFrame) {}
    /// Called when a connection with a member has ended, whichever of the two opened it.
    fn connection_ended(&self, member: MemberId) -> BoxFuture<'static, ()>;
}

/// The requests of one connection that have no response yet.
///
/// The connection also carries the responses to this member's own requests, and a request in
/// progress may need one of them. So the task stops reading only if the other member behaves
/// abnormally: if it does not read its responses, or has more requests unanswered than a member
/// ever has.
pub(super) struct Responder {
    handler: Arc<dyn RequestHandler>,
    calls: FutureSet<ResponseFuture>,
    /// The calls that wait because too many are in progress.
    waiting: VecDeque<Frame>,
    /// The unanswered requests of the append session. Each has already been passed on to raft.
    appends: OrderedStart<AppendFuture>,
    /// The number of the current append session.
    session: u64,
    /// Whether the session has ended with an error. Later requests of it are ignored.
    session_ended: bool,
    unwritten_bytes: usize,
}

impl Responder {
    pub(super) fn new(handler: Arc<dyn RequestHandler>) -> Self {
        Self {
            handler,
            calls: FutureSet::default(),
            waiting: VecDeque::new(),
            appends: OrderedStart::default(),
            session: 0,
            session_ended: false,
            unwritten_bytes: 0,
        }
    }

    /// Drops the unanswered requests, and tells the handler that the connection with `member` has
    /// ended.
    pub(super) fn end(self, member: MemberId) -> BoxFuture<'static, ()> {
        self.handler.connection_ended(member)
    }

    /// Returns whether reading should stop until a response is ready or written.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= MAX_WAITING_CALLS
            || self.appends.len() > MAX_IN_FLIGHT
            || self.unwritten_bytes > MAX_UNWRITTEN_BYTES
    }

    /// Records that all responses have been written. Returns whether reading can continue because
    /// of that.
    pub(super) fn written(&mut self) -> bool {
        let was_full = self.unwritten_bytes > MAX_UNWRITTEN_BYTES;
        self.unwritten_bytes = 0;
        was_full && !self.is_full()
    }

    pub(super) fn handle_request(
        &mut self,
        frame: Frame,
        connection: &OpenConnection,
        context: &mut Context<'_>,
    ) -> io::Result<()> {
        match frame.kind {
            Kind::Append => self.append(frame, context),
            Kind::Ping => self.reply(connection, frame.number, Ok(Vec::new()))?,
            // A heartbeat is never queued behind other calls. Those calls may wait for something
            // that itself depends on the heartbeats of the leader.
            Kind::Heartbeat => self.call(frame),
            _ if self.calls.len() >= MAX_CONCURRENT_CALLS => self.waiting.push_back(frame),
            _ => self.call(frame),
        }
        Ok(())
    }

    pub(super) fn handle_partial_frame(&self, part: PartialFrame) {
        if part.kind == Some(Kind::Append) {
            self.handler.append_arriving(part);
        }
    }

    fn call(&self, frame: Frame) {
        let handler = self.handler.clone();
        self.calls
            .push(handler.handle_request(frame.kind, frame.number, frame.body));
    }

    /// Starts a request of an append session. A higher number begins a new session, and ends the
    /// previous one.
    fn append(&mut self, frame: Frame, context: &mut Context<'_>) {
        if frame.number > self.session {
            self.session = frame.number;
            self.session_ended = false;
            self.appends.clear();
        }

        // The requests of an ended or an older session are ignored.
        if !self.session_ended && frame.number == self.session {
            self.appends
                .push(self.handler.handle_append(frame.body), context);
        }
    }

    /// Writes the responses that are ready.
    pub(super) fn flush_responses(
        &mut self,
        connection: &OpenConnection,
        context: &mut Context<'_>,
    ) -> io::Result<()> {
        while !self.calls.is_empty()
            && let Poll::Ready((number, response)) = self.calls.poll_next(context)
        {
            self.reply(connection, number, response)?;
            if self.calls.len() < MAX_CONCURRENT_CALLS
                && let Some(frame) = self.waiting.pop_front()
            {
                self.call(frame);
            }
        }

        while let Poll::Ready(appended) = self.appends.poll_next(context) {
            let last = !appended.as_ref().is_ok_and(|appended| appended.continues);
            let response = appended.map(|appended| appended.response.encode_to_vec());
            self.reply(connection, self.session, response)?;
            if last {
                self.session_ended = true;
                self.appends.clear();
            }
        }
        Ok(())
    }

    fn reply(
        &mut self,
        connection: &OpenConnection,
        number: u64,
        response: Result<Vec<u8>, Refusal>,
    ) -> io::Result<()> {
        let (kind, body) = match response {
            Ok(response) => (Kind::Response, response),
            Err(refusal) => (Kind::Error, refusal.encode_to_vec()),
        };
        let bytes = connection.frame_writer().put_encoded(kind, number, &body)?;
        self.unwritten_bytes += bytes;
        connection.sent(bytes);
        Ok(())
    }
}
