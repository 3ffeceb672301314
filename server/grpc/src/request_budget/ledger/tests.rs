use std::time::Duration;

use super::ClaimState::{Receiving, Refused, Reset, Waiting};
use super::eviction::{
    EXECUTION_TIMEOUT, RECEIVE_TIMEOUT, SERVED_STALL_TIMEOUT, UNSERVED_STALL_TIMEOUT, WAIT_TIMEOUT,
};
use super::*;

const MESSAGE: usize = 1 << 20;
const WINDOW: usize = MESSAGE / 4;
/// Has room for 8 admitted and 32 waiting messages.
const PART: usize = 8 * MESSAGE;
const MAX_CONNECTION_WAITING: usize = 24;

struct Fixture {
    ledger: Ledger,
    now: Instant,
    clients: u64,
}

impl Fixture {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            ledger: Ledger::new(3 * PART, MAX_CONNECTION_WAITING * WINDOW, now),
            now,
            clients: 0,
        }
    }

    fn client(&mut self, standing: Standing) -> Arc<Client> {
        self.clients += 1;
        let client = Client::new(self.clients);
        let is_served = standing == Standing::Served;
        client.is_served.store(is_served, Relaxed);
        Arc::new(client)
    }

    fn claim(&mut self, client: &Arc<Client>, count: usize) -> Vec<ClaimId> {
        let claim = |_| self.ledger.claim(client, MESSAGE, WINDOW, self.now);
        (0..count).map(claim).collect()
    }

    /// Adds one message for each of `count` new connections.
    fn claim_each(&mut self, standing: Standing, count: usize) -> Vec<ClaimId> {
        let claim = |_| {
            let client = self.client(standing);
            self.claim(&client, 1)
        };
        (0..count).flat_map(claim).collect()
    }

    fn count(&self, claims: &[ClaimId], state: ClaimState) -> usize {
        let states = claims.iter().map(|id| self.ledger.state(*id));
        states.filter(|actual| *actual == state).count()
    }

    fn pass(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.now += CHECK_INTERVAL;
            self.ledger.check_messages(self.now);
        }
    }

    fn buffer(&mut self, client: &Arc<Client>, total: usize) {
        let buffered = Buffered { total, charged: 0 };
        self.ledger.set_buffered(client, buffered, self.now);
    }

    fn pauses(&mut self, client: &Client) -> bool {
        self.ledger.pauses(client, Waker::noop(), self.now)
    }
}

#[test]
fn a_burst_is_delayed_and_then_admitted_in_order() {
    let mut fixture = Fixture::new();
    let client = fixture.client(Standing::Served);
    let burst = fixture.claim(&client, 8 + MAX_CONNECTION_WAITING);
    for id in burst {
        assert_eq!(fixture.ledger.state(id), Receiving);
        assert!(fixture.ledger.served.admitted <= PART);
        fixture.ledger.release(id, fixture.now);
    }
    assert_eq!(fixture.ledger.used(), 0);
    assert!(fixture.ledger.accounts.is_empty());
}

#[test]
fn a_connection_leaves_room_for_others_and_cannot_fill_its_own_window() {
    let mut fixture = Fixture::new();
    let client = fixture.client(Standing::Served);
    let mut burst = fixture.claim(&client, 20);
    assert_eq!(fixture.count(&burst, Receiving), 5);
    let other = fixture.claim_each(Standing::Unserved, 1);
    assert_eq!(fixture.count(&other, Receiving), 1);

    burst.extend(fixture.claim(&client, 20));
    assert_eq!(fixture.count(&burst, Receiving), 7);
    assert_eq!(fixture.count(&burst, Waiting), MAX_CONNECTION_WAITING);
    assert_eq!(fixture.count(&burst[31..], Refused), 9);
}

#[test]
fn unserved_connections_neither_delay_nor_displace_a_served_one() {
    let mut fixture = Fixture::new();
    let flood = fixture.claim_each(Standing::Unserved, 100);
    assert_eq!(fixture.count(&flood, Receiving), 4);
    assert_eq!(fixture.count(&flood, Waiting), 32);

    let client = fixture.client(Standing::Served);
    let burst = fixture.claim(&client, 20);
    fixture.claim_each(Standing::Unserved, 100);
    assert_eq!(fixture.count(&burst, Receiving), 4);
    assert_eq!(fixture.count(&burst, Waiting), 16);
    assert!(fixture.ledger.used() <= 2 * PART);
}

#[test]
fn a_message_above_the_budget_is_admitted() {
    for standing in [Standing::Served, Standing::Unserved] {
        let mut fixture = Fixture::new();
        let earlier = fixture.claim_each(Standing::Served, 8);
        let client = fixture.client(standing);
        let huge = fixture.ledger.claim(&client, 9 * PART, WINDOW, fixture.now);
        for id in earlier {
            fixture.ledger.release(id, fixture.now);
        }
        assert_eq!(fixture.ledger.state(huge), Receiving);
    }
}

