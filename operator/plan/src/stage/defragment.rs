//! Defragments members one by one: followers first, the leader last and after it has transferred its leadership.

use crate::proposals::defragment_one;
use crate::{DatabaseSize, Member, ObservedCluster, Plan, Reason, cron};

/// Minimum number of reclaimable bytes that is worth the interruption.
const MIN_RECLAIMABLE_BYTES: i64 = 8 << 20;
/// Minimum time between two defragmentations of a member that are triggered by reclaimable space, in seconds. Space
/// that only a compaction frees would trigger the next one immediately.
const MIN_INTERVAL: i64 = 86_400;

/// Defragments members according to the schedule, or if a large part of their data is reclaimable.
pub(super) fn defragment(observed: &ObservedCluster) -> Vec<Plan> {
    let is_due = |member: &Member| needs_defragment(observed, member);
    defragment_one(observed, is_due, Reason::Defragmenting)
}

fn needs_defragment(observed: &ObservedCluster, member: &Member) -> bool {
    let (settings, maintenance) = (&observed.cluster.spec.defragment, &observed.maintenance);
    let last = maintenance.defragmented.get(&member.ordinal).copied();
    let is_scheduled = |schedule: &String| cron::is_due(schedule, last, maintenance.now);
    let is_interval_over = last.is_none_or(|last| maintenance.now - last >= MIN_INTERVAL);
    let size = maintenance.database_sizes.get(&member.ordinal);
    let is_exceeded = |percent: i32| size.is_some_and(|size| exceeds_threshold(size, percent));
    settings.schedule.as_ref().is_some_and(is_scheduled)
        || is_interval_over && settings.reclaimable_percent.is_some_and(is_exceeded)
}

fn exceeds_threshold(size: &DatabaseSize, percent: i32) -> bool {
    let reclaimable = size.total - size.in_use;
    let threshold = size.total.saturating_mul(i64::from(percent));
    reclaimable >= MIN_RECLAIMABLE_BYTES && reclaimable.saturating_mul(100) >= threshold
}
