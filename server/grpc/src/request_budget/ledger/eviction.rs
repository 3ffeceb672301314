//! The part of the ledger that takes memory away from clients when delays are not enough. A large
//! message first waits until it is admitted, that is, gets its memory in the budget for requests.
//! This module resets admitted messages that have stopped arriving, and refuses waiting ones; in
//! both cases the request fails. It also closes connections.
//!
//! There is no background task: the requests that wait for admission, and the connections that are
//! paused (not read), call these checks themselves. A connection on which no request for keys has
//! succeeded is called unserved, and loses its memory sooner.
//!
//! Guarantees: nothing is taken from a client, however slow it is, while no request needs that
//! memory.

use std::cmp::Reverse;
use std::time::Duration;

use tokio::time::Instant;

use super::{Account, Claim, ClaimId, ClaimState, ClientId, Ledger, Standing};

/// Interval of the search for stalled clients while messages wait or connections are paused.
pub(in crate::request_budget) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A longer time between two checks means that this process did not run. Its clients could not make
/// progress meanwhile.
const MAX_CHECK_GAP: Duration = Duration::from_secs(1);
/// Time without progress after which a served connection counts as stalled.
pub(super) const SERVED_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without progress after which an unserved connection counts as stalled.
pub(super) const UNSERVED_STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time that a client may take to send a message while other connections wait.
pub(super) const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time that a message waits while complete messages use the budget and none of their
/// requests ends. That happens without a quorum, for example.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time for executing the request of a complete message while other connections wait. It is
/// longer than a write can regularly take: 30 s for a quota and 7 s for the log.
pub(super) const EXECUTION_TIMEOUT: Duration = Duration::from_secs(40);

impl Standing {
    fn stall_timeout(self) -> Duration {
        match self {
            Self::Served => SERVED_STALL_TIMEOUT,
            Self::Unserved => UNSERVED_STALL_TIMEOUT,
        }
    }
}

/// The connections that have messages waiting for admission.
struct Demand {
    all: Vec<ClientId>,
    /// The connections whose next message does not fit into the free memory. The other ones wait to
    /// leave memory for other connections, or because it is not their turn.
    without_room: Vec<ClientId>,
    /// The total size of the waiting messages.
    bytes: usize,
}

impl Demand {
    /// Returns whether another connection needs the memory of `account`. A served connection must
    /// give way only to one that lacks free memory, an unserved one to any that waits.
    fn needs_memory_of(&self, account: &Account) -> bool {
        let waiting = match account.standing {
            Standing::Served => &self.without_room,
            Standing::Unserved => &self.all,
        };
        waiting.iter().any(|client| *client != account.client.id)
    }
}

impl Ledger {
    /// Makes room for the messages that wait. The requests of these messages call this at each
    /// [`CHECK_INTERVAL`].
    pub(in crate::request_budget) fn check_messages(&mut self, now: Instant) {
        if now < self.next_message_check || self.queued.is_empty() {
            return;
        }
        self.next_message_check = now + CHECK_INTERVAL;
        if now - std::mem::replace(&mut self.observed_at, now) > MAX_CHECK_GAP {
            self.resumed_at = now;
        }

        // A connection may have been served since it began to wait. An update refreshes its
        // standing.
        for client in self.queued.clone() {
            self.update(client, |_| ());
        }
        self.admit_waiting(now);

        let demand = self.demand();
        // The harsher measures are taken only if there was no stalled message to reset.
        if self.reset_stalled(&demand, now) == 0 {
            self.refuse_overdue(now);
            self.close_largest_holder(&demand, now);
        }
    }

    fn demand(&self) -> Demand {
        let free = self.free_bytes();
        let lacks_room = |client: &ClientId| {
            let next = self.accounts[client].queue[0];
            self.claims[&next].bytes > free
        };
        let waiting = self.claims_in(ClaimState::Waiting);
        Demand {
            all: self.queued.iter().copied().collect(),
            without_room: self.queued.iter().copied().filter(lacks_room).collect(),
            bytes: waiting.map(|(_, claim)| claim.bytes).sum(),
        }
    }

    fn claims_in(&self, state: ClaimState) -> impl Iterator<Item = (ClaimId, &Claim)> {
        let claims = self.claims.iter().map(|(id, claim)| (*id, claim));
        claims.filter(move |(_, claim)| claim.state == state)
    }

    /// Resets stalled messages until the demand is met, beginning with the one that has been
    /// incomplete the longest. Returns the total size of the messages that were reset.
    fn reset_stalled(&mut self, demand: &Demand, now: Instant) -> usize {
        let mut stalled: Vec<_> = self
            .claims_in(ClaimState::Receiving)
            .filter(|(_, claim)| self.is_stalled(claim, demand, now))
            .map(|(id, claim)| (claim.since, id))
            .collect();
        stalled.sort_unstable();

        let mut freed = 0;
        for (_, id) in stalled {
            if freed >= demand.bytes {
                break;
            }
            if let Some(claim) = self.claims.get_mut(&id) {
                freed += claim.bytes;
                claim.enter(ClaimState::Reset, now);
                self.counters.reset += 1;
            }
        }
        freed
    }

