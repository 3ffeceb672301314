//! Waits until members have nothing left to do.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// How long one operation may take on a very busy machine.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval between two checks of the threads.
const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// A message between two members wakes the receiver before the sender sleeps. Several checks are necessary, because a
/// thread may be changing its state.
const CHECKS: usize = 3;

/// Waits until all threads of the processes sleep, or are stopped.
pub(crate) async fn settle(processes: &[u32]) -> Result<()> {
    let started = Instant::now();
    let mut asleep = 0;
    while asleep < CHECKS {
        ensure!(
            started.elapsed() < OPERATION_TIMEOUT,
            "a member does not become idle"
        );
        asleep = if processes.iter().all(|id| is_asleep(*id)) {
            asleep + 1
        } else {
            0
        };
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn is_asleep(process: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{process}/task")) else {
        return false;
    };
    threads.flatten().all(|thread| {
        // A thread that has just ended does nothing either.
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        let state = stat.rsplit(')').next().unwrap_or_default().trim_start();
        state.is_empty() || state.starts_with(['S', 'T'])
    })
}
