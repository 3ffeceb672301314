//! The parts of two conditions of a cluster that are about maintenance. `Degraded` reports an alarm
//! or a full store, and how to resolve it. `UpToDate` reports a part of the spec that is not
//! fulfilled yet, or cannot be.

use metastore_crd::ConditionType;

use super::degraded_condition;
use crate::build::patch_error;
use crate::certificates::tls_rollout;
use crate::members::alarm::{CorruptionVerdict, has_quota_headroom, resolve_corruption};
use crate::{
    AlarmKind, ConditionUpdate, DatabaseSize, ObservedCluster, PlanInput, Reason, cron,
    object_conflict, volumes,
};

/// Returns the condition `Degraded` while an alarm is active. The cluster then rejects writes, even
/// if all members are reachable.
pub(super) fn alarm_condition(observed: &ObservedCluster) -> Option<ConditionUpdate> {
    let (reason, message) = if observed.has_alarm(AlarmKind::Corrupt) {
        (Reason::Corrupt, corrupt_message(observed))
    } else if observed.has_alarm(AlarmKind::NoSpace) {
        (
            Reason::NoSpace,
            append_largest_group(observed, no_space_message(observed)),
        )
    } else {
        return None;
    };
    let message = format!("writes are rejected: {message}");
    Some(degraded_condition(reason, message))
}

/// Returns the condition `Degraded` while the current data fills the quota. A store that recovers
/// compacts at its quota and raises no alarm, so only the size of its data shows that it rejects
/// writes.
pub(super) fn full_store_condition(observed: &ObservedCluster) -> Option<ConditionUpdate> {
    let message = "writes that need more space are rejected: the current data fills the quota; delete keys or raise \
        `quotaBackendBytes`";
    let mut sizes = observed.maintenance.database_sizes.values();
    if !sizes.any(DatabaseSize::is_full) {
        return None;
    }
    let message = append_largest_group(observed, message);
    Some(degraded_condition(Reason::StoreFull, message))
}

/// Adds to a message which group of keys is the largest. The size of the group is omitted: it
/// changes with every write, and the status would be written as often.
fn append_largest_group(observed: &ObservedCluster, message: &str) -> String {
    match observed.maintenance.largest_group.as_deref() {
        None => message.to_owned(),
        Some("") => format!("{message}; the largest group is that of the keys without a prefix"),
        Some(prefix) => format!("{message}; the largest group of keys is \"{prefix}\""),
    }
}

fn corrupt_message(observed: &ObservedCluster) -> String {
    match resolve_corruption(observed) {
        CorruptionVerdict::Replace(member) => {
            let name = observed.name_of(member.ordinal);
            format!("members have inconsistent data, and {name} is being replaced")
        }
        CorruptionVerdict::Consistent => "members had inconsistent data, and are consistent again".into(),
        CorruptionVerdict::Undecided => "members have inconsistent data, and no majority is known to have the same; compare \
            `etcdctl endpoint hashkv --cluster`, replace the corrupt members by a MetaStoreTask with `replaceMember`, or restore \
            a backup"
            .into(),
    }
}

fn no_space_message(observed: &ObservedCluster) -> &'static str {
    if has_quota_headroom(observed) {
        "the data had reached the quota, and is below it again"
    } else if observed.cluster.spec.auto_compaction.is_none() {
        "the data has reached the quota, and without `autoCompaction` no history is removed; compact by a MetaStoreTask with \
         `compact`, delete keys and compact, or raise `quotaBackendBytes`"
    } else {
        "the data has reached the quota; history is compacted as far as `autoCompaction` allows; if that is not enough, delete keys or \
         raise `quotaBackendBytes`"
    }
}

/// Returns the condition `UpToDate` if a part of the spec is not fulfilled, whether or not all pods
/// run the desired template.
pub(super) fn unsatisfied_spec_condition(input: PlanInput<'_>) -> Option<ConditionUpdate> {
    let observed = input.observed;
    let unmet = |reason, message: String| {
        let condition = ConditionUpdate::new(ConditionType::UpToDate, false, reason, message);
        Some(condition)
    };

    if let Some(message) = patch_error(&observed.cluster) {
        return unmet(Reason::PodTemplateInvalid, message);
    }
    if let Some((reason, message)) =
        object_conflict::conflict_message(input).or_else(|| tls_rollout::remaining_work(observed))
    {
        return unmet(reason, message);
    }
    // The spec requests the password port, which waits until authentication is enabled.
    if observed.cluster.awaits_auth() && observed.members.is_some() {
        return unmet(Reason::EnablingAuth, Reason::EnablingAuth.sentence().into());
    }

    if let Some(message) = volumes::too_small_message(observed) {
        return unmet(Reason::VolumeTooSmall, message);
    }
    if let Some(message) = replacement_message(observed) {
        return unmet(Reason::ReplacingVolumes, message);
    }
    let size = &observed.cluster.spec.storage.size;
    if let Some((ordinal, _)) = volumes::undersized_volumes(observed).next() {
        let name = observed.name_of(ordinal);
        return match &input.rejections.expansion {
            Some(error) => unmet(
                Reason::VolumeFixed,
                format!("the volume of {name} cannot be expanded to {size}: {error}"),
            ),
            None => unmet(
                Reason::GrowingVolumes,
                format!("the volume of {name} is being expanded to {size}"),
            ),
        };
    }

    let schedule = observed.cluster.spec.defragment.schedule.as_deref()?;
    let error = cron::schedule_error(schedule)?;
    unmet(
        Reason::Refused,
        format!("`defragment.schedule` is no valid cron schedule: {error}"),
    )
}

/// Returns a message about a volume that has another storage class than the spec, or is larger.
fn replacement_message(observed: &ObservedCluster) -> Option<String> {
    let storage = &observed.cluster.spec.storage;
    let (ordinal, claim) = volumes::volumes_to_replace(observed).next()?;
    let difference = match &storage.class_name {
        Some(class) if claim.class.as_ref() != Some(class) => format!("not of the class {class}"),
        _ => format!("larger than {}", storage.size),
    };
    let problem = format!(
        "the volume of {} is {difference}",
        observed.name_of(ordinal)
    );

    let is_only_copy = observed.desired_members() == 1 && !volumes::has_no_data(observed, ordinal);
    Some(if is_only_copy {
        format!(
            "{problem}, and no other member has its data: set `replicas` to 3 until it is replaced"
        )
    } else {
        format!("{problem}, and will be replaced")
    })
}
