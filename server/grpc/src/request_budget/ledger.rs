//! The bookkeeping of the budget for requests. The [`Ledger`] decides which large messages are
//! admitted (get their memory), reset (lose it because they have stopped arriving) or refused (fail
//! while they wait), and which connections are paused (not read) or closed.
//!
//! Each connection that uses memory has an `Account`, and each large message has a `Claim`. The
//! reservations and the connections call the ledger under one lock, and pass it the time; it reads
//! no clock.
//!
//! The budget has three equal parts: for admitted messages, for the data that can arrive while
//! messages wait, and for other buffered bytes. Connections on which no request for keys has
//! succeeded are called unserved, and together get only half of the admitted and of the buffered
//! part.

mod eviction;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use tokio::time::Instant;

use super::client::Client;
pub(super) use eviction::CHECK_INTERVAL;

/// A connection makes progress each time that its admitted messages have grown by this size.
const PROGRESS_BYTES: usize = 64 << 10;
/// For messages up to this size, unserved connections may exceed their half of the admitted part by
/// an eighth of that part. Otherwise a few slow uploads would hold up each new client.
const MAX_SHORT_BYTES: usize = 256 << 10;

pub(super) type ClaimId = u64;
type ClientId = u64;

/// Whether a request for keys has succeeded on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Served,
    Unserved,
}

/// The bytes of a connection that belong to no large message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Buffered {
    pub(super) total: usize,
    /// The part of `total` that single requests hold as charges, that is, for long headers and
    /// small incomplete messages. Such requests can be refused. The rest is data in hyper's
    /// buffers.
    pub(super) charged: usize,
}

/// The bytes that are used in each of the three parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    admitted: usize,
    waiting: usize,
    buffered: Buffered,
}

impl Usage {
    fn total(&self) -> usize {
        self.admitted + self.waiting + self.buffered.total
    }

    /// Applies `operation` to each number and its counterpart in `other`.
    fn combine(&mut self, other: &Self, operation: fn(usize, usize) -> usize) {
        self.admitted = operation(self.admitted, other.admitted);
        self.waiting = operation(self.waiting, other.waiting);
        self.buffered.total = operation(self.buffered.total, other.buffered.total);
        self.buffered.charged = operation(self.buffered.charged, other.buffered.charged);
    }
}

