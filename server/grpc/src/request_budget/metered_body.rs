//! The body of a request, whose unread data counts towards the budget for requests.
//!
//! A connection passes each new request to [`ConnectionBudget::meter_request`], which wraps its
//! body in a [`MeteredBody`]. The connection's meter estimates how much data hyper holds. For that
//! it must know how many bodies may have unread data; such a body is said to count as unread.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::Bytes;
use futures::task::AtomicWaker;
use http::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::ConnectionBudget;
use super::charge::{MAX_FEW_HEADERS, charge_headers};
use super::meter::Meter;
use crate::status::Status;

type NextFrame = Option<hyper::Result<Frame<Bytes>>>;

/// A body that tells the meter of its connection what it has delivered, and whether it may have
/// more data.
pub struct MeteredBody {
    body: Incoming,
    connection: ConnectionBudget,
    state: State,
}

enum State {
    /// No poll has found the body without data yet, so it counts as unread. Most bodies are read to
    /// their end in this state, and never need a waker of their own.
    New,
    /// A poll has once found no data in the body. Since then the body is polled with its own waker,
    /// which notices new data.
    Watched(Arc<Arrivals>, Waker),
    Ended,
}

/// The waker of a body that was found empty. When data arrives, it counts the body as unread again,
/// even if the request is blocked and does not read that data.
struct Arrivals {
    connection: ConnectionBudget,
    /// Whether the body counts as unread. This changes only while the meter is locked.
    is_unread: AtomicBool,
    /// Whether the waker was woken since the start of the last poll.
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Arrivals {
    /// Stops counting the body as unread, after a poll has found it empty.
    fn mark_empty(&self) {
        self.connection.update(|meter| {
            // Data can have arrived on another thread since the body was polled.
            if !self.is_woken.load(Acquire) {
                self.is_unread.swap(false, AcqRel);
                meter.remove_unread_body();
            }
        });
    }
}

impl Wake for Arrivals {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // The connection reports this change to the ledger with its next read.
        let mut meter = self.connection.0.meter.lock();
        self.is_woken.swap(true, AcqRel);
        if !self.is_unread.swap(true, AcqRel) {
            meter.add_unread_body();
        }
        drop(meter);

        self.task.wake();
    }
}

impl ConnectionBudget {
    /// Begins to count the headers and the body of a request.
    ///
    /// # Errors
    /// The headers are long, and the budget is used up.
    #[inline]
    pub fn meter_request(
        &self,
        request: Request<Incoming>,
    ) -> Result<Request<MeteredBody>, Status> {
        let can_be_long = self.0.meter.lock().begin_request();
        let mut request = request.map(|body| MeteredBody {
            body,
            connection: self.clone(),
            state: State::New,
        });

        if can_be_long || request.headers().len() > MAX_FEW_HEADERS {
            charge_headers(self, &mut request)?;
        }
        Ok(request)
    }
}

impl MeteredBody {
    #[inline]
    pub fn connection(&self) -> &ConnectionBudget {
        &self.connection
    }

    fn poll_body(&mut self, context: &mut Context<'_>) -> Poll<NextFrame> {
        match &self.state {
            State::New => {
                if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
                    return Poll::Ready(frame);
                }

                let arrivals = Arc::new(Arrivals {
                    connection: self.connection.clone(),
                    is_unread: AtomicBool::new(true),
                    is_woken: AtomicBool::new(false),
                    task: AtomicWaker::new(),
                });
                self.state = State::Watched(arrivals.clone(), Waker::from(arrivals));
                self.poll_body(context)
            }
            State::Watched(arrivals, waker) => {
                arrivals.task.register(context.waker());
                if !arrivals.is_unread.load(Acquire) {
                    return Poll::Pending;
                }

                arrivals.is_woken.swap(false, AcqRel);
                let polled = Pin::new(&mut self.body).poll_frame(&mut Context::from_waker(waker));
                if polled.is_pending() {
                    arrivals.mark_empty();
                }
                polled
            }
            State::Ended => Poll::Ready(None),
        }
    }

    /// Stops counting the body as unread, even if more data arrives.
    fn end(&mut self) {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::New => self.connection.update(Meter::remove_unread_body),
            State::Watched(arrivals, _) => self.connection.update(|meter| {
                // The flag stays set, so that a late wake-up does not count the body again.
                if arrivals.is_unread.swap(true, AcqRel) {
                    meter.remove_unread_body();
                }
            }),
            State::Ended => {}
        }
    }
}

impl Body for MeteredBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame> {
        let frame = ready!(self.poll_body(context));
        match &frame {
            Some(Ok(frame)) => {
                let bytes = frame.data_ref().map_or(0, Bytes::len);
                self.connection.update(|meter| meter.consume(bytes));
            }
            Some(Err(_)) => {}
            None => self.end(),
        }
        Poll::Ready(frame)
    }

    #[inline]
    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for MeteredBody {
    fn drop(&mut self) {
        self.end();
    }
}
