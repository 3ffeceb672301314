//! The rules that hold steps back while the cluster is in an unusual state, such as an alarm or a
//! terminating volume. [`crate::plan`] checks every proposed step against all of them, after the
//! step's own rules from `cost.rs`. `status/details.rs` tells users why a step waits.

use crate::build::patch_error;
use crate::members::alarm::removal_keeps_consistent_majority;
use crate::members::{damage, halted_member, needed};
use crate::rollout::blockers::{
    missing_key, quota_below_data_size, quota_exceeded, unsupported_version_step,
};
use crate::rules::Rule;
use crate::volumes::{copied, leftover, terminating};
use crate::{ObservedCluster, PlanInput, Reason, Step, object_conflict};

/// Each of these rules holds back the steps that it names, and allows all others. Each has a
/// scenario test.
const PRECONDITIONS: &[Rule] = &[
    Rule {
        name: "no pod is created from a spec whose patch of the template is invalid",
        reason: Reason::PodTemplateInvalid,
        allows: |observed, step| {
            !uses_spec_template(observed, step) || patch_error(&observed.cluster).is_none()
        },
    },
    Rule {
        name: "a template changes during a NOSPACE alarm only to raise the quota",
        reason: Reason::AlarmRaised,
        allows: |observed, step| !changes_template(step) || quota_exceeded(observed).is_none(),
    },
    Rule {
        name: "the version changes by at most one minor version",
        reason: Reason::VersionSkipped,
        allows: |observed, step| {
            !changes_template(step) || unsupported_version_step(observed).is_none()
        },
    },
    Rule {
        name: "the data fits into the quota",
        reason: Reason::QuotaTooSmall,
        allows: |observed, step| {
            !changes_template(step) || quota_below_data_size(observed).is_none()
        },
    },
    Rule {
        name: "claims of a deleted cluster are neither deleted nor used",
        reason: Reason::DataRetained,
        allows: leftover::leaves_leftover_claims,
    },
    Rule {
        name: "no member starts on a volume that does not belong to the cluster",
        reason: Reason::ObjectInTheWay,
        allows: object_conflict::starts_on_own_volume,
    },
    Rule {
        name: "no member starts on a volume that was made for another address",
        reason: Reason::VolumeCopied,
        allows: copied::avoids_copied_volume,
    },
    Rule {
        name: "no member starts on a terminating volume",
        reason: Reason::VolumeLeaving,
        allows: terminating::avoids_terminating_volume,
    },
    Rule {
        name: "no pod is deleted if a member's terminating volume would be deleted with it",
        reason: Reason::VolumeLeaving,
        allows: terminating::keeps_terminating_volume,
    },
    Rule {
        name: "a removal keeps a majority with consistent data",
        reason: Reason::Corrupt,
        allows: removal_keeps_consistent_majority,
    },
    Rule {
        name: "beside damaged members, data is given up only if another voter is intact",
        reason: Reason::DataUnreadable,
        allows: damage::keeps_intact_copy,
    },
    Rule {
        name: "a needed member restarts only if that may repair it, and it can return to its volume",
        reason: Reason::QuorumAtRisk,
        allows: needed::leaves_needed_member,
    },
    Rule {
        name: "a halted member and its volume are not changed",
        reason: Reason::MemberHalted,
        allows: halted_member::leaves_halted_member,
    },
];

/// Returns the reason of the first precondition that a step does not meet.
pub(crate) fn first_unmet(input: PlanInput<'_>, step: &Step) -> Option<Reason> {
    let mut rules = PRECONDITIONS.iter();
    if let Some(rule) = rules.find(|rule| !(rule.allows)(input.observed, step)) {
        return Some(rule.reason);
    }

    // A template changes only if the key for its tokens exists. This check is not in the list
    // because it needs more than the observation: a write of this pass may have failed to create
    // the key.
    if changes_template(step) && missing_key(input).is_some() {
        return Some(Reason::SecretMissing);
    }
    None
}

/// Returns whether a step leads to pods that write to a member's volume, and whose template follows
/// from the spec instead of the recorded template, which all members ran last. Only such pods are
/// affected by an invalid `pod.template`.
fn uses_spec_template(observed: &ObservedCluster, step: &Step) -> bool {
    match step {
        Step::CreateStatefulSet { .. } => observed.record.rollout.template.is_none(),
        Step::TryRestore { .. }
        | Step::PrepareRestore { .. }
        | Step::PrepareDetach { .. }
        | Step::DetachVolumes => true,
        _ => changes_template(step),
    }
}

fn changes_template(step: &Step) -> bool {
    matches!(step, Step::SetTemplate { .. })
}
