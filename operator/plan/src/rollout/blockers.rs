//! Problems that prevent a change of the pod template. Each check returns its problem as a message,
//! or `None`. `rules/preconditions.rs` holds the change back while a check finds a problem, and the
//! cluster's conditions show the message.

use crate::build::token_secret;
use crate::{AlarmKind, DatabaseSize, ObservedCluster, PlanInput, object_conflict};

/// The members' default quota in bytes, which is also etcd's.
const DEFAULT_QUOTA: i64 = 2 << 30;

/// Returns what is wrong with the Secret that contains the key for JWTs. Without that Secret a
/// deleted pod could not start again.
pub(crate) fn missing_key(input: PlanInput<'_>) -> Option<String> {
    let secret = token_secret(&input.observed.cluster)?;
    let mut conflicts = input.conflicts();
    let missing =
        conflicts.find(|conflict| conflict.kind == "Secret" && conflict.name == secret)?;
    Some(object_conflict::messages([missing]))
}

fn desired_quota(observed: &ObservedCluster) -> i64 {
    let quota = observed.cluster.spec.quota_backend_bytes;
    quota.unwrap_or(DEFAULT_QUOTA)
}

/// Returns a message if the alarm NOSPACE is active, and the change does not raise the quota.
pub(crate) fn quota_exceeded(observed: &ObservedCluster) -> Option<String> {
    let sizes = &observed.maintenance.database_sizes;
    let desired = desired_quota(observed);
    let is_increased = |size: &DatabaseSize| size.quota.is_some_and(|quota| quota < desired);
    let increases_quota = !sizes.is_empty() && sizes.values().all(is_increased);
    let is_full = observed.has_alarm(AlarmKind::NoSpace);

    if !is_full || increases_quota {
        return None;
    }
    Some(
        "the alarm NOSPACE is active: increase quotaBackendBytes, or free space (compact, defragment) and disarm it"
            .into(),
    )
}

/// Returns a message if a pod runs another major version than the spec requests, or is more than
/// one minor version away from it.
pub(crate) fn unsupported_version_step(observed: &ObservedCluster) -> Option<String> {
    if !observed.record.is_bootstrapped() {
        return None;
    }

    let version = &observed.cluster.spec.version;
    let (major, minor) = major_and_minor(version)?;
    let is_unsupported = |version: &str| match major_and_minor(version) {
        Some((its_major, its_minor)) => its_major != major || its_minor.abs_diff(minor) > 1,
        None => false,
    };
    let mut pods = observed.pods.iter();
    let (ordinal, pod) = pods.find(|(_, pod)| is_unsupported(&pod.version))?;

    Some(format!(
        "{} runs {}, and the spec requests {version}: update by one minor version at a time",
        observed.name_of(*ordinal),
        pod.version,
    ))
}

fn major_and_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.').map(str::parse);
    Some((parts.next()?.ok()?, parts.next()?.ok()?))
}

/// Returns a message if a member has more data than the requested quota allows. A store that
/// recovers, which compacts instead of raising NOSPACE, can exceed its quota without an alarm.
/// Without an alarm only a change that lowers the quota is prevented, because another change may be
/// the remedy, such as a limit for a prefix.
pub(crate) fn quota_below_data_size(observed: &ObservedCluster) -> Option<String> {
    let quota = desired_quota(observed);
    let has_alarm = observed.has_alarm(AlarmKind::NoSpace);
    let is_lowered = |size: &DatabaseSize| size.quota.is_none_or(|actual| quota < actual);
    let mut members = observed.maintenance.database_sizes.iter();
    let (ordinal, _) =
        members.find(|(_, size)| size.total >= quota && (has_alarm || is_lowered(size)))?;

    // The message omits the database size: it changes with every write, and the status would be
    // written as often.
    Some(format!(
        "{} has more data than a quotaBackendBytes of {quota} allows, and would reject writes",
        observed.name_of(*ordinal),
    ))
}
