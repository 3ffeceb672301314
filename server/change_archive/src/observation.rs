//! Decides how long an archiver has observed a cluster without an interruption.
//!
//! An observation is one watch, with regular probes and a wall clock that does not step. Only
//! within it does an unchanged revision prove that the cluster had no change. Between two
//! observations it may have had changes that a restored machine or a forced cluster has lost.

/// The precision of the times in an archive. Smaller steps of the wall clock do not count.
pub const PRECISION_MS: i64 = 3_000;
/// The longest time between two successful probes of one observation. An election is shorter.
const MAX_PROBE_INTERVAL_MS: i64 = 10_000;

/// A reading of both clocks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Moment {
    /// Unix time.
    pub(crate) wall_ms: i64,
    /// The monotonic clock.
    pub(crate) steady_ms: i64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Observation {
    began: Moment,
    /// The latest reading.
    latest: Moment,
    /// The highest wall time so far.
    time_ms: i64,
    /// When the last successful probe was requested, by the monotonic clock.
    probed_ms: i64,
}

impl Observation {
    pub(crate) fn beginning_at(now: Moment) -> Self {
        Self {
            began: now,
            latest: now,
            time_ms: now.wall_ms,
            probed_ms: now.steady_ms,
        }
    }

    /// Returns the wall time of its beginning, which identifies it in the files.
    pub(crate) fn since_ms(&self) -> i64 {
        self.began.wall_ms
    }

    /// Returns the wall time of the latest reading. It stalls after a small step back.
    pub(crate) fn time_ms(&self) -> i64 {
        self.time_ms
    }

    pub(crate) fn latest(&self) -> Moment {
        self.latest
    }

    /// Returns whether the wall clock has stepped between the latest reading and this one.
    pub(crate) fn is_stepped(&self, now: Moment) -> bool {
        let elapsed_ms = now.steady_ms - self.latest.steady_ms;
        if elapsed_ms < 0 {
            return false;
        }

        let step_ms = now.wall_ms - self.latest.wall_ms - elapsed_ms;
        step_ms.abs() > PRECISION_MS || self.time_ms - now.wall_ms > PRECISION_MS
    }

    /// Records a reading without a step. That of a slow probe can be older than the latest.
    pub(crate) fn advance(&mut self, now: Moment) {
        if now.steady_ms >= self.latest.steady_ms {
            self.latest = now;
            self.time_ms = self.time_ms.max(now.wall_ms);
        }
    }

    /// Returns whether this probe follows the last one too late.
    pub(crate) fn is_overdue(&self, requested: Moment) -> bool {
        requested.steady_ms - self.probed_ms > MAX_PROBE_INTERVAL_MS
    }

    /// Records a successful probe. Returns the moment that it confirms; none if it was requested
    /// before this observation.
    pub(crate) fn add_probe(&mut self, requested: Moment) -> Option<Moment> {
        if requested.steady_ms < self.began.steady_ms {
            return None;
        }

        self.probed_ms = requested.steady_ms;
        Some(Moment {
            wall_ms: requested.wall_ms.clamp(self.began.wall_ms, self.time_ms),
            ..requested
        })
    }
}
