//! The functions for threads and blocking calls that a member's crates get with the feature
//! `simulation`. Each uses a coroutine if the calling thread runs a simulation (`is_entered`), and
//! otherwise does the same as without the feature.

use std::io;
use std::thread;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendError;
use tokio::task;

use super::coroutine::{self, Coroutine};
use super::is_entered;

/// A thread that was started with [`spawn_thread`].
#[derive(Debug)]
pub enum JoinHandle {
    Thread(crate::thread::JoinHandle),
    Coroutine(task::JoinHandle<()>),
}

pub fn spawn_thread(
    name: &str,
    function: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle> {
    if is_entered() {
        return Ok(JoinHandle::Coroutine(tokio::spawn(Coroutine::new(
            function,
        ))));
    }
    crate::thread::spawn_thread(name, function).map(JoinHandle::Thread)
}

impl JoinHandle {
    /// Waits until the thread has ended. In a simulation, only a simulated thread can wait for
    /// another one. If an ordinary tokio task is the caller, this returns immediately.
    ///
    /// # Errors
    /// Fails if the thread has panicked.
    pub fn join(self) -> thread::Result<()> {
        match self {
            Self::Thread(thread) => thread.join(),
            Self::Coroutine(task) if coroutine::is_running() => {
                let result = coroutine::wait(task);
                // A task that was cancelled counts as ended. Only a panic is an error.
                result.or_else(|error| error.try_into_panic().map_or(Ok(()), Err))
            }
            Self::Coroutine(_) => Ok(()),
        }
    }

    /// Returns whether this is the calling thread, which cannot wait for itself.
    #[must_use]
    pub fn is_current(&self) -> bool {
        match self {
            Self::Thread(thread) => thread.is_current(),
            Self::Coroutine(task) => task::try_id() == Some(task.id()),
        }
    }
}

/// Runs a function that may block, like tokio's `spawn_blocking`.
pub fn spawn_blocking<T: Send + 'static>(
    function: impl FnOnce() -> T + Send + 'static,
) -> task::JoinHandle<T> {
    if is_entered() {
        tokio::spawn(Coroutine::new(function))
    } else {
        task::spawn_blocking(function)
    }
}

/// Runs a function that may block in the calling task, like tokio's `block_in_place`.
pub fn block_in_place<T>(function: impl FnOnce() -> T) -> T {
    if is_entered() {
        function()
    } else {
        task::block_in_place(function)
    }
}

/// Sends to a channel from a thread that may block.
pub fn send_blocking<T>(sender: &mpsc::Sender<T>, value: T) -> Result<(), SendError<T>> {
    if is_entered() {
        coroutine::wait(sender.send(value))
    } else {
        sender.blocking_send(value)
    }
}

/// A thread that runs the tasks of a tokio runtime.
#[derive(Debug)]
pub struct TaskThread {
    handle: Handle,
    /// The runtime that owns the thread. It is `None` in a simulation, where the tasks run on the
    /// runtime of the caller.
    runtime: Option<Runtime>,
}

impl TaskThread {
    pub fn start(name: &str) -> io::Result<Self> {
        if is_entered() {
            let handle = Handle::current();
            return Ok(Self {
                handle,
                runtime: None,
            });
        }

        let mut builder = Builder::new_multi_thread();
        let runtime = crate::start_runtime(builder.worker_threads(1).thread_name(name))?;
        Ok(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }

    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Stops the tasks without waiting for them. Dropping a `TaskThread` instead would block until
    /// they have stopped, which is not allowed in a task of another runtime.
    pub fn shutdown_background(self) {
        if let Some(runtime) = self.runtime {
            runtime.shutdown_background();
        }
    }
}