    /// Returns whether an incomplete message must be reset. If another connection needs its memory,
    /// it is reset when its connection makes no progress, or when it takes too long in total.
    /// Otherwise it is reset only if its own connection has waiting messages, and has made no
    /// progress for `RECEIVE_TIMEOUT`.
    fn is_stalled(&self, claim: &Claim, demand: &Demand, now: Instant) -> bool {
        let account = &self.accounts[&claim.client];
        let idle = now - claim.since.max(account.received_at).max(self.resumed_at);
        if demand.needs_memory_of(account) {
            idle >= account.standing.stall_timeout() || now - claim.since >= RECEIVE_TIMEOUT
        } else {
            !account.queue.is_empty() && idle >= RECEIVE_TIMEOUT
        }
    }

    /// Refuses waiting messages until their windows fit into the limits. `newest` is the connection
    /// that has just added a message.
    ///
    /// That connection first loses its newest messages while it exceeds its own limit. While the
    /// total is too high, the connection with the most waiting messages loses its newest one;
    /// unserved connections come first.
    pub(super) fn refuse_excess(&mut self, newest: ClientId, now: Instant) {
        while let Some(account) = self.accounts.get(&newest)
            && account.usage.waiting > self.max_connection_waiting
            && let Some(id) = account.queue.back()
        {
            self.refuse(*id, now);
        }

        while self.waiting() > self.part_bytes {
            let accounts = self.queued.iter().map(|client| &self.accounts[client]);
            let largest = accounts.max_by_key(|account| {
                // `Unserved` is greater than `Served`. Among equals, the one with the oldest
                // message loses.
                let age = Reverse(account.queue[0]);
                (account.standing, account.queue.len(), age)
            });
            let Some(id) = largest.and_then(|account| account.queue.back()) else {
                return;
            };
            self.refuse(*id, now);
        }
    }

    /// Refuses the messages that have waited for [`WAIT_TIMEOUT`], if no message was admitted in
    /// that time and none is being received.
    fn refuse_overdue(&mut self, now: Instant) {
        let is_receiving = self.claims_in(ClaimState::Receiving).next().is_some();
        if is_receiving || now - self.admitted_at < WAIT_TIMEOUT {
            return;
        }

        let overdue: Vec<_> = self
            .claims_in(ClaimState::Waiting)
            .filter(|(_, claim)| now - claim.since >= WAIT_TIMEOUT)
            .map(|(id, _)| id)
            .collect();
        for id in overdue {
            self.refuse(id, now);
        }
    }

    fn refuse(&mut self, id: ClaimId, now: Instant) {
        let Some(claim) = self.claims.get_mut(&id) else {
            return;
        };
        claim.enter(ClaimState::Refused, now);
        self.counters.refused += 1;

        let Claim { client, window, .. } = *claim;
        self.update(client, |account| {
            account.usage.waiting -= window;
            account.queue.retain(|queued| *queued != id);
        });
    }

    /// Closes the connection with the most admitted bytes among those whose requests do not end,
    /// for example because the client reads no responses. Such a request has a complete message for
    /// too long, or has not failed in time after its reset. Unserved connections come first.
    fn close_largest_holder(&mut self, demand: &Demand, now: Instant) {
        let holders = self.claims.values().filter_map(|claim| {
            let timeout = match claim.state {
                ClaimState::Complete => EXECUTION_TIMEOUT,
                ClaimState::Reset => self.accounts[&claim.client].standing.stall_timeout(),
                ClaimState::Waiting | ClaimState::Receiving | ClaimState::Refused => return None,
            };
            (now - claim.since >= timeout).then(|| &self.accounts[&claim.client])
        });

        let largest = holders
            .filter(|account| !account.client.must_close() && demand.needs_memory_of(account))
            .max_by_key(|account| (account.standing, account.usage.admitted));
        if let Some(account) = largest {
            account.client.close();
            self.counters.closed += 1;
        }
    }

    /// Closes the stalled connections with the most buffered bytes, until the other connections can
    /// be read again. The served and the unserved connections are treated separately, because each
    /// kind may use half of the buffered part.
    pub(super) fn check_buffers(&mut self, now: Instant) {
        if now < self.next_buffer_check {
            return;
        }
        self.next_buffer_check = now + CHECK_INTERVAL;

        for standing in [Standing::Unserved, Standing::Served] {
            let mut open: Vec<_> = self
                .accounts
                .values()
                .filter(|account| account.standing == standing && !account.client.must_close())
                .collect();
            open.sort_by_key(|account| Reverse(account.usage.buffered.total));

            let sizes = open.iter().map(|account| account.usage.buffered.total);
            let mut remaining: usize = sizes.sum();
            for account in open {
                let bytes = account.usage.buffered.total;
                if remaining <= self.part_bytes / 2 || bytes == 0 {
                    break;
                }
                if now - account.drained_at >= standing.stall_timeout() {
                    account.client.close();
                    self.counters.closed += 1;
                    remaining -= bytes;
                }
            }
        }
    }
}
