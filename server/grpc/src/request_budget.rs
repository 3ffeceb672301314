//! Limits the memory of the requests on all client connections of a process.
//!
//! A member or proxy has one [`RequestBudget`], and each connection has a [`ConnectionBudget`] as
//! its handle. The `Meter` of a connection estimates the bytes that hyper holds for it. The
//! `Ledger` of the budget adds up all connections, and decides who waits and who loses its memory.
//!
//! Guarantees: the bytes of a request count from their arrival until they are freed, unless the
//! request is small and complete. A message of any size is admitted in its turn. A connection is
//! called served once a request for keys has succeeded on it; the other connections can use only
//! half of the memory for messages and buffers. `docs/decisions/0091-request-budget.md` gives the
//! reasons.
//!
//! A message is large if it has more than [`MAX_SMALL_BYTES`]. It is admitted when the budget
//! grants its memory. The budget has three equal parts:
//!
//! - **Admitted:** large messages count with their whole length. When this part is used up, further
//!   messages wait, and the requests of messages that have stopped arriving fail ("reset").
//! - **Waiting:** messages that wait count with the flow-control windows that HTTP/2 has granted to
//!   them, because the client can send that much. When this part is used up, some of these messages
//!   are refused.
//! - **Buffered:** data that no request has read yet, long headers and small incomplete messages
//!   count. When this part is used up, connections are not read, and stalled ones are closed.

mod charge;
mod client;
mod ledger;
mod meter;
mod metered_body;
mod metered_stream;
mod reservation;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use metastore_metrics::{Collect, Scrape, report};
use parking_lot::Mutex;
use tokio::time::Instant;

pub use charge::Charge;
use client::Client;
use ledger::Ledger;
pub use meter::MAX_SMALL_BYTES;
use meter::Meter;
pub use metered_body::MeteredBody;
pub use metered_stream::MeteredStream;
pub use reservation::{Reservation, WhileWaiting};

/// The flow-control windows of HTTP/2: how much a client may send before the server reads it.
#[derive(Clone, Copy, Debug)]
pub struct Windows {
    pub stream_bytes: usize,
    pub connection_bytes: usize,
}

/// The budget of a process.
pub struct RequestBudget {
    ledger: Mutex<Ledger>,
    windows: Windows,
    next_connection: AtomicU64,
}

impl RequestBudget {
    pub fn new(bytes: usize, windows: Windows) -> Arc<Self> {
        // Waiting messages may use three quarters of a connection's window. The rest is for its
        // admitted messages, which could otherwise never be completed.
        let max_connection_waiting = windows.connection_bytes / 4 * 3;
        Arc::new(Self {
            ledger: Mutex::new(Ledger::new(bytes, max_connection_waiting, Instant::now())),
            windows,
            next_connection: AtomicU64::new(0),
        })
    }

    /// Changes the size. Requests in progress keep their memory.
    pub fn resize(&self, bytes: usize) {
        self.ledger.lock().resize(bytes, Instant::now());
    }

    /// Returns the handle of a new connection.
    pub fn connection(self: &Arc<Self>) -> ConnectionBudget {
        ConnectionBudget(Arc::new(Connection {
            budget: self.clone(),
            client: Arc::new(Client::new(self.next_connection.fetch_add(1, Relaxed))),
            meter: Mutex::new(Meter::new(self.windows.stream_bytes)),
        }))
    }
}

impl Collect for RequestBudget {
    fn collect_metrics(&self, scrape: &mut Scrape) {
        let ledger = self.ledger.lock();
        let counters = ledger.counters();

        let actions = [
            (["delayed"], counters.delayed),
            (["reset"], counters.reset),
            (["refused"], counters.refused),
            (["closed"], counters.closed),
        ];
        report! { scrape,
            Gauge "metastore_request_budget_bytes" = ledger.capacity(), "Bytes of memory for requests that are received, wait or are executed.";
            Gauge "metastore_request_reserved_bytes" = ledger.used(), "Bytes of that budget that are used.";
            Counter "metastore_request_budget_actions_total" ["action"] = actions, "Requests that were delayed, reset or refused, and connections that were closed, because that budget was used up.";
        }
    }
}

/// The access of one connection to the budget. Clones belong to the same connection.
#[derive(Clone)]
pub struct ConnectionBudget(Arc<Connection>);

struct Connection {
    budget: Arc<RequestBudget>,
    /// The flags that this connection shares with the ledger.
    client: Arc<Client>,
    /// If both the meter and the ledger are locked, the meter is locked first.
    meter: Mutex<Meter>,
}

impl ConnectionBudget {
    /// Records that the client has read or written keys. A client without permissions cannot do
    /// that, so the budget prefers this connection from now on.
    #[inline]
    pub fn mark_served(&self) {
        self.0.client.is_served.store(true, Relaxed);
    }

    /// Resolves when the connection must be closed, because it makes no progress and others need
    /// its memory. Logs a warning then, with `remote` as the address of the client.
    pub async fn wait_evicted(&self, remote: Option<SocketAddr>) {
        let client = &self.0.client;
        // The future is created before the flag is read, so that no notification is missed in
        // between.
        let closing = pin!(client.closing.notified());
        if !client.must_close() {
            closing.await;
        }

        tracing::warn!(
            remote_addr = remote.map(tracing::field::display),
            "the requests of a client hold memory without progress; closed its connection"
        );
    }

    /// Records that a connection which was upgraded to WebSocket has delivered a whole message, so
    /// that its bytes no longer count as unread.
    pub fn mark_consumed(&self) {
        self.update(Meter::consume_all);
    }

    /// Changes the meter, and tells the ledger if the buffered bytes have changed enough.
    #[inline]
    fn update<T>(&self, change: impl FnOnce(&mut Meter) -> T) -> T {
        let mut meter = self.0.meter.lock();
        let result = change(&mut meter);
        self.0.report_change(&mut meter);
        result
    }

    fn ledger(&self) -> &Mutex<Ledger> {
        &self.0.budget.ledger
    }
}

impl Connection {
    #[inline]
    fn report_change(&self, meter: &mut Meter) {
        if let Some(buffered) = meter.take_report() {
            self.report(buffered);
        }
    }

    #[cold]
    fn report(&self, buffered: ledger::Buffered) {
        let mut ledger = self.budget.ledger.lock();
        ledger.set_buffered(&self.client, buffered, Instant::now());
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.meter.get_mut().is_reported() {
            self.report(ledger::Buffered::default());
        }
    }
}
