//! The stage that defragments members as `defragment` in the spec requests. It takes one member at
//! a time: the followers first, and the leader last, after it has transferred its leadership.

use crate::proposals::defragment_one;
use crate::{DiskUsage, Member, ObservedCluster, Plan, Reason, cron};

/// Minimum number of reclaimable bytes that is worth the interruption.
const MIN_RECLAIMABLE_BYTES: u64 = 8 << 20;
/// Minimum time between two defragmentations of a member that are triggered by reclaimable space,
/// in seconds. Without this limit, each compaction would trigger one in a busy cluster.
const MIN_INTERVAL: i64 = 86_400;

/// Defragments members according to the schedule, or if a large part of their files is reclaimable.
pub(super) fn defragment(observed: &ObservedCluster) -> Vec<Plan> {
    let is_due = |member: &Member| needs_defragment(observed, member);
    defragment_one(observed, is_due, Reason::Defragmenting)
}

fn needs_defragment(observed: &ObservedCluster, member: &Member) -> bool {
    let settings = &observed.cluster.spec.defragment;
    let maintenance = &observed.maintenance;
    let last = maintenance.defragmented.get(&member.ordinal).copied();

    let is_scheduled = |schedule: &String| cron::is_due(schedule, last, maintenance.now);
    if settings.schedule.as_ref().is_some_and(is_scheduled) {
        return true;
    }

    let is_interval_over = last.is_none_or(|last| maintenance.now - last >= MIN_INTERVAL);
    let size = maintenance.disk_usage.get(&member.ordinal);
    let is_exceeded = |percent: i32| size.is_some_and(|size| exceeds_threshold(size, percent));
    is_interval_over && settings.reclaimable_percent.is_some_and(is_exceeded)
}

/// Returns whether at least `percent` of a member's files is reclaimable, and that is worth a
/// defragmentation.
fn exceeds_threshold(size: &DiskUsage, percent: i32) -> bool {
    let threshold = size.total.saturating_mul(percent.unsigned_abs().into());
    size.reclaimable >= MIN_RECLAIMABLE_BYTES && size.reclaimable.saturating_mul(100) >= threshold
}
