//! Starts threads of the operating system, and keeps spare threads for a time in which it refuses
//! new ones.
//!
//! A member calls [`reserve_threads`] at its start. `spawn_thread` always tries a new thread first,
//! and runs its function on a spare thread only if that fails.

use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, ThreadId};

use parking_lot::Mutex;

static SPARES: Mutex<Spares> = Mutex::new(Spares {
    desired: 0,
    idle: Vec::new(),
});

struct Spares {
    /// The number of spare threads that were reserved.
    desired: usize,
    idle: Vec<IdleThread>,
}

/// A running thread that waits for a job.
struct IdleThread {
    id: ThreadId,
    job: Sender<Job>,
}

struct Job {
    function: Box<dyn FnOnce() + Send>,
    /// Receives whether the function has returned or panicked, for [`JoinHandle::join`].
    result: Sender<thread::Result<()>>,
}

impl IdleThread {
    fn start(name: &str) -> io::Result<Self> {
        let (job, receiver) = mpsc::channel();
        let builder = thread::Builder::new().name(name.to_owned());
        let id = builder.spawn(|| run_jobs(receiver))?.thread().id();
        Ok(Self { id, job })
    }
}

/// The main function of each thread. After its job, the thread becomes a spare one if fewer are
/// idle than were reserved. Otherwise it ends at the next `recv`, because `spawn_thread` drops the
/// sender after the one job.
fn run_jobs(mut receiver: Receiver<Job>) {
    while let Ok(Job { function, result }) = receiver.recv() {
        let outcome = panic::catch_unwind(AssertUnwindSafe(function));

        let mut spares = SPARES.lock();
        if spares.idle.len() < spares.desired {
            let (job, next) = mpsc::channel();
            let id = thread::current().id();
            spares.idle.push(IdleThread { id, job });
            receiver = next;
        }

        // Sending fails if the `JoinHandle` was dropped.
        let _ = result.send(outcome);
    }
}

/// Starts `count` threads that `spawn_thread` uses if the operating system refuses a new one.
pub fn reserve_threads(count: usize) -> io::Result<()> {
    let mut spares = SPARES.lock();
    for _ in 0..count {
        spares.idle.push(IdleThread::start("spare")?);
        spares.desired += 1;
    }
    Ok(())
}

/// A thread that was started with `spawn_thread`.
#[derive(Debug)]
pub struct JoinHandle {
    id: ThreadId,
    /// The lock only makes the handle `Sync`.
    result: Mutex<Receiver<thread::Result<()>>>,
}

/// Runs a function on a new thread, or on a spare one if the operating system refuses that.
#[cfg_attr(feature = "simulation", expect(unreachable_pub))]
pub fn spawn_thread(
    name: &str,
    function: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle> {
    let thread = IdleThread::start(name).or_else(|error| SPARES.lock().idle.pop().ok_or(error))?;

    let function = Box::new(function);
    let (result, receiver) = mpsc::channel();
    // Sending cannot fail, because an idle thread does not end while its sender exists.
    let _ = thread.job.send(Job { function, result });

    Ok(JoinHandle {
        id: thread.id,
        result: Mutex::new(receiver),
    })
}

impl JoinHandle {
    /// Waits until the thread's function has returned.
    ///
    /// # Errors
    /// Fails if the function has panicked.
    pub fn join(self) -> thread::Result<()> {
        let result = self.result.into_inner().recv();
        result.unwrap_or_else(|error| Err(Box::new(error)))
    }

    /// Returns whether this is the calling thread, which cannot wait for itself.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.id == thread::current().id()
    }
}
