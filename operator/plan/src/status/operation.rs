//! Derives the current operation for a cluster's status, and tells whether a change is in progress.
//! An operation is a series of steps with one purpose, such as a new version for all members. It
//! starts with its first step, and lasts until everything is as requested or a user has to act.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use metastore_crd::Operation;

use crate::members::departure::will_leave;
use crate::members::recovery::is_quorum_lost;
use crate::members::stranded::stranded_members;
use crate::{ObservedCluster, Plan, Pod, Reason, Step};

/// Returns the operation that a plan belongs to; `None` if nothing is in progress. `former` is the
/// operation in the last status, which the plan may continue. `member` is the name of the member
/// that the step changes.
pub fn current_operation(
    observed: &ObservedCluster,
    plan: &Plan,
    former: Option<&Operation>,
    member: Option<String>,
    now: &Time,
) -> Option<Operation> {
    if !is_in_progress(observed, plan) {
        return None;
    }
    // A wait starts no operation. It only continues the former one, if there is one.
    if plan.step == Step::NoOp {
        return former.cloned();
    }

    let same = former.filter(|former| belongs_to(plan, &former.kind));
    let (kind, started_at) = match same {
        Some(same) => (same.kind.clone(), same.started_at.clone()),
        None => (plan.reason.name().to_owned(), now.clone()),
    };
    Some(Operation {
        kind,
        step: plan.step.name().to_owned(),
        member,
        started_at,
    })
}

/// Returns whether a step belongs to an operation of this kind. Some steps, such as adding a member
/// or transferring leadership, occur in operations of all kinds.
fn belongs_to(plan: &Plan, kind: &str) -> bool {
    let serves_any = matches!(
        plan.step,
        Step::CreateStatefulSet { .. }
            | Step::RecordVolume { .. }
            | Step::AssignVolume { .. }
            | Step::AddLearner { .. }
            | Step::PromoteLearner { .. }
            | Step::DeleteVolume { .. }
            | Step::RecordTemplate { .. }
    );
    serves_any
        || matches!(plan.reason, Reason::LeaderEnding | Reason::NodeCordoned)
        || plan.reason.name() == kind
}

/// Returns whether a change is in progress, including waiting for something that resolves without a
/// user.
pub(crate) fn is_in_progress(observed: &ObservedCluster, plan: &Plan) -> bool {
    if plan.step != Step::NoOp {
        return true;
    }

    let resolves_itself = || !needs_intervention(observed);
    match plan.reason {
        Reason::Updating
        | Reason::Restoring
        | Reason::Recovering
        | Reason::Detaching
        | Reason::Migrating
        // A node or a volume may be being created for the Job.
        | Reason::JobBlocked
        | Reason::GrowingVolumes
        | Reason::ReplacingVolumes
        | Reason::ChangingIssuer
        | Reason::EnablingAuth
        | Reason::IntroducingTls => true,
        // The next step waits for members.
        Reason::FormerEnding
        | Reason::WaitingForPods
        | Reason::Starting
        | Reason::CatchingUp
        | Reason::OneAtATime
        | Reason::QuorumAtRisk
        | Reason::IdentityInUse => resolves_itself(),
        // Kubernetes tries again, and an autoscaler may add a node. So an operation that was in
        // progress in the last pass (`had_operation`) continues, until the pod counts as failed
        // because that takes too long.
        Reason::Unschedulable
        | Reason::VolumeUnavailable
        | Reason::ImageUnavailable
        | Reason::PodNotStarted
        | Reason::OutOfMemory
        | Reason::MemberCrashing => observed.record.had_operation && resolves_itself(),
        // `will_leave` means that the stranded member will be replaced without a user.
        Reason::NodeDown | Reason::VolumeStranded => stranded_members(observed).any(will_leave),
        Reason::DataUnreadable => observed.record.had_operation && resolves_itself(),
        // A single member stays on such a volume until a user acts.
        Reason::VolumeLeaving => observed.desired_members() > 1 && resolves_itself(),
        // If an operation is in progress, its last step stopped the members. Otherwise they are
        // unavailable for another reason.
        Reason::MemberAway | Reason::NoQuorum => observed.record.had_operation && resolves_itself(),
        _ => false,
    }
}

/// Returns whether unavailable members are known not to recover without a user.
fn needs_intervention(observed: &ObservedCluster) -> bool {
    let is_stuck = |pod: &Pod| pod.failure.is_some() || pod.unreachable_node.is_some();
    is_quorum_lost(observed) || observed.pods.values().any(is_stuck)
}
