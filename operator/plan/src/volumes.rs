//! Compares the members' volumes with `storage` in the spec: which are too small and have to be
//! expanded, which have another class or are too large and have to be replaced, and which have no
//! data and can simply be deleted. The stages in `stage/expand_volumes.rs` and
//! `stage/replace_volumes.rs` act on the answers. This module also parses sizes in Kubernetes'
//! notation.

pub mod copied;
pub(crate) mod leftover;
pub(crate) mod terminating;

use crate::{
    Claim, ClusterObject, ObservedCluster, Ordinal, PodProblem, RestoreProgress, StatefulSetState,
    VolumeContent,
};

/// Disk space in bytes that a member needs for its log, besides twice the size of its data.
const LOG_RESERVE_BYTES: i64 = 256 << 20;

/// Returns the number of bytes in a size such as `8Gi`, `1.5T` or `12e9`, rounded up; `None` if it
/// is invalid.
pub fn parse_quantity(size: &str) -> Option<i64> {
    let is_unit = |character: char| !character.is_ascii_digit() && character != '.';
    let end = size.find(is_unit).unwrap_or(size.len());
    let (number, unit) = size.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;

    // Kubernetes writes a size with a fraction of a byte, such as `1.8Ti`, in thousandths.
    let (unit, shift) = if unit == "m" { ("", 3) } else { (unit, 0) };
    let scale = 10_i128.checked_pow(u32::try_from(fraction.len() + shift).ok()?)?;
    let scaled = digits.checked_mul(unit_factor(unit)?)?;
    i64::try_from((scaled + scale - 1) / scale).ok()
}

/// Returns the factor for a unit such as `Gi`, or for an exponent such as `e9`.
fn unit_factor(unit: &str) -> Option<i128> {
    let binary = 1024_i128;
    let decimal = 10_i128;

    match unit {
        "" => Some(1),
        "Ki" => Some(binary),
        "Mi" => binary.checked_pow(2),
        "Gi" => binary.checked_pow(3),
        "Ti" => binary.checked_pow(4),
        "Pi" => binary.checked_pow(5),
        "Ei" => binary.checked_pow(6),
        "k" => decimal.checked_pow(3),
        "M" => decimal.checked_pow(6),
        "G" => decimal.checked_pow(9),
        "T" => decimal.checked_pow(12),
        "P" => decimal.checked_pow(15),
        "E" => decimal.checked_pow(18),
        exponent => decimal.checked_pow(exponent.strip_prefix(['e', 'E'])?.parse().ok()?),
    }
}

/// Returns the requested size of every volume, in bytes.
pub(crate) fn desired_bytes(cluster: &ClusterObject) -> i64 {
    parse_quantity(&cluster.spec.storage.size).unwrap_or(0)
}

/// Returns the claims that the StatefulSet's pods, or the Job for the initial data, use. They are
/// ordered by ordinal.
fn claims_in_use(observed: &ObservedCluster) -> impl Iterator<Item = (Ordinal, &Claim)> {
    let pods = match &observed.set {
        Some(set) => set.replicas,
        // A Job fills the first claim before the StatefulSet exists.
        None if observed.restoration.is_some() => 1,
        None => 0,
    };
    let claims = observed.claims.iter();
    let claims = claims.map(|(ordinal, claim)| (*ordinal, claim));
    claims.filter(move |(ordinal, _)| *ordinal < pods)
}

/// Returns volumes of pods that are smaller than requested, by ordinal.
pub(crate) fn undersized_volumes(
    observed: &ObservedCluster,
) -> impl Iterator<Item = (Ordinal, &Claim)> {
    let desired = desired_bytes(&observed.cluster);
    // A claim without a volume cannot be expanded yet, and a terminating one will be replaced.
    let claims = claims_in_use(observed).filter(|(_, claim)| !claim.is_terminating);
    claims.filter(move |(_, claim)| claim.capacity > 0 && claim.capacity < desired)
}

/// Returns the claim whose requested size has to change next, with its ordinal. A dry run checks
/// whether the API server allows that (see [`crate::Rejections::expansion`]).
pub fn next_to_expand(observed: &ObservedCluster) -> Option<(Ordinal, &Claim)> {
    let first = undersized_volumes(observed).next();
    let desired = desired_bytes(&observed.cluster);
    // The claim has to change if it requests too little. It also has to if an earlier spec has made
    // it request a size that the storage could not provide, and the user has corrected that size.
    first.filter(|(_, claim)| claim.requested < desired || has_former_size(observed, claim))
}

