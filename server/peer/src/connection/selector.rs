//! Keeps the frame connections of one link to another member, and selects the one to use.
//!
//! Usually there is one connection, and both members send their requests over it. If responses are
//! missing on it, the member that waits for them opens another one. So there are at most two: the
//! one that this member has *opened*, and the one that it has *accepted*.
//!
//! Time is counted in *checks*, which the connection monitor makes at a fixed interval.

use std::io;
use std::sync::Arc;

use futures::future::{BoxFuture, Shared};

use super::requests::{Activity, OpenConnection};

/// The factor by which the limit for missing responses is longer if a follower is alive, but slow
/// to answer its entries. Its frames are then so far apart that one lost packet would exceed the
/// usual limit, and sending the entries again would put the follower further behind.
const SLOW_SESSION_FACTOR: u32 = 3;

/// An attempt to open a connection, which all waiting callers share. The attempt continues when a
/// caller gives up, because a heartbeat's timeout may be shorter than a handshake.
pub(super) type ConnectFuture =
    Shared<BoxFuture<'static, Result<Arc<OpenConnection>, Arc<io::Error>>>>;

/// What the other member has done since the previous check, on all connections together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// The member has sent something over a connection that carries requests to it.
    Received,
    /// The member has sent nothing, and a request waits for its response or for a connection.
    Unanswered,
    /// The member has sent nothing, and there was no request.
    Idle,
}

/// The connections to one member.
#[derive(Default)]
pub(super) struct ConnectionSelector {
    opened: OutgoingConnection,
    /// The connection that the other member has opened, and on which it responds to requests.
    accepted: Option<ObservedConnection>,
    /// Whether the accepted connection is used although there is an opened one, because frames
    /// arrive only on the accepted one.
    prefers_accepted: bool,
    /// Whether the last attempt to open a connection failed.
    failed: bool,
}

/// The connection that this member opens.
#[derive(Default)]
enum OutgoingConnection {
    #[default]
    Disconnected,
    Connecting(ConnectFuture),
    Connected(ObservedConnection),
}

/// A connection and the results of its checks.
struct ObservedConnection {
    connection: Arc<OpenConnection>,
    /// The number of checks since a frame last arrived.
    quiet: u32,
    /// How many of those checks have found a request without its response.
    unanswered: u32,
}

impl ObservedConnection {
    fn new(connection: Arc<OpenConnection>) -> Self {
        Self {
            connection,
            quiet: 0,
            unanswered: 0,
        }
    }

    fn check(&mut self) -> Activity {
        let activity = self.connection.check();
        match activity {
            Activity::Received => {
                self.quiet = 0;
                self.unanswered = 0;
            }
            Activity::Unanswered => {
                self.quiet = self.quiet.saturating_add(1);
                self.unanswered = self.unanswered.saturating_add(1);
            }
            Activity::Idle => self.quiet = self.quiet.saturating_add(1),
        }
        activity
    }

    /// Returns whether a response has been missing for `limit` checks, or for `SLOW_SESSION_FACTOR`
    /// times as many if the other member is known to be alive and only slow.
    fn has_timed_out(&self, limit: u32) -> bool {
        self.unanswered >= limit.saturating_mul(SLOW_SESSION_FACTOR)
            || (self.unanswered >= limit && !self.connection.has_slow_session())
    }

    /// Returns whether a frame has arrived on this connection while `other` was already missing a
    /// response.
    fn outlives(&self, other: &Self) -> bool {
        self.quiet < other.unanswered
    }
}

impl ConnectionSelector {
    /// Returns the connection to use now.
    pub(super) fn preferred(&self) -> Option<&Arc<OpenConnection>> {
        let opened = match &self.opened {
            OutgoingConnection::Connected(opened) => Some(&opened.connection),
            OutgoingConnection::Disconnected | OutgoingConnection::Connecting(_) => None,
        };
        let accepted = self.accepted.as_ref().map(|accepted| &accepted.connection);
        let opened = opened.filter(|connection| !connection.is_closed());
        let accepted = accepted.filter(|connection| !connection.is_closed());

        if self.prefers_accepted {
            accepted.or(opened)
        } else {
            opened.or(accepted)
        }
    }

    /// Fails the waiting requests of both connections.
    pub(super) fn abandon_requests(&self) {
        if let OutgoingConnection::Connected(opened) = &self.opened {
            opened.connection.abandon();
        }
        if let Some(accepted) = &self.accepted {
            accepted.connection.abandon();
        }
    }

    /// Returns the running attempt to open a connection. If there is none, it calls `start`.
    pub(super) fn connect(&mut self, start: impl FnOnce() -> ConnectFuture) -> ConnectFuture {
        if let OutgoingConnection::Connecting(opening) = &self.opened {
            return opening.clone();
        }
        let opening = start();
        self.opened = OutgoingConnection::Connecting(opening.clone());
        opening
    }

