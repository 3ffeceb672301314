//! The clocks of the processes, which can differ from the time of the simulation.
//!
//! A monotonic clock can only run fast or slow, or stop together with its process, because no kernel lets it jump.
//! The wall clock can also jump in both directions, and stop.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

use crate::virtual_time;

/// What the monotonic clock of a correct host advances in 1,000 ms, in ms.
const CORRECT_RATE: u32 = 1_000;

thread_local! {
    /// The clock of the process that is running.
    static CURRENT: Cell<Clock> = const { Cell::new(Clock::CORRECT) };
}

/// The clock of a process. All times are counted from the beginning of the simulation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// At this time of the simulation, the monotonic clock had the value `monotonic`.
    since: Duration,
    monotonic: Duration,
    rate: u32,
    wall_clock_shift_seconds: i64,
    /// The value of the monotonic clock at which the wall clock has stopped.
    wall_clock_stopped: Option<Duration>,
}

impl Default for Clock {
    fn default() -> Self {
        Self::CORRECT
    }
}

impl Clock {
    const CORRECT: Self = Self {
        since: Duration::ZERO,
        monotonic: Duration::ZERO,
        rate: CORRECT_RATE,
        wall_clock_shift_seconds: 0,
        wall_clock_stopped: None,
    };

    /// Returns the value of the monotonic clock at a time of the simulation.
    pub(crate) fn monotonic_at(self, time: Duration) -> Duration {
        self.monotonic + scale(time.saturating_sub(self.since), self.rate, CORRECT_RATE)
    }

    /// Returns the time of the simulation at which the monotonic clock has a value.
    fn time_at(self, monotonic: Duration) -> Duration {
        self.since
            + scale(
                monotonic.saturating_sub(self.monotonic),
                CORRECT_RATE,
                self.rate,
            )
    }

    /// Returns the clock whose monotonic clock advances `rate` ms in 1,000 ms from `now` on.
    pub(crate) fn with_rate(self, now: Duration, rate: u32) -> Self {
        Self {
            since: now,
            monotonic: self.monotonic_at(now),
            rate,
            ..self
        }
    }

    /// Returns the clock after it was stopped between two times.
    pub(crate) fn after_pause(self, begin: Duration, end: Duration) -> Self {
        Self {
            since: end,
            monotonic: self.monotonic_at(begin),
            ..self
        }
    }

    /// Returns the clock whose wall clock is ahead by some seconds, or behind.
    pub(crate) fn with_wall_clock_shift(self, seconds: i64) -> Self {
        Self {
            wall_clock_shift_seconds: seconds,
            ..self
        }
    }

    /// Returns the clock whose wall clock is stopped from `now` on, or shows the correct time again.
    pub(crate) fn with_stopped_wall_clock(self, now: Duration, is_stopped: bool) -> Self {
        Self {
            wall_clock_stopped: is_stopped.then(|| self.monotonic_at(now)),
            ..self
        }
    }

    /// Returns the clock of a new process on the same host.
    pub(crate) fn after_restart(self) -> Self {
        Self {
            wall_clock_shift_seconds: self.wall_clock_shift_seconds,
            ..Self::CORRECT
        }
    }
}

/// Multiplies a time by a fraction. Most clocks are correct, and need no division.
fn scale(time: Duration, numerator: u32, denominator: u32) -> Duration {
    if numerator == denominator {
        time
    } else {
        time * numerator / denominator
    }
}

/// Calls a function that uses the clock of a process.
pub(crate) fn with<T>(clock: Clock, work: impl FnOnce() -> T) -> T {
    let before = CURRENT.replace(clock);
    let result = work();
    CURRENT.set(before);
    result
}

/// Returns the time of the simulation.
pub(crate) fn now() -> Duration {
    CURRENT.get().time_at(virtual_time::elapsed())
}

/// Returns when the running process reaches a time of the simulation, by its own clock.
pub(crate) fn instant(time: Duration) -> Instant {
    virtual_time::instant(CURRENT.get().monotonic_at(time))
}

/// Returns the wall clock of the running process as Unix time. `begin` is the beginning of the simulation, `elapsed` the
/// value of the monotonic clock.
pub(crate) fn wall_clock(begin: Duration, elapsed: Duration) -> Duration {
    let clock = CURRENT.get();
    let time = begin + clock.wall_clock_stopped.unwrap_or(elapsed);
    let shift = Duration::from_secs(clock.wall_clock_shift_seconds.unsigned_abs());
    if clock.wall_clock_shift_seconds < 0 {
        time.saturating_sub(shift)
    } else {
        time + shift
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_monotonic_clock_never_jumps() {
        let fast = Clock::default().with_rate(seconds(10), 1_050);
        assert_eq!(fast.monotonic_at(seconds(10)), seconds(10));
        assert_eq!(fast.monotonic_at(seconds(110)), seconds(115));
        assert_eq!(fast.time_at(seconds(115)), seconds(110));
        let correct = fast.with_rate(seconds(110), CORRECT_RATE);
        assert_eq!(correct.monotonic_at(seconds(111)), seconds(116));
    }

    #[test]
    fn a_suspended_host_notices_no_time() {
        let clock = Clock::default().after_pause(seconds(10), seconds(100));
        assert_eq!(clock.monotonic_at(seconds(101)), seconds(11));
        assert_eq!(clock.time_at(seconds(11)), seconds(101));
    }

    #[test]
    fn the_wall_clock_jumps_and_stops() {
        let (begin, now) = (seconds(1_000), seconds(20));
        let late = Clock::default().with_wall_clock_shift(-30);
        assert_eq!(with(late, || wall_clock(begin, now)), seconds(990));
        let stopped = Clock::default().with_stopped_wall_clock(seconds(5), true);
        assert_eq!(with(stopped, || wall_clock(begin, now)), seconds(1_005));
        assert_eq!(wall_clock(begin, now), seconds(1_020));
    }
}
