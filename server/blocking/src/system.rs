//! The threads of the operating system.

use std::io;
use std::thread;

pub use parking_lot::Condvar;
#[cfg(feature = "tokio")]
pub use tokio::task::{block_in_place, spawn_blocking};

/// A thread that was started with [`spawn_thread`].
#[derive(Debug)]
pub struct JoinHandle(thread::JoinHandle<()>);

pub fn spawn_thread(
    name: &str,
    function: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle> {
    let builder = thread::Builder::new().name(name.to_owned());
    builder.spawn(function).map(JoinHandle)
}

impl JoinHandle {
    /// Waits until the thread has ended.
    ///
    /// # Errors
    /// The thread panicked.
    pub fn join(self) -> thread::Result<()> {
        self.0.join()
    }

    /// Returns whether this is the calling thread, which cannot wait for itself.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.0.thread().id() == thread::current().id()
    }
}

/// A thread that runs the tasks of a tokio runtime.
#[cfg(feature = "tokio")]
#[derive(Debug)]
pub struct TaskThread(tokio::runtime::Runtime);

#[cfg(feature = "tokio")]
impl TaskThread {
    pub fn start(name: &str) -> io::Result<Self> {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(name)
            .enable_all()
            .build()
            .map(Self)
    }

    #[must_use]
    pub fn handle(&self) -> &tokio::runtime::Handle {
        self.0.handle()
    }

    /// Stops the tasks without waiting for them. Otherwise, dropping this would block until they have stopped, which is
    /// not allowed in a task of another runtime.
    pub fn shutdown_background(self) {
        self.0.shutdown_background();
    }
}

/// Sends to a channel from a thread that may block.
#[cfg(feature = "tokio")]
pub fn send_blocking<T>(
    sender: &tokio::sync::mpsc::Sender<T>,
    value: T,
) -> Result<(), tokio::sync::mpsc::error::SendError<T>> {
    sender.blocking_send(value)
}
