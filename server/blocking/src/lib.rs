//! Threads, and calls that block one.
//!
//! The crates of a member use these instead of the same items of std, parking_lot and tokio.
//! Without the feature `simulation`, they are the same. With it, a simulation can run all threads
//! of its members as coroutines on one thread, in an order that its seed determines, and with
//! tokio's paused clock.
//!
//! Guarantees: threads that belong to no simulation are those of the operating system, even with
//! the feature. With `start_runtime` and [`reserve_threads`], a member continues while the
//! operating system refuses new threads.

#[cfg(feature = "tokio")]
mod runtime;
#[cfg(feature = "simulation")]
pub mod simulation;
#[cfg(all(feature = "tokio", not(feature = "simulation")))]
mod system;
mod thread;

#[cfg(feature = "tokio")]
pub use runtime::start_runtime;
pub use thread::reserve_threads;

#[cfg(feature = "simulation")]
pub use simulation::{Condvar, JoinHandle, spawn_thread};
#[cfg(not(feature = "simulation"))]
pub use {
    parking_lot::Condvar,
    thread::{JoinHandle, spawn_thread},
};

#[cfg(all(feature = "tokio", feature = "simulation"))]
pub use simulation::{TaskThread, block_in_place, send_blocking, spawn_blocking};
#[cfg(all(feature = "tokio", not(feature = "simulation")))]
pub use system::{TaskThread, block_in_place, send_blocking, spawn_blocking};