/// Returns whether a claim has the size that an earlier spec has requested. `recorded_size` is the
/// annotation with which the operator notes that. A claim that a user has expanded or prepared does
/// not have it for its current size, and keeps that size.
fn has_former_size(observed: &ObservedCluster, claim: &Claim) -> bool {
    claim.recorded_size == Some(claim.requested)
        && claim.requested != desired_bytes(&observed.cluster)
}

/// Returns whether an annotation of a claim has to record that its size came from the spec. That
/// applies if the spec has been reduced below the claim, or has changed while the claim has no
/// volume yet. Without the annotation, only the claim template of the StatefulSet shows the former
/// size, and only until the StatefulSet is recreated.
pub(crate) fn needs_size_record(observed: &ObservedCluster, claim: &Claim) -> bool {
    let desired = desired_bytes(&observed.cluster);
    let is_affected = |set: &StatefulSetState| {
        let is_reduced = set.storage > desired && claim.requested > desired;
        let is_unbound = claim.capacity == 0 && claim.requested == set.storage;
        is_reduced || (is_unbound && set.storage != desired)
    };
    observed.set.as_ref().is_some_and(is_affected) && claim.recorded_size != Some(claim.requested)
}

/// Returns whether a claim requests more than the spec, and cannot be corrected by another
/// expansion, because its volume has at least the size in the spec already. Only a size that came
/// from an earlier spec counts, and not one that a user has given the claim.
fn is_oversized(observed: &ObservedCluster, claim: &Claim) -> bool {
    let desired = desired_bytes(&observed.cluster);
    let follows_spec = has_former_size(observed, claim) || needs_size_record(observed, claim);
    follows_spec && claim.requested > desired && claim.capacity >= desired
}

/// Returns why the volumes are not replaced with smaller ones, if the data would not fit. A member
/// needs room for its data a second time, for a snapshot or a defragmentation.
pub(crate) fn too_small_message(observed: &ObservedCluster) -> Option<String> {
    let desired = desired_bytes(&observed.cluster);
    let is_set_reduced = observed
        .set
        .as_ref()
        .is_some_and(|set| set.storage > desired);
    let is_reduced = claims_in_use(observed).any(|(_, claim)| {
        claim.capacity > desired && (is_set_reduced || is_oversized(observed, claim))
    });
    if !is_reduced {
        return None;
    }

    let mut sizes = observed.maintenance.database_sizes.iter();
    let (ordinal, _) = sizes.find(|(_, size)| 2 * size.total + LOG_RESERVE_BYTES > desired)?;
    Some(format!(
        "volumes of {} are too small for {}, which needs twice the size of its data and 256Mi: raise `storage.size`",
        observed.cluster.spec.storage.size,
        observed.name_of(*ordinal),
    ))
}

/// Returns whether a claim is known to have no data that a member needs. Such a claim may be
/// deleted without a quorum.
pub(crate) fn has_no_data(observed: &ObservedCluster, ordinal: Ordinal) -> bool {
    let Some(claim) = observed.claims.get(&ordinal) else {
        return false;
    };

    let is_new = !observed.record.is_bootstrapped() && observed.members.is_none();
    // A claim with a capacity of 0 has no volume yet.
    let is_empty = match observed.pods.get(&ordinal) {
        None => claim.capacity == 0 || awaits_initial_data(observed, claim),
        Some(pod) => match pod.volume {
            VolumeContent::Unknown => {
                // The pod has not reported on its volume. If it cannot mount it, the volume counts
                // as empty only if no member can have used it.
                let cannot_mount = matches!(
                    pod.problem,
                    Some(PodProblem::NotStarted(_) | PodProblem::Unschedulable(_))
                );
                let has_no_member =
                    observed.members.is_some() && observed.member(ordinal).is_none();
                let is_free = (is_new || has_no_member) && is_unused(observed, claim);
                claim.capacity == 0 || (cannot_mount && is_free)
            }
            VolumeContent::Copied(_) => false,
            // The data of a member never counts as empty. A blank volume does only before the
            // bootstrap, and while it is not assigned to its pod.
            VolumeContent::Blank(_) | VolumeContent::Member(_) => is_new && !pod.has_data(),
        },
    };

    // A claim that was created from existing data, such as a volume snapshot, is never empty.
    is_empty && !claim.has_source
}

