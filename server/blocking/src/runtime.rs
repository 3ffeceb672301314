//! Runtimes that always have threads for blocking work.
//!
//! tokio starts these threads on demand, and ends all that are idle. If the operating system
//! refuses a thread, the work waits for an existing one, and tokio panics if there is none. It has
//! no setting for a minimum, so a task uses some threads regularly.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

/// Enough to send a snapshot, flush the engine and apply a slow entry at the same time.
const MIN_BLOCKING_THREADS: usize = 3;
/// Time after which the other threads end if they are idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(40);

/// Builds a runtime with I/O and timers, whose blocking work continues while the process cannot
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
                // This fails only when the runtime is shut down.
                let _ = task.await;
            }
            tasks = occupy_threads(&Handle::current());
        }
    });
    Ok(runtime)
}

/// Spawns tasks that need one thread each, because none ends before the last is spawned.
fn occupy_threads(runtime: &Handle) -> [JoinHandle<()>; MIN_BLOCKING_THREADS] {
    let lock = Arc::new(RwLock::new(()));
    let _spawning = lock.write();
    std::array::from_fn(|_| {
        let lock = lock.clone();
        runtime.spawn_blocking(move || drop(lock.read()))
    })
}
