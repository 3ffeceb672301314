//! A client connection as the ledger of the budget for requests knows it.
//!
//! The connection and the ledger share one [`Client`]. Its flags are atomic, so that the connection
//! can set and read them without the ledger's lock.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::Notify;

/// The flags that a connection shares with the ledger.
pub(super) struct Client {
    pub(super) id: u64,
    /// Whether a request for keys has succeeded. The connection sets this.
    pub(super) is_served: AtomicBool,
    /// Whether the connection must be closed. The ledger sets this, and notifies `closing`.
    must_close: AtomicBool,
    pub(super) closing: Notify,
}

impl Client {
    pub(super) fn new(id: u64) -> Self {
        Self {
            id,
            is_served: AtomicBool::new(false),
            must_close: AtomicBool::new(false),
            closing: Notify::new(),
        }
    }

    pub(super) fn close(&self) {
        self.must_close.store(true, Relaxed);
        self.closing.notify_waiters();
    }

    pub(super) fn must_close(&self) -> bool {
        self.must_close.load(Relaxed)
    }
}