    /// Records the result of the attempt to open a connection.
    pub(super) fn finish_connecting(
        &mut self,
        result: &Result<Arc<OpenConnection>, Arc<io::Error>>,
    ) {
        self.failed = result.is_err();
        self.opened = match result {
            Ok(connection) => {
                OutgoingConnection::Connected(ObservedConnection::new(connection.clone()))
            }
            Err(_) => OutgoingConnection::Disconnected,
        };
        self.prefers_accepted = false;
    }

    /// Adds a connection that the other member has opened. A member opens another one only if it
    /// has lost the previous one, so the requests that wait on the previous one are failed.
    pub(super) fn accept(&mut self, connection: Arc<OpenConnection>) {
        let accepted = ObservedConnection::new(connection);
        self.failed = false;
        if let OutgoingConnection::Connected(opened) = &self.opened {
            self.prefers_accepted = accepted.outlives(opened);
        }
        if let Some(previous) = self.accepted.replace(accepted) {
            previous.connection.abandon();
        }
    }

    /// Sends a ping over a connection that this member has opened, or opens one.
    pub(super) fn ping_or_connect(&mut self, start: impl FnOnce() -> ConnectFuture) {
        match &self.opened {
            OutgoingConnection::Disconnected => drop(self.connect(start)),
            OutgoingConnection::Connecting(_) => {}
            OutgoingConnection::Connected(opened) => opened.connection.ping(),
        }
    }

    /// Returns whether a connection opened by this member is still in use.
    pub(super) fn has_opened(&self) -> bool {
        matches!(&self.opened, OutgoingConnection::Connected(opened) if !opened.connection.is_closed())
    }

    /// Checks both connections, and decides which one to use. It pings them if a response is late,
    /// and fails the requests that are stuck on one while the other works. `limit` is the number of
    /// checks for which a response may be missing. `start` is called if another connection is
    /// needed.
    pub(super) fn check(&mut self, limit: u32, start: impl FnOnce() -> ConnectFuture) -> Contact {
        // Forget the connections that have ended.
        if matches!(&self.opened, OutgoingConnection::Connected(opened) if opened.connection.is_closed())
        {
            self.opened = OutgoingConnection::Disconnected;
        }
        self.accepted
            .take_if(|accepted| accepted.connection.is_closed());

        let is_opening = matches!(self.opened, OutgoingConnection::Connecting(_));
        let mut opened = match &mut self.opened {
            OutgoingConnection::Connected(opened) => Some(opened),
            OutgoingConnection::Disconnected | OutgoingConnection::Connecting(_) => None,
        };
        let mut activities = [Activity::Idle; 2];
        let connections = [opened.as_deref_mut(), self.accepted.as_mut()];
        for (observed, activity) in connections.into_iter().zip(&mut activities) {
            if let Some(observed) = observed {
                *activity = observed.check();
            }
        }

        // After half of the limit without a response, ping both connections to see which one works.
        let suspect_limit = (limit / 2).max(1);
        let is_suspect = |observed: Option<&ObservedConnection>| {
            observed.is_some_and(|observed| observed.unanswered == suspect_limit)
        };
        let accepted = self.accepted.as_ref();
        if is_suspect(opened.as_deref()) || is_suspect(accepted) {
            for observed in [opened.as_deref(), accepted].into_iter().flatten() {
                observed.connection.ping();
            }
        }

        // Prefer the connection that works, and fail the requests that are stuck on the other one.
        self.prefers_accepted = false;
        if let (Some(opened), Some(accepted)) = (opened.as_deref(), accepted) {
            self.prefers_accepted = opened.unanswered >= suspect_limit && accepted.outlives(opened);
            for (unresponsive, other) in [(opened, accepted), (accepted, opened)] {
                if unresponsive.has_timed_out(limit) && other.outlives(unresponsive) {
                    unresponsive.connection.abandon();
                }
            }
        }

        // If the only connection is an accepted one that seems stuck, open another one.
        if opened.is_none()
            && !is_opening
            && accepted.is_some_and(|observed| observed.unanswered >= suspect_limit)
        {
            drop(self.connect(start));
        }

        // Without any connection, a running or failed attempt to open one counts as a missing
        // response.
        let needs_connection = (is_opening || self.failed) && self.accepted.is_none();
        if activities.contains(&Activity::Received) {
            Contact::Received
        } else if activities.contains(&Activity::Unanswered) || needs_connection {
            Contact::Unanswered
        } else {
            Contact::Idle
        }
    }
}
