//! The period over which repairs are counted. A member and each leader limit the number of repairs
//! in it, so that a bad disk causes no endless loop.

use std::time::{Duration, UNIX_EPOCH};

use metastore_data_dir::replacement::Repair;

/// The time in which repairs are counted for their limits.
pub(crate) const LIMIT_PERIOD: Duration = Duration::from_secs(24 * 3600);

/// Returns whether a repair still counts for the daily limit.
pub(crate) fn is_recent(repair: &Repair) -> bool {
    unix_time().abs_diff(repair.unix_time) < LIMIT_PERIOD.as_secs()
}

/// Returns the current Unix time in seconds.
pub(crate) fn unix_time() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
