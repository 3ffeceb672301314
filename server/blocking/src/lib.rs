//! Provides threads, condition variables, and the calls that block a thread.
//!
//! The crates of a member use the items of this crate instead of those with the same names in std,
//! parking_lot and tokio. Without the feature `simulation`, both behave in the same way. With the
//! feature, a simulation can run all threads of its members as coroutines on one thread, in an
//! order that its seed determines, and with tokio's paused clock.
//!
//! Guarantees: a thread that belongs to no simulation is a thread of the operating system, even
//! with the feature. A member that has called `start_runtime` and [`reserve_threads`] continues to
//! work even if the operating system refuses new threads.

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
