//! Threads that a simulation runs as coroutines.
//!
//! Each thread has its own stack and is polled by a task of the tokio runtime that was current when
//! it was started. When the thread has to wait, the task waits instead, so other tasks continue,
//! and tokio's paused clock can advance.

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

/// Makes the calling thread run a simulation until it ends: all threads that it starts from now on
/// are coroutines.
pub fn enter() {
    IS_SIMULATED.set(true);
}

#[must_use]
pub fn is_entered() -> bool {
    IS_SIMULATED.get()
}
