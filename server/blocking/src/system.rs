//! The items for tasks and blocking calls that a member's crates get without the feature
//! `simulation`. They pass each call on to tokio; `simulation/threads.rs` has their counterparts.

use std::io;

use tokio::runtime::Builder;
pub use tokio::task::{block_in_place, spawn_blocking};

/// A thread that runs the tasks of a tokio runtime.
#[derive(Debug)]
pub struct TaskThread(tokio::runtime::Runtime);

impl TaskThread {
    pub fn start(name: &str) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        crate::start_runtime(builder.worker_threads(1).thread_name(name)).map(Self)
    }

    #[must_use]
    pub fn handle(&self) -> &tokio::runtime::Handle {
        self.0.handle()
    }

    /// Stops the tasks without waiting for them. Dropping a `TaskThread` instead would block until
    /// they have stopped, which is not allowed in a task of another runtime.
    pub fn shutdown_background(self) {
        self.0.shutdown_background();
    }
}

/// Sends to a channel from a thread that may block.
pub fn send_blocking<T>(
    sender: &tokio::sync::mpsc::Sender<T>,
    value: T,
) -> Result<(), tokio::sync::mpsc::error::SendError<T>> {
    sender.blocking_send(value)
}
