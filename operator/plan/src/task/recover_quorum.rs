//! The task `recoverQuorum`, which recovers a cluster from one member, the survivor, after the
//! quorum is lost for good. The task proposes no steps itself. It names the survivor and reports
//! the progress, and `stage/recover.rs` takes the steps.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use metastore_crd::{ConditionType, RecoverQuorum, RecoveryStatus};

use super::{Outcome, State};
use crate::members::recovery::{
    claims_to_retain, members_without_log_id, recovery_blocker, uncertain_survivor_reason,
};
use crate::{ClusterObject, ObservedCluster, Ordinal, Reason, Task};

/// The amount by which members raise the revision in a recovery by default, if they store the data
/// of Kubernetes.
const DEFAULT_REVISION_BUMP: i64 = 1_000_000_000;

/// Returns the survivor that a task requests; `None` if the task is a dry run, is meant for another
/// cluster, or has not started.
pub fn requested_survivor(cluster: &ClusterObject, task: &Task) -> Option<Ordinal> {
    let request = task.spec.recover_quorum.as_ref()?;
    let is_confirmed = request.confirm == cluster.uid;
    if task.started_at.is_none() || request.dry_run || !is_confirmed {
        return None;
    }
    Some(request.survivor)
}

/// Returns the part of the task's status that tells what the survivor has, and what it may lack.
/// `revision` is the newest revision that the survivor reports, and `conditions` are the cluster's
/// last conditions.
pub fn recovery_status(
    observed: &ObservedCluster,
    survivor: Ordinal,
    revision: Option<i64>,
    conditions: &[Condition],
) -> RecoveryStatus {
    let logs = &observed.last_log_ids;
    // `greatest` is the last entry of the most up-to-date log. It is unknown if any member that may
    // have data has not reported its last entry.
    let is_known = members_without_log_id(observed).next().is_none();
    let greatest = if is_known { logs.values().max() } else { None };

    // `FaultTolerant` is unknown exactly while no quorum responds. `Available` may have become
    // false earlier, while the members still acknowledged writes.
    let tolerance = ConditionType::FaultTolerant.find_in(conditions);
    let no_quorum = tolerance.filter(|condition| condition.status == "Unknown");

    RecoveryStatus {
        survivor: observed.name_of(survivor),
        revision,
        behind: logs
            .get(&survivor)
            .zip(greatest)
            .and_then(|(log_id, greatest)| i64::try_from(log_id.entries_behind(*greatest)).ok()),
        quorum_lost_at: no_quorum.map(|condition| condition.last_transition_time.clone()),
        kept_claims: claims_to_retain(observed, survivor)
            .map(|(ordinal, _)| format!("data-{}", observed.name_of(ordinal)))
            .collect(),
    }
}

pub(super) fn state(observed: &ObservedCluster, task: &Task, request: &RecoverQuorum) -> State {
    let cluster = &observed.cluster.name;
    let survivor = observed.name_of(request.survivor);
    let recovering = |message: String| State::in_progress(Reason::Recovering, message, Vec::new());

    if request.confirm != observed.cluster.uid {
        return State::rejected(format!("`confirm` is not the uid of {cluster}"));
    }
    // The status has recorded the survivor, so the recovery has begun. It is complete when a quorum
    // responds again.
    if !request.dry_run && observed.record.survivor == Some(request.survivor) {
        return match observed.members {
            Some(_) => State::succeeded(format!(
                "{cluster} is recovered from {survivor}; the others join as new members{}",
                revision_note(observed, task, request)
            )),
            None => recovering(format!("{survivor} becomes the only member")),
        };
    }

    // The recovery has not begun. `recovery_blocker` returns why it is impossible or not needed,
    // for example because a quorum may still return.
    match recovery_blocker(observed, request.survivor) {
        Some(blocker) => State::rejected(blocker),
        None if request.dry_run => {
            let uncertainty = uncertain_survivor_reason(observed);
            let note = uncertainty.map_or_else(String::new, |reason| format!("; {reason}"));
            let message = format!(
                "{cluster} would be recovered from {survivor} alone, and lose all writes that {survivor} has not received{note}"
            );
            State::finished(Outcome::Succeeded, Reason::DryRun, message)
        }
        None => recovering(format!("{cluster} will be recovered from {survivor}")),
    }
}

/// Returns a warning if the revision of a recovered cluster shows that it was not raised. The
/// operator cannot know that in advance: only the member knows whether it stores the data of
/// Kubernetes, and a member of an earlier version ignores the request.
fn revision_note(observed: &ObservedCluster, task: &Task, request: &RecoverQuorum) -> &'static str {
    let amount = request.revision_bump.unwrap_or(DEFAULT_REVISION_BUMP);
    let raised = task.survivor_revision.unwrap_or(0).saturating_add(amount);
    // The revision was not raised if the task has asked for an amount of 0, or if the cluster's
    // revision is known (not 0) and lower than the raise would have made it.
    if amount == 0 || (1..raised).contains(&observed.maintenance.revision) {
        "; the revision was not raised, so restart clients that have a cache, such as kube-apiserver"
    } else {
        ""
    }
}
