//! The stages that resolve the cause of an alarm and then disarm it. The cluster rejects writes
//! until then, so only the stages that bring failed members back have priority over them.

use std::time::Duration;

use super::rolling_update::restart_failed_pods;
use crate::members::alarm::{
    CorruptionVerdict, active_alarms, has_quota_headroom, resolve_corruption,
};
use crate::members::revision_retention;
use crate::proposals::{defragment_one, remove, scale};
use crate::{Alarm, AlarmKind, Member, ObservedCluster, Plan, Reason, Step};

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

/// Keeps the later stages from changing the membership while the data is inconsistent. The
/// consistent members must remain a majority, and all members must run so that they can be
/// compared. So members without a pod get one, and pods that fail with a former template restart
/// from the current one.
pub(super) fn wait_for_consistent_data(observed: &ObservedCluster) -> Vec<Plan> {
    if !observed.has_alarm(AlarmKind::Corrupt) {
        return Vec::new();
    }

    let mut plans = Vec::new();
    let pods = observed.record.required_pods();
    if let Some(set) = &observed.set
        && set.replicas < pods
    {
        plans.push(Plan::new(scale(set, pods), Reason::Corrupt));
    }
    plans.extend(restart_failed_pods(observed));

    // Each pass makes all members hash all their data, so the next pass comes late.
    plans.push(Plan {
        requeue_after: Duration::from_secs(60),
        ..Plan::wait(Reason::Corrupt)
    });
    plans
}

fn resolve_corrupt_alarm(observed: &ObservedCluster, alarms: Vec<Alarm>) -> Vec<Plan> {
    match resolve_corruption(observed) {
        CorruptionVerdict::Replace(member) => remove(observed, member, Reason::Corrupt),
        CorruptionVerdict::Consistent => disarm(alarms, Reason::Corrupt),
        CorruptionVerdict::Undecided => Vec::new(),
    }
}

/// Compacts as many old revisions as the spec allows. If that frees enough space, the members are
/// defragmented and the alarm is disarmed. Otherwise nothing happens until more revisions are old
/// enough, or a user frees space.
fn free_quota(observed: &ObservedCluster, alarms: Vec<Alarm>) -> Vec<Plan> {
    if observed.members.is_none() {
        return Vec::new();
    }
    let maintenance = &observed.maintenance;
    let reason = Reason::NoSpace;

    // There is headroom if every reachable member has a tenth of its quota free.
    // `max_compact_revision` is `None` if `autoCompaction` allows no compaction now.
    if !has_quota_headroom(observed) {
        let Some(revision) = revision_retention::max_compact_revision(observed) else {
            return Vec::new();
        };
        let is_compacted = maintenance
            .compacted
            .is_some_and(|last| last.revision >= revision);
        if is_compacted {
            return Vec::new();
        }
        return vec![Plan::new(Step::Compact { revision }, reason)];
    }

    // There is room again. Each member is defragmented once after the operator's compaction, but at
    // most once an hour. If none is due, or the members are not stable, the alarm is disarmed.
    let mut plans = Vec::new();
    if let Some(compacted) = maintenance.compacted {
        let is_due = |member: &Member| match maintenance.defragmented.get(&member.ordinal) {
            Some(last) => *last < compacted.at && maintenance.now - last >= MIN_DEFRAGMENT_INTERVAL,
            None => true,
        };
        plans.extend(defragment_one(observed, is_due, reason));
    }
    plans.extend(disarm(alarms, reason));
    plans
}

fn disarm(alarms: Vec<Alarm>, reason: Reason) -> Vec<Plan> {
    let disarm = |alarm| Plan::new(Step::DisarmAlarm { alarm }, reason);
    alarms.into_iter().map(disarm).collect()
}
