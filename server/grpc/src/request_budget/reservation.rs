//! The memory of one large message in the budget for requests, from its first bytes until it is
//! freed.
//!
//! The reader of a request creates a [`Reservation`] when a large message begins. It waits with
//! [`Reservation::poll_admitted`] for the admission, that is, until the budget grants the memory.
//! It calls [`Reservation::poll_reset`] whenever it waits for more data, and ends with
//! [`Reservation::attach`]. The budget's ledger makes all decisions.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::time::{Instant, Sleep, sleep};

use super::ConnectionBudget;
use super::ledger::{CHECK_INTERVAL, ClaimId, ClaimState};
use crate::status::Status;

/// How much data a request can receive while its message waits for admission.
#[derive(Clone, Copy, Debug)]
pub enum WhileWaiting {
    /// The caller does not read the body, so the client can fill the window of the stream.
    /// `max_bytes` is the maximum size of the whole body, which can be less than that window.
    Unread { max_bytes: usize },
    /// The caller continues to read, and fails the request if more than `max_bytes` arrive.
    Read { max_bytes: usize },
}

/// The memory for a message. It is released when the reservation is dropped.
pub struct Reservation {
    connection: ConnectionBudget,
    /// The id under which the ledger knows this message.
    claim: ClaimId,
    /// The state of the wait for admission, or `None` after the admission.
    wait: Option<Wait>,
    /// The received bytes of the message that were reported to the ledger.
    received_bytes: usize,
}

struct Wait {
    /// The window in which data can arrive, if the caller does not read it.
    unread_window: Option<usize>,
    /// The timer for the ledger's next search for stalled clients.
    check: Pin<Box<Sleep>>,
}

/// The buffer of a complete message. The order of the fields frees the buffer before its
/// reservation.
struct ReservedMessage {
    message: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedMessage {
    fn as_ref(&self) -> &[u8] {
        &self.message
    }
}

impl Reservation {
    /// Requests `bytes` for a message that has begun to arrive.
    pub fn new(connection: &ConnectionBudget, bytes: usize, while_waiting: WhileWaiting) -> Self {
        let (window, is_read) = match while_waiting {
            WhileWaiting::Unread { max_bytes } => {
                (connection.0.meter.lock().window(max_bytes), false)
            }
            WhileWaiting::Read { max_bytes } => (max_bytes, true),
        };

        let mut ledger = connection.ledger().lock();
        let claim = ledger.claim(&connection.0.client, bytes, window, Instant::now());
        let is_admitted = ledger.state(claim) == ClaimState::Receiving;
        drop(ledger);

        let mut wait = None;
        if !is_admitted {
            // The ledger counts the window of a waiting message. So the connection's meter, which
            // estimates the unread data, must leave that window out.
            if !is_read {
                connection.update(|meter| meter.begin_waiting(window));
            }
            wait = Some(Wait {
                unread_window: (!is_read).then_some(window),
                check: Box::pin(sleep(CHECK_INTERVAL)),
            });
        }

        Self {
            connection: connection.clone(),
            claim,
            wait,
            received_bytes: 0,
        }
    }

    /// Waits until the message has its memory. Meanwhile this function regularly makes the ledger
    /// look for stalled clients, because the ledger has no task of its own.
    ///
    /// # Errors
    /// The ledger has refused the message, because too many messages wait, or it has waited too
    /// long.
    pub fn poll_admitted(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let Some(wait) = &mut self.wait else {
            return Poll::Ready(Ok(()));
        };
        let mut is_check_due = false;
        while wait.check.as_mut().poll(context).is_ready() {
            wait.check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
            is_check_due = true;
        }

        let mut ledger = self.connection.ledger().lock();
        if is_check_due {
            ledger.check_messages(Instant::now());
        }
        match ledger.state(self.claim) {
            ClaimState::Waiting => {
                ledger.subscribe(self.claim, context.waker());
                Poll::Pending
            }
            ClaimState::Refused => Poll::Ready(Err(Status::OVER_BUDGET)),
            ClaimState::Receiving | ClaimState::Complete | ClaimState::Reset => {
                drop(ledger);
                self.end_waiting();
                Poll::Ready(Ok(()))
            }
        }
    }

    /// Reports the progress of an incomplete message: the caller has `received_bytes` of it, and
    /// waits for more. The result is ready with an error if the message has stalled while others
    /// need its memory.
    pub fn poll_reset(&mut self, context: &mut Context<'_>, received_bytes: usize) -> Poll<Status> {
        let mut ledger = self.connection.ledger().lock();
        if ledger.state(self.claim) == ClaimState::Reset {
            return Poll::Ready(Status::RECEIVE_TIMEOUT);
        }

        let new_bytes = received_bytes.saturating_sub(self.received_bytes);
        self.received_bytes = received_bytes;
        ledger.receive(self.claim, new_bytes, Instant::now());
        ledger.subscribe(self.claim, context.waker());
        Poll::Pending
    }

    /// Returns the complete message, which keeps the reservation as long as any part of it exists.
    pub fn attach(self, message: Bytes) -> Bytes {
        let now = Instant::now();
        let new_bytes = message.len().saturating_sub(self.received_bytes);
        let mut ledger = self.connection.ledger().lock();
        ledger.receive(self.claim, new_bytes, now);
        ledger.complete(self.claim, message.len(), now);
        drop(ledger);

        Bytes::from_owner(ReservedMessage {
            message,
            _reservation: self,
        })
    }

    fn end_waiting(&mut self) {
        if let Some(window) = self.wait.take().and_then(|wait| wait.unread_window) {
            self.connection.update(|meter| meter.end_waiting(window));
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.end_waiting();
        let mut ledger = self.connection.ledger().lock();
        ledger.release(self.claim, Instant::now());
    }
}
