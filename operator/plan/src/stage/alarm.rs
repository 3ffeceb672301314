//! Resolves the cause of an alarm and then disarms it. The cluster rejects writes until then, so
//! only the repair of members has priority.

use std::time::Duration;

use super::rolling_update::restart_failed_pods;
use crate::members::alarm::{
    CorruptionVerdict, active_alarms, has_quota_headroom, resolve_corruption,
};
use crate::members::history_retention;
use crate::proposals::{defragment_one, remove, scale};
use crate::{Alarm, AlarmKind, ObservedCluster, Plan, Reason, Step};

/// Minimum time between two defragmentations of a member to free quota, in seconds.
const MIN_DEFRAGMENT_INTERVAL: i64 = 3600;

/// Proposes steps that resolve the active alarms. While data is inconsistent, members reject
/// compactions as well, so that alarm is resolved first.
pub(super) fn resolve_alarms(observed: &ObservedCluster) -> Vec<Plan> {
    let alarms = |kind| active_alarms(observed, kind).collect::<Vec<_>>();
    match (alarms(AlarmKind::Corrupt), alarms(AlarmKind::NoSpace)) {
        (corrupt, _) if !corrupt.is_empty() => resolve_corrupt_alarm(observed, corrupt),
        (_, full) if !full.is_empty() => free_quota(observed, full),
        _ => Vec::new(),
    }
}

/// Blocks membership changes while data is inconsistent: the consistent members must remain a
/// majority, and all must run to be compared. Members without a pod get one, and pods that fail
/// with a former template restart from the current one.
pub(super) fn wait_for_consistent_data(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.has_alarm(AlarmKind::Corrupt) {
        return Vec::new();
    }
    // Each pass makes all members hash all their data, so passes are rare.
    let wait = Plan {
        requeue_after: Duration::from_secs(60),
        ..Plan::wait(Reason::Corrupt)
    };
    let pods = observed.record.required_pods();
    let set = observed.set.as_ref().filter(|set| set.replicas < pods);
    let add_pods = set.map(|set| Plan::new(scale(set, pods), Reason::Corrupt));
    let steps = add_pods.into_iter().chain(restart_failed_pods(observed));
    steps.chain([wait]).collect()
}

fn resolve_corrupt_alarm(observed: &ObservedCluster, alarms: Vec<Alarm>) -> Vec<Plan> {
    match resolve_corruption(observed) {
        CorruptionVerdict::Replace(member) => remove(observed, member, Reason::Corrupt),
        CorruptionVerdict::Consistent => disarm(alarms, Reason::Corrupt),
        CorruptionVerdict::Undecided => Vec::new(),
    }
}

/// Compacts as much history as the spec allows. If that frees enough space, members are
/// defragmented and the alarm is disarmed. Otherwise nothing happens until more history is old
/// enough, or a user frees space.
fn free_quota(observed: &ObservedCluster, alarms: Vec<Alarm>) -> Vec<Plan> {
    if observed.members.is_none() {
        return Vec::new();
    }
    let maintenance = &observed.maintenance;
    let reason = Reason::NoSpace;
    if !has_quota_headroom(observed) {
        let is_new = |limit: &i64| {
            maintenance
                .compacted
                .is_none_or(|last| last.revision < *limit)
        };
        let compact = |revision| Plan::new(Step::Compact { revision }, reason);
        return history_retention::max_compact_revision(observed)
            .filter(is_new)
            .map(compact)
            .into_iter()
            .collect();
    }
    let defragment = maintenance.compacted.map(|compacted| {
        let is_due =
            |last: &i64| *last < compacted.at && maintenance.now - last >= MIN_DEFRAGMENT_INTERVAL;
        let last = |ordinal| maintenance.defragmented.get(&ordinal);
        defragment_one(
            observed,
            |member| last(member.ordinal).is_none_or(is_due),
            reason,
        )
    });
    let defragment = defragment.unwrap_or_default();
    defragment
        .into_iter()
        .chain(disarm(alarms, reason))
        .collect()
}

fn disarm(alarms: Vec<Alarm>, reason: Reason) -> Vec<Plan> {
    let disarm = |alarm| Plan::new(Step::DisarmAlarm { alarm }, reason);
    alarms.into_iter().map(disarm).collect()
}
