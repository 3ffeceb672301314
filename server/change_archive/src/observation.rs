//! Decides how long an archiver has observed a cluster without an interruption. The recorder passes
//! it each reading of the clocks, and each probe, which is a read of the cluster's revision.
//!
//! An observation is one watch, with regular probes and a wall clock that does not step. Only
//! within an observation does an unchanged revision prove that the cluster had no change. Between
//! two observations, the cluster may have had changes that were lost when a machine was restored,
//! or when a new cluster was forced.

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

    /// Returns the wall time at which the observation began, which identifies it in the files.
    pub(crate) fn since_ms(&self) -> i64 {
        self.began.wall_ms
    }

    /// Returns the wall time of the latest reading. After a small step back, the result stalls
    /// until the clock has caught up.
    pub(crate) fn time_ms(&self) -> i64 {
        self.time_ms
    }

    pub(crate) fn latest(&self) -> Moment {
        self.latest
    }

    /// Returns whether the wall clock has stepped between the latest reading and `now`.
    pub(crate) fn is_stepped(&self, now: Moment) -> bool {
        let elapsed_ms = now.steady_ms - self.latest.steady_ms;
        if elapsed_ms < 0 {
            return false;
        }

        // The second condition catches several small steps back that add up.
        let step_ms = now.wall_ms - self.latest.wall_ms - elapsed_ms;
        step_ms.abs() > PRECISION_MS || self.time_ms - now.wall_ms > PRECISION_MS
    }

    /// Records a reading at which the clock has not stepped. The reading of a slow probe can be
    /// older than the latest one, and is then ignored.
    pub(crate) fn advance(&mut self, now: Moment) {
        if now.steady_ms >= self.latest.steady_ms {
            self.latest = now;
            self.time_ms = self.time_ms.max(now.wall_ms);
        }
    }

    /// Returns whether a probe that was `requested` at this moment follows the last one too late
    /// for the same observation.
    pub(crate) fn is_overdue(&self, requested: Moment) -> bool {
        requested.steady_ms - self.probed_ms > MAX_PROBE_INTERVAL_MS
    }

    /// Records a successful probe. Returns the moment that the probe confirms; none if it was
    /// requested before this observation began.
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