/// A connection that uses a part of the budget.
struct Account {
    client: Arc<Client>,
    standing: Standing,
    usage: Usage,
    /// The messages of the connection that wait for admission, the oldest first.
    queue: VecDeque<ClaimId>,
    /// The time at which the admitted messages of the connection have last made progress.
    received_at: Instant,
    /// The bytes of these messages that have arrived since `received_at`.
    received_bytes: usize,
    /// The last time at which the buffered bytes of the connection have decreased, or were zero.
    drained_at: Instant,
    /// The waker of the connection's task while that task is paused. It is woken when the buffered
    /// bytes decrease.
    paused: Option<Waker>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClaimState {
    /// The message waits for admission.
    Waiting,
    /// The message is admitted and incomplete.
    Receiving,
    /// The message has arrived, and counts until it is freed.
    Complete,
    /// The message has stalled, and its request must fail. Its bytes count until the request has
    /// failed.
    Reset,
    /// The request must fail without having been admitted.
    Refused,
}

/// The claim of a large message to its memory.
struct Claim {
    client: ClientId,
    bytes: usize,
    /// The bytes that can arrive while the message waits for admission.
    window: usize,
    state: ClaimState,
    /// The time at which the claim has entered its state.
    since: Instant,
    waker: Option<Waker>,
}

impl Claim {
    fn enter(&mut self, state: ClaimState, now: Instant) {
        self.state = state;
        self.since = now;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counters {
    pub(super) delayed: u64,
    pub(super) reset: u64,
    pub(super) refused: u64,
    pub(super) closed: u64,
}

pub(super) struct Ledger {
    /// The size of each of the three parts.
    part_bytes: usize,
    /// Maximum of the waiting bytes of one connection.
    max_connection_waiting: usize,
    accounts: BTreeMap<ClientId, Account>,
    /// The accounts with messages that wait.
    queued: BTreeSet<ClientId>,
    claims: BTreeMap<ClaimId, Claim>,
    next_claim: ClaimId,
    /// The total usage of the served connections.
    served: Usage,
    /// The total usage of the unserved connections.
    unserved: Usage,
    /// The time of the last admission of a message.
    admitted_at: Instant,
    /// The time of the last check of the messages. If no message waited then, it is the time at
    /// which one began to wait. A long gap since this time shows that the process was suspended.
    observed_at: Instant,
    /// The end of the last period in which this process did not run. Clients count as stalled only
    /// from this time on.
    resumed_at: Instant,
    next_message_check: Instant,
    next_buffer_check: Instant,
    counters: Counters,
}

impl Ledger {
    pub(super) fn new(bytes: usize, max_connection_waiting: usize, now: Instant) -> Self {
        Self {
            part_bytes: bytes / 3,
            max_connection_waiting,
            accounts: BTreeMap::new(),
            queued: BTreeSet::new(),
            claims: BTreeMap::new(),
            next_claim: 0,
            served: Usage::default(),
            unserved: Usage::default(),
            admitted_at: now,
            observed_at: now,
            resumed_at: now,
            next_message_check: now,
            next_buffer_check: now,
            counters: Counters::default(),
        }
    }

    pub(super) fn resize(&mut self, bytes: usize, now: Instant) {
        self.part_bytes = bytes / 3;
        self.admit_waiting(now);
    }

    pub(super) fn capacity(&self) -> usize {
        3 * self.part_bytes
    }

    pub(super) fn used(&self) -> usize {
        self.served.total() + self.unserved.total()
    }

    pub(super) fn counters(&self) -> Counters {
        self.counters
    }

    /// Adds a claim for a message of `bytes`, and admits it at once if possible. `window` bytes of
    /// the message can arrive before it is admitted.
    pub(super) fn claim(
        &mut self,
        client: &Arc<Client>,
        bytes: usize,
        window: usize,
        now: Instant,
    ) -> ClaimId {
        let id = self.next_claim;
        self.next_claim += 1;
        let claim = Claim {
            client: client.id,
            bytes,
            window,
            state: ClaimState::Waiting,
            since: now,
            waker: None,
        };
        self.claims.insert(id, claim);
        if self.queued.is_empty() {
            self.observed_at = now;
        }

        self.open_account(client, now);
        self.update(client.id, |account| {
            account.usage.waiting += window;
            account.queue.push_back(id);
        });

        self.admit_waiting(now);
        if self.state(id) == ClaimState::Waiting {
            self.counters.delayed += 1;
            self.check_messages(now);
            self.refuse_excess(client.id, now);
        }
        id
    }

    pub(super) fn state(&self, id: ClaimId) -> ClaimState {
        self.claims[&id].state
    }

    /// Wakes `waker` when the state of a message changes.
    pub(super) fn subscribe(&mut self, id: ClaimId, waker: &Waker) {
        if let Some(claim) = self.claims.get_mut(&id) {
            claim.waker = Some(waker.clone());
        }
    }

    /// Records that `bytes` more of an admitted message have arrived.
    pub(super) fn receive(&mut self, id: ClaimId, bytes: usize, now: Instant) {
        self.update(self.claims[&id].client, |account| {
            account.received_bytes += bytes;
            if account.received_bytes >= PROGRESS_BYTES {
                account.received_bytes = 0;
                account.received_at = now;
            }
        });
    }

    /// Records that an admitted message is complete and needs only `bytes`.
    pub(super) fn complete(&mut self, id: ClaimId, bytes: usize, now: Instant) {
        let Some(claim) = self.claims.get_mut(&id) else {
            return;
        };
        // A claim keeps at least one byte, so that its account is not removed.
        let unused = claim.bytes.saturating_sub(bytes.max(1));
        claim.bytes -= unused;
        claim.waker = None;
        claim.enter(ClaimState::Complete, now);

        let client = claim.client;
        self.update(client, |account| account.usage.admitted -= unused);
        if unused > 0 {
            self.admit_waiting(now);
        }
    }

    /// Removes a claim, and gives its memory to the messages that wait.
    pub(super) fn release(&mut self, id: ClaimId, now: Instant) {
        let Some(claim) = self.claims.remove(&id) else {
            return;
        };

        self.update(claim.client, |account| match claim.state {
            ClaimState::Waiting => {
                account.usage.waiting -= claim.window;
                account.queue.retain(|queued| *queued != id);
            }
            ClaimState::Receiving | ClaimState::Complete | ClaimState::Reset => {
                account.usage.admitted -= claim.bytes;
            }
            ClaimState::Refused => {}
        });

        self.admit_waiting(now);
    }

    /// Records the bytes of a connection that belong to no large message.
    pub(super) fn set_buffered(&mut self, client: &Arc<Client>, buffered: Buffered, now: Instant) {
        self.open_account(client, now);
        self.update(client.id, |account| {
            let before = account.usage.buffered.total;
            account.usage.buffered = buffered;
            if before == 0 || buffered.total < before {
                account.drained_at = now;
                if let Some(paused) = account.paused.take() {
                    paused.wake();
                }
            }
        });
    }

    /// Returns whether a request must fail because the charges of all connections of its standing
    /// are too high, and counts it as refused if so. The served and the unserved connections each
    /// have half of the buffered part. Charges may use only three quarters of that half, which
    /// leaves room for the data that completes their messages.
    pub(super) fn refuses_charge(&mut self, client: &Client) -> bool {
        let Some(account) = self.accounts.get(&client.id) else {
            return false;
        };
        let charged = self.usage(account.standing).buffered.charged;
        let is_refused = charged > self.half_part() / 4 * 3;
        if is_refused {
            self.counters.refused += 1;
        }
        is_refused
    }

    /// Returns whether a connection must not be read for now. If so, `waker` is woken when the
    /// connection's own buffered bytes decrease, and the caller must ask again after
    /// [`CHECK_INTERVAL`] at the latest. In that case this function also closes stalled
    /// connections.
    pub(super) fn pauses(&mut self, client: &Client, waker: &Waker, now: Instant) -> bool {
        let Some(account) = self.accounts.get(&client.id) else {
            return false;
        };

        // The connection is paused if all connections of its standing exceed their half of the
        // buffered part. Its own bytes count only up to half of that limit. So a connection that is
        // alone is never paused, and can receive a message of any size over a WebSocket.
        let own = account.usage.buffered.total;
        let others = self.usage(account.standing).buffered.total - own;
        if others + own.min(self.half_part() / 2) <= self.half_part() {
            return false;
        }

        self.update(client.id, |account| account.paused = Some(waker.clone()));
        self.check_buffers(now);
        true
    }

    /// Admits the waiting messages in their turn, until one does not fit.
    fn admit_waiting(&mut self, now: Instant) {
        while let Some((client, id)) = self.next_waiting() {
            let free = self.free_bytes();
            let Some(claim) = self.claims.get_mut(&id) else {
                return;
            };
            // No later message overtakes this one. A message that is larger than half of the
            // admitted part waits only until half of the part is free, and may then exceed the
            // part.
            if claim.bytes.min(self.part_bytes / 2) > free {
                return;
            }

            claim.enter(ClaimState::Receiving, now);
            let Claim { bytes, window, .. } = *claim;
            self.admitted_at = now;
            self.update(client, |account| {
                account.queue.pop_front();
                account.usage.waiting -= window;
                account.usage.admitted += bytes;
            });
        }
    }

    /// Returns the message whose turn it is: the oldest one of the connection that has the fewest
    /// admitted bytes. Between connections with equally many, a served one comes first.
    fn next_waiting(&self) -> Option<(ClientId, ClaimId)> {
        let accounts = self.queued.iter().map(|client| &self.accounts[client]);
        let within_share = accounts.filter(|account| self.is_within_share(account));
        let next = within_share.min_by_key(|account| {
            let order = match account.standing {
                Standing::Served => account.queue[0],
                // Among unserved connections the newest message comes first. Abandoned messages
                // accumulate among the oldest, and each would have to stall before a new client got
                // its turn.
                Standing::Unserved => ClaimId::MAX - account.queue[0],
            };
            (account.usage.admitted, account.standing, order)
        })?;
        Some((next.client.id, next.queue[0]))
    }

    /// Returns whether the next message of a connection leaves enough memory for other connections.
    /// The connection is then within its share, which is unrelated to the share of a quota.
    fn is_within_share(&self, account: &Account) -> bool {
        let bytes = self.claims[&account.queue[0]].bytes;
        let mut max_unserved = self.half_part();
        if bytes <= MAX_SHORT_BYTES {
            max_unserved += self.part_bytes / 8;
        }
        // Unserved connections together must stay within their limit. A huge message counts with at
        // most a quarter of the part here, so that it can be admitted at all.
        if account.standing == Standing::Unserved
            && self.unserved.admitted + bytes.min(self.half_part() / 2) > max_unserved
        {
            return false;
        }

        // A connection whose admitted bytes exceed the free memory must let others go first, unless
        // too many messages wait: exceeding the share is better than refusing a message.
        account.usage.admitted <= self.free_bytes() || self.has_excess_waiting(account)
    }

    fn has_excess_waiting(&self, account: &Account) -> bool {
        account.usage.waiting > self.max_connection_waiting || self.waiting() > self.part_bytes
    }

    /// Returns the free memory for admitted messages. The unserved connections count with at most
    /// their half, even if a huge message of theirs exceeds it.
    fn free_bytes(&self) -> usize {
        let admitted = self.served.admitted + self.unserved.admitted.min(self.half_part());
        self.part_bytes.saturating_sub(admitted)
    }

    fn waiting(&self) -> usize {
        self.served.waiting + self.unserved.waiting
    }

    fn half_part(&self) -> usize {
        self.part_bytes / 2
    }

    fn usage(&self, standing: Standing) -> &Usage {
        match standing {
            Standing::Served => &self.served,
            Standing::Unserved => &self.unserved,
        }
    }

    /// Creates the account of a connection if it has none. The caller must call [`Self::update`]
    /// next, which removes the account again if it stays empty.
    fn open_account(&mut self, client: &Arc<Client>, now: Instant) {
        self.accounts.entry(client.id).or_insert_with(|| Account {
            client: client.clone(),
            standing: Standing::Unserved,
            usage: Usage::default(),
            queue: VecDeque::new(),
            received_at: now,
            received_bytes: 0,
            drained_at: now,
            paused: None,
        });
    }

    /// Changes an account together with the totals, and removes it if it uses nothing.
    fn update(&mut self, client: ClientId, change: impl FnOnce(&mut Account)) {
        let Some(account) = self.accounts.get_mut(&client) else {
            return;
        };

        // The account is taken out of the totals and added again, because its standing can change.
        let totals = [&mut self.served, &mut self.unserved];
        totals[account.standing as usize].combine(&account.usage, |total, own| total - own);
        change(account);
        if account.client.is_served.load(Relaxed) {
            account.standing = Standing::Served;
        }
        totals[account.standing as usize].combine(&account.usage, |total, own| total + own);

        if account.queue.is_empty() {
            self.queued.remove(&client);
        } else {
            self.queued.insert(client);
        }
        if account.usage.total() == 0 {
            self.accounts.remove(&client);
        }
    }
}