#[test]
fn the_longest_incomplete_message_is_reset_only_when_another_one_waits() {
    let mut fixture = Fixture::new();
    let oldest = fixture.claim_each(Standing::Unserved, 1);
    fixture.pass(10 * RECEIVE_TIMEOUT);
    let others = fixture.claim_each(Standing::Unserved, 3);
    fixture.pass(UNSERVED_STALL_TIMEOUT);
    assert_eq!(fixture.ledger.counters().reset, 0);

    let waiting = fixture.claim_each(Standing::Unserved, 1);
    assert_eq!(fixture.count(&oldest, Reset), 1);
    assert_eq!(fixture.count(&others, Receiving), 3);
    fixture.ledger.release(oldest[0], fixture.now);
    assert_eq!(fixture.count(&waiting, Receiving), 1);
}

#[test]
fn slow_uploads_leave_room_for_short_messages_of_new_clients() {
    let mut fixture = Fixture::new();
    fixture.claim_each(Standing::Unserved, 10);
    let client = fixture.client(Standing::Unserved);
    let claim = |_| {
        fixture
            .ledger
            .claim(&client, MAX_SHORT_BYTES, WINDOW, fixture.now)
    };
    let short: Vec<_> = (0..10).map(claim).collect();
    assert_eq!(fixture.count(&short, Receiving), 4);

    let served = fixture.claim_each(Standing::Served, 10);
    assert_eq!(fixture.count(&served, Receiving), 4);
}

#[test]
fn time_in_which_the_process_did_not_run_is_no_stall_of_its_clients() {
    let mut fixture = Fixture::new();
    let messages = fixture.claim_each(Standing::Unserved, 5);
    fixture.now += 2 * UNSERVED_STALL_TIMEOUT;
    fixture.pass(UNSERVED_STALL_TIMEOUT);
    assert_eq!(fixture.count(&messages, Reset), 0);
    fixture.pass(CHECK_INTERVAL);
    assert_eq!(fixture.count(&messages, Reset), 1);
}

#[test]
fn a_slow_sender_keeps_its_memory_until_the_timeout() {
    let mut fixture = Fixture::new();
    let slow = fixture.claim_each(Standing::Served, 8);
    fixture.claim_each(Standing::Served, 1);
    let start = fixture.now;
    while fixture.count(&slow, Reset) == 0 {
        for id in &slow {
            fixture.ledger.receive(*id, PROGRESS_BYTES, fixture.now);
        }
        fixture.pass(SERVED_STALL_TIMEOUT / 2);
    }
    assert_eq!(fixture.now - start, RECEIVE_TIMEOUT);
}

#[test]
fn a_new_client_does_not_wait_for_all_abandoned_messages() {
    let mut fixture = Fixture::new();
    let abandoned = fixture.claim_each(Standing::Unserved, 100);
    let new = fixture.claim_each(Standing::Unserved, 1);
    fixture.pass(UNSERVED_STALL_TIMEOUT);
    assert_eq!(fixture.count(&abandoned[..4], Reset), 4);
    fixture.ledger.release(abandoned[0], fixture.now);
    assert_eq!(fixture.count(&new, Receiving), 1);
}

#[test]
fn a_connection_whose_request_ignores_its_reset_is_closed() {
    let mut fixture = Fixture::new();
    let blocked = fixture.client(Standing::Unserved);
    fixture.claim(&blocked, 4);
    fixture.claim_each(Standing::Unserved, 4);
    fixture.pass(UNSERVED_STALL_TIMEOUT);
    assert!(!blocked.must_close());
    fixture.pass(UNSERVED_STALL_TIMEOUT);
    assert!(blocked.must_close());
}

#[test]
fn requests_that_never_end_first_cause_refusals_and_then_lose_their_connection() {
    let mut fixture = Fixture::new();
    let largest = fixture.client(Standing::Served);
    let mut endless = fixture.claim(&largest, 2);
    endless.extend(fixture.claim_each(Standing::Served, 6));
    for id in endless {
        fixture.ledger.complete(id, MESSAGE, fixture.now);
    }
    let waiting = fixture.claim_each(Standing::Served, 1);
    fixture.pass(WAIT_TIMEOUT);
    assert_eq!(fixture.count(&waiting, Refused), 1);

    fixture.pass(EXECUTION_TIMEOUT);
    assert!(!largest.must_close());
    fixture.claim_each(Standing::Served, 1);
    assert!(largest.must_close());
    assert_eq!(fixture.ledger.counters().closed, 1);
}

#[test]
fn full_buffers_pause_their_kind_of_connections_and_then_close_the_largest_stalled_one() {
    let mut fixture = Fixture::new();
    let [draining, largest, small] = [(); 3].map(|()| fixture.client(Standing::Unserved));
    let served = fixture.client(Standing::Served);
    fixture.buffer(&draining, 9 * PART);
    assert!(!fixture.pauses(&draining), "it is alone");
    fixture.buffer(&draining, 3 * MESSAGE);
    fixture.buffer(&largest, 2 * MESSAGE);
    fixture.buffer(&small, WINDOW);
    fixture.buffer(&served, MESSAGE);
    assert!(fixture.pauses(&small) && !fixture.pauses(&served));
    assert_eq!(fixture.ledger.counters().closed, 0);

    fixture.now += UNSERVED_STALL_TIMEOUT;
    fixture.buffer(&draining, 3 * MESSAGE - WINDOW);
    assert!(fixture.pauses(&small) && largest.must_close());
    assert_eq!(fixture.ledger.counters().closed, 1);
    fixture.buffer(&largest, 0);
    assert!(!fixture.pauses(&small));
}
