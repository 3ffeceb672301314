//! Builds tokio runtimes that always have some threads for blocking work. A member starts its
//! runtimes in this way, so that it survives a limit on the number of threads.
//!
//! tokio starts the threads for blocking work on demand, and ends all that are idle. If the
//! operating system refuses a new thread, the work waits for an existing one, and tokio panics if
//! there is none. tokio has no setting for a minimum number, so a task regularly uses a few
//! threads, which keeps them from ending.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// The number of threads that are kept. They are enough to send a snapshot, flush the engine and
/// apply a slow entry at the same time.
const MIN_BLOCKING_THREADS: usize = 3;
/// The time after which tokio ends an idle thread for blocking work.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which the kept threads are used. It must be shorter than [`IDLE_TIMEOUT`].
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(40);

/// Builds a runtime with I/O and timers, whose blocking work continues even if the process cannot
/// start threads.
pub fn start_runtime(builder: &mut Builder) -> io::Result<Runtime> {
    let runtime = builder
        .enable_all()
        .thread_keep_alive(IDLE_TIMEOUT)
        .build()?;

    let mut tasks = occupy_threads(runtime.handle());
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(KEEP_ALIVE_INTERVAL).await;
            for task in tasks {
                // Awaiting the task fails only when the runtime is shut down.
                let _ = task.await;
            }
            tasks = occupy_threads(&Handle::current());
        }
    });

    Ok(runtime)
}

/// Spawns blocking tasks that do nothing. Each needs its own thread, because all wait for a lock
/// that is released only after the last one is spawned.
fn occupy_threads(runtime: &Handle) -> [JoinHandle<()>; MIN_BLOCKING_THREADS] {
    let lock = Arc::new(RwLock::new(()));
    let _spawning = lock.write();
    std::array::from_fn(|_| {
        let lock = lock.clone();
        runtime.spawn_blocking(move || drop(lock.read()))
    })
}
