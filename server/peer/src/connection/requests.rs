//! One open frame connection, from the point of view of the tasks that send requests over it. It
//! does not matter which member has opened it.
//!
//! A caller writes its request here and waits. The connection's task reads the frames that arrive,
//! and delivers each response to its request. The connection also notes whether frames arrive at
//! all, for the regular *check* that decides whether it still works.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, oneshot};

use super::frame::{Frame, Kind};
use super::frame_writer::FrameWriter;
use super::response::CallError;
use crate::peer_metrics::PeerMetrics;

/// The frame number for pings whose response no caller waits for.
const PING_NUMBER: u64 = 0;

/// Writes requests and delivers their responses. The connection's task reads the responses.
pub(crate) struct OpenConnection {
    frame_writer: FrameWriter,
    pending: Mutex<PendingCalls>,
    /// The number for the next request or session.
    next: AtomicU64,
    /// The metrics for the other member, once that member is known here, and whether it responds to
    /// requests over this connection.
    metrics: OnceLock<(Arc<PeerMetrics>, bool)>,
    closed: AtomicBool,
    /// Whether a frame has arrived since the last check.
    has_received: AtomicBool,
    /// Whether a part of a frame has arrived since the last check.
    is_receiving: AtomicBool,
    /// Whether a request has been written since a frame last arrived.
    has_sent: AtomicBool,
}

/// The requests that wait for their responses.
#[derive(Default)]
struct PendingCalls {
    calls: HashMap<u64, oneshot::Sender<Frame>>,
    session: Option<PendingSession>,
    closed: bool,
}

/// The current append session, with which a leader streams entries to a follower.
struct PendingSession {
    number: u64,
    responses: mpsc::Sender<Frame>,
    /// The number of its requests that have no response yet.
    unanswered: usize,
    /// Whether the other member has responded to a ping while requests of the session were waiting.
    /// The member is then alive, and only slow. The flag is cleared when all requests are answered.
    is_slow: bool,
}

/// What has happened on a connection since the last check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// A frame, or a part of one, has arrived.
    Received,
    /// No frame has arrived, and a request waits for its response.
    Unanswered,
    /// No frame has arrived, and none was expected.
    Idle,
}

impl OpenConnection {
    pub(super) fn new(frame_writer: FrameWriter) -> Self {
        Self {
            frame_writer,
            pending: Mutex::default(),
            next: AtomicU64::new(1),
            metrics: OnceLock::new(),
            closed: AtomicBool::new(false),
            has_received: AtomicBool::new(true),
            is_receiving: AtomicBool::new(false),
            has_sent: AtomicBool::new(false),
        }
    }

    pub(super) fn frame_writer(&self) -> &FrameWriter {
        &self.frame_writer
    }

    /// Sets where the traffic is counted. `responds` says that the other member responds to
    /// requests over this connection, so that a frame from it proves that it can be reached. Only
    /// the first call has an effect.
    pub(crate) fn set_metrics(&self, metrics: Arc<PeerMetrics>, responds: bool) {
        let _ = self.metrics.set((metrics, responds));
    }

    pub(super) fn sent(&self, bytes: usize) {
        if let Some((metrics, _)) = self.metrics.get() {
            metrics.sent(bytes);
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Relaxed)
    }

    /// Returns what has happened since the previous call. While a long frame is arriving, it also
    /// tells the other member that this one is alive.
    pub(super) fn check(&self) -> Activity {
        let is_receiving = self.is_receiving.swap(false, Relaxed);
        if self.has_received.swap(false, Relaxed) {
            return Activity::Received;
        }
        if is_receiving {
            // The other member's pings are queued behind its long frame, so it would miss their
            // responses. It gets a response without a request instead.
            let _ = self.frame_writer.put(Kind::Response, PING_NUMBER, &());
            return Activity::Received;
        }

        let is_unanswered = self.has_sent.load(Relaxed) || {
            let pending = self.pending.lock();
            let session = pending.session.as_ref();
            !pending.calls.is_empty() || session.is_some_and(|session| session.unanswered > 0)
        };
        if is_unanswered {
            Activity::Unanswered
        } else {
            Activity::Idle
        }
    }

    /// Returns whether requests of the append session are unanswered, although the other member has
    /// responded to a ping. It is then still receiving them, or writing them to its disk.
    pub(super) fn has_slow_session(&self) -> bool {
        let pending = self.pending.lock();
        let session = pending.session.as_ref();
        session.is_some_and(|session| session.is_slow)
    }

    /// Sends a ping. Any frame that arrives counts as its response.
    pub(super) fn ping(&self) {
        // Writing fails if the connection is closed, and then no ping is needed.
        let _ = self.write(Kind::Ping, PING_NUMBER, &());
    }

