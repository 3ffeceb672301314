//! The versions of this crate's items for the feature `simulation`. Within a simulation, they run
//! threads as coroutines; elsewhere they use the threads of the operating system.
//!
//! Each simulated thread has its own stack, and is polled by a task of the tokio runtime that was
//! current when the thread was started. When the thread has to wait, that task waits instead. So
//! other tasks continue, and tokio's paused clock can advance.

mod condvar;
mod coroutine;
mod threads;

use std::cell::Cell;

pub use condvar::{Condvar, WaitTimeoutResult};
pub use threads::{
    JoinHandle, TaskThread, block_in_place, send_blocking, spawn_blocking, spawn_thread,
};

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Marks the calling thread as one that runs a simulation, for the rest of its life. All threads
/// that it starts from now on are coroutines.
pub fn enter() {
    IS_SIMULATED.set(true);
}

/// Returns whether the calling thread runs a simulation, because it has called [`enter`].
#[must_use]
pub fn is_entered() -> bool {
    IS_SIMULATED.get()
}
