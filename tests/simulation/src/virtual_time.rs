//! The time of the thread that runs a simulation, which follows tokio's clock.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The time since the system's start when a simulation begins.
pub(crate) const FIRST_UPTIME: Duration = Duration::from_secs(1_000);

thread_local! {
    /// The time since the system's start outside of any runtime; none on threads without a simulation.
    static UPTIME: Cell<Option<Duration>> = const { Cell::new(None) };
    /// The beginning of the simulation.
    static FIRST: Cell<Option<Instant>> = const { Cell::new(None) };
    static IS_READING: Cell<bool> = const { Cell::new(false) };
}

/// Makes the calling thread use virtual time.
pub(crate) fn simulate() {
    UPTIME.set(Some(FIRST_UPTIME));
    FIRST.set(Some(Instant::now()));
}

/// Returns whether the calling thread runs a simulation.
pub(crate) fn is_simulated() -> bool {
    UPTIME.get().is_some()
}

/// Sets the time outside of any runtime to this time after the beginning.
pub(crate) fn set_elapsed(elapsed: Duration) {
    UPTIME.set(Some(FIRST_UPTIME + elapsed));
}

/// Returns the time since the beginning of the simulation, by the clock of the running process.
pub(crate) fn elapsed() -> Duration {
    uptime().unwrap_or(FIRST_UPTIME) - FIRST_UPTIME
}

/// Returns the instant of a time that [`elapsed`] returns.
pub(crate) fn instant(elapsed: Duration) -> tokio::time::Instant {
    let first = FIRST.get().unwrap_or_else(Instant::now);
    tokio::time::Instant::from_std(first + elapsed)
}

/// Returns the time since the system's start; none on threads without a simulation.
pub(crate) fn uptime() -> Option<Duration> {
    let outside = UPTIME.get()?;
    let Some(first) = FIRST.get() else {
        return Some(outside);
    };
    // Outside of any runtime, tokio returns the system's time, and so calls this function again.
    if IS_READING.replace(true) {
        return Some(outside);
    }
    let now = tokio::time::Instant::now().into_std();
    IS_READING.set(false);
    Some(FIRST_UPTIME + now.saturating_duration_since(first))
}