/// Returns whether a claim was created for this cluster, and nothing shows that a member has ever
/// run on it.
fn is_unused(observed: &ObservedCluster, claim: &Claim) -> bool {
    let is_marked =
        claim.host.is_some() || claim.has_used_by_annotation || claim.has_retained_annotation;
    claim.created >= observed.cluster.created && !is_marked
}

/// Returns whether the operator has created a claim for the initial data, and the next Job would
/// write that data from the start anyway.
fn awaits_initial_data(observed: &ObservedCluster, claim: &Claim) -> bool {
    let starts_again = match observed.restoration {
        Some(RestoreProgress::Ready(_)) => true,
        // Once the user has declared that the source's clients are stopped, the Job may have
        // finished and expired, and the source may be gone. The claim could then have the only copy
        // of the data.
        Some(RestoreProgress::MigrationPending) => !observed.cluster.switch_over,
        _ => false,
    };
    // The operator creates the first claim with the annotation of its size (`recorded_size`), so a
    // claim without it comes from elsewhere.
    starts_again
        && observed.set.is_none()
        && claim.recorded_size.is_some()
        && is_unused(observed, claim)
}

/// Returns the claims without data that were created for an earlier spec, by ordinal.
pub(crate) fn outdated_empty_claims(
    observed: &ObservedCluster,
) -> impl Iterator<Item = (Ordinal, &Claim)> {
    let is_outdated = move |claim: &Claim| {
        !matches_class(observed, claim.class.as_ref(), claim.records_class)
            || has_former_size(observed, claim)
    };
    claims_in_use(observed).filter(move |(ordinal, claim)| {
        !claim.is_terminating && has_no_data(observed, *ordinal) && is_outdated(claim)
    })
}

/// Returns whether a claim, or a claim template, with this `class` matches the spec. `is_recorded`
/// is whether an annotation shows that an earlier spec has named that class. If the spec names no
/// class now, such a class is outdated, whereas one that Kubernetes has filled in is not.
pub(crate) fn matches_class(
    observed: &ObservedCluster,
    class: Option<&String>,
    is_recorded: bool,
) -> bool {
    match &observed.cluster.spec.storage.class_name {
        Some(desired) => class == Some(desired),
        None => class.is_none() || !is_recorded,
    }
}

/// Returns the claims of pods that can only get the class or the size of the spec by a replacement,
/// by ordinal.
pub(crate) fn volumes_to_replace(
    observed: &ObservedCluster,
) -> impl Iterator<Item = (Ordinal, &Claim)> {
    claims_in_use(observed).filter(|(_, claim)| {
        !is_of_class(observed, claim.class.as_ref()) || is_oversized(observed, claim)
    })
}

/// Returns whether a storage class matches the spec. Any class does if the spec names none.
fn is_of_class(observed: &ObservedCluster, class: Option<&String>) -> bool {
    let desired = observed.cluster.spec.storage.class_name.as_ref();
    desired.is_none() || class == desired
}

/// Returns a message about a volume whose actual class differs from the requested one. Such a
/// volume is not replaced, because the next one would get the same class.
pub(crate) fn changed_class_message(observed: &ObservedCluster) -> Option<String> {
    let desired = observed.cluster.spec.storage.class_name.as_ref()?;
    let matching =
        claims_in_use(observed).filter(|(_, claim)| claim.class.as_ref() == Some(desired));
    let mut actual =
        matching.filter_map(|(ordinal, claim)| Some((ordinal, claim.actual_class.as_ref()?)));
    let (ordinal, other) = actual.find(|(_, actual)| *actual != desired)?;
    Some(format!(
        "the volume of {} has the storage class {other} instead of {desired}, which an admission controller has replaced",
        observed.name_of(ordinal),
    ))
}

/// Returns the claims of pods whose requested class differs from the spec, by ordinal.
pub(crate) fn volumes_of_other_class(
    observed: &ObservedCluster,
) -> impl Iterator<Item = (Ordinal, &Claim)> {
    claims_in_use(observed).filter(|(_, claim)| !is_of_class(observed, claim.class.as_ref()))
}