    /// Writes a request, and waits for the frame with its response.
    pub(super) async fn send_request(
        &self,
        kind: Kind,
        request: &impl Message,
    ) -> Result<Frame, CallError> {
        let (sender, receiver) = oneshot::channel();
        let number = self.next.fetch_add(1, Relaxed);
        {
            let mut pending = self.pending.lock();
            if pending.closed {
                return Err(CallError::not_connected());
            }
            pending.calls.insert(number, sender);
        }
        let _call = PendingCall {
            connection: self,
            number,
        };

        self.write(kind, number, request)?;
        receiver.await.map_err(|_| CallError::Lost)
    }

    fn write(&self, kind: Kind, number: u64, request: &impl Message) -> Result<(), CallError> {
        let result = match kind {
            // Many of these requests are sent at the same time, so the connection's task writes
            // them together.
            Kind::LeaseRenew | Kind::LeaseRemaining | Kind::Ping => {
                self.frame_writer.put(kind, number, request)
            }
            _ => self.frame_writer.send(kind, number, request),
        };
        let bytes = result.map_err(|error| CallError::NotSent(Arc::new(error)))?;
        self.has_sent.store(true, Relaxed);
        self.sent(bytes);
        Ok(())
    }

    /// Writes a request of a session, unless another session has begun.
    pub(super) fn append(&self, session: u64, request: &impl Message) -> Result<(), CallError> {
        let mut pending = self.pending.lock();
        match &mut pending.session {
            Some(current) if current.number == session => {
                current.unanswered += 1;
                self.write(Kind::Append, session, request)
            }
            _ => Err(CallError::not_connected()),
        }
    }

    /// Starts an append session, which ends the previous one. Returns its number, and the channel
    /// of its responses.
    ///
    /// At most `window` requests may wait for a response.
    pub(super) fn start_session(&self, window: usize) -> (u64, mpsc::Receiver<Frame>) {
        let (sender, receiver) = mpsc::channel(window);
        let number = self.next.fetch_add(1, Relaxed);
        let mut pending = self.pending.lock();
        if !pending.closed {
            pending.session = Some(PendingSession {
                number,
                responses: sender,
                unanswered: 0,
                is_slow: false,
            });
        }
        (number, receiver)
    }

    /// Ends a session. Responses that arrive later are dropped.
    pub(super) fn end_session(&self, session: u64) {
        let mut pending = self.pending.lock();
        pending.session.take_if(|current| current.number == session);
    }

    /// Records that a part of a frame has arrived.
    pub(super) fn set_receiving(&self) {
        self.is_receiving.store(true, Relaxed);
    }

    /// Records that a complete frame has arrived.
    pub(super) fn received(&self, frame: &Frame) {
        self.has_received.store(true, Relaxed);
        self.has_sent.store(false, Relaxed);
        if let Some((metrics, responds)) = self.metrics.get() {
            metrics.received(frame.bytes());
            if *responds {
                metrics.mark_active();
            }
        }
    }

    /// Delivers a response to the request that waits for it. Ignores a response without a request.
    pub(super) fn deliver(&self, frame: Frame) {
        let mut pending = self.pending.lock();
        // The frame answers a single call, or a request of the session, or a ping.
        if let Some(call) = pending.calls.remove(&frame.number) {
            // The caller may have stopped waiting.
            let _ = call.send(frame);
        } else if let Some(session) = &mut pending.session
            && session.number == frame.number
            && let Some(unanswered) = session.unanswered.checked_sub(1)
        {
            session.unanswered = unanswered;
            session.is_slow &= unanswered > 0;
            // The channel has capacity for all requests that may wait for a response.
            let _ = session.responses.try_send(frame);
        } else if let Some(session) = &mut pending.session
            && frame.number == PING_NUMBER
        {
            session.is_slow = session.unanswered > 0;
        }
    }

    /// Fails every waiting request with [`CallError::Lost`]. The connection stays open, because it
    /// may only be slow.
    pub(super) fn abandon(&self) {
        let mut pending = self.pending.lock();
        pending.calls.clear();
        pending.session = None;
    }

    /// Closes the connection and fails every waiting request.
    pub(super) fn close(&self, error: &io::Error) {
        self.closed.store(true, Relaxed);
        self.frame_writer.close();
        let mut pending = self.pending.lock();
        tracing::debug!(error = %error, calls = pending.calls.len(), "a connection to a member has ended");
        *pending = PendingCalls {
            closed: true,
            ..PendingCalls::default()
        };
        drop(pending);
        if let Some((metrics, true)) = self.metrics.get() {
            metrics.receive_failed();
        }
    }
}

/// Removes a request from the pending ones when its caller stops waiting.
struct PendingCall<'c> {
    connection: &'c OpenConnection,
    number: u64,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.connection.pending.lock().calls.remove(&self.number);
    }
}
