//! Looks after the Jobs that restore or migrate data for a cluster, both for its initial data and
//! for an in-place restore. [`change_jobs`] is a stage that replaces or stops such Jobs. The other
//! functions turn what the Jobs report into messages for conditions.

pub mod migration;

use crate::backup::job::AfterFailure;
use crate::build::backup_jobs::{is_restore_job, restore_name};
use crate::{BackupJob, JobAction, JobChange, JobInputs, ObservedCluster, Plan, Reason, Step};

/// Time for which the stopped members of an in-place restore wait for a Job that cannot start. An
/// autoscaler can add a node within this time.
const START_TIMEOUT_SECONDS: i64 = 300;

/// Replaces Jobs whose spec was corrected or whose volume is lost, and stops those that a sidecar
/// keeps running.
pub(crate) fn change_jobs(observed: &ObservedCluster) -> Vec<Plan> {
    let bootstrap = observed.cluster.spec.bootstrap.as_ref();
    let migrates = bootstrap.is_some_and(|bootstrap| bootstrap.migrate.is_some());
    let reason = if migrates && observed.restoration.is_some() {
        Reason::Migrating
    } else {
        Reason::Restoring
    };
    let jobs = observed.restore_jobs.iter();
    jobs.filter_map(|job| next_change(observed, job))
        .map(|change| Plan::new(Step::ChangeJob { change }, reason))
        .collect()
}

fn next_change(observed: &ObservedCluster, job: &BackupJob) -> Option<JobChange> {
    let cluster = &observed.cluster;

    // A Job with another name than that for the initial data belongs to a task. It is not replaced
    // after a failure, because the task fails with it.
    if job.name != restore_name(cluster) {
        let change = job.next_change(&JobInputs::for_cluster(cluster), AfterFailure::Keep);
        return change.or_else(|| in_place_change(observed, job));
    }

    // The Job cannot start (`pending_reason`), and waits for the first member's claim, which was
    // deleted because `storage` was corrected. The next claim is created together with the next
    // Job, so this Job is deleted.
    if job.pending_reason.is_some() && !observed.claims.contains_key(&0) {
        return Some(job.change(JobAction::Delete));
    }

    // An earlier operator did not record in its Job which source the spec requests (`request`). The
    // Job is compared without that, or it would be replaced and lose its work.
    let desired = match job.inputs.request {
        Some(_) => JobInputs::for_bootstrap(cluster),
        None => JobInputs::for_cluster(cluster),
    };
    job.next_change(&desired, AfterFailure::Retry)
}

/// Returns the change that the Job of an in-place restore needs. The members are stopped for this
/// Job, so it starts again if its volume is lost, and is aborted if it does not start in time.
fn in_place_change(observed: &ObservedCluster, job: &BackupJob) -> Option<JobChange> {
    let task = observed.task.as_ref()?;
    if task.spec.restore.is_none()
        || observed.in_place_restore.is_none()
        || !is_restore_job(&job.name)
    {
        return None;
    }

    // The Job starts again if the first member's claim is missing or lost. But a new Job's claim
    // may only seem to be missing, because it was created after the claims were read. So only a Job
    // that cannot start or has succeeded is deleted.
    let is_idle = job.pending_reason.is_some() || job.result == Some(Ok(()));
    if is_idle && !keeps_first_volume(observed) {
        return Some(job.change(JobAction::Delete));
    }

    if observed.seconds_since(job.created) < START_TIMEOUT_SECONDS {
        return None;
    }
    // Only a Job that is known to be unable to start is aborted. One that works may take longer.
    let cause = job.pending_reason.clone()?;
    Some(job.change(JobAction::Abort { cause }))
}

/// Returns whether the first member has a claim whose volume is neither being deleted nor gone with
/// its node.
pub(crate) fn keeps_first_volume(observed: &ObservedCluster) -> bool {
    let claim = observed.claims.get(&0);
    claim.is_some_and(|claim| !claim.is_terminating) && !observed.is_volume_gone(0)
}

/// Returns why a Job cannot start.
pub(crate) fn blocked_message(observed: &ObservedCluster) -> Option<String> {
    let mut jobs = observed.restore_jobs.iter();
    jobs.find_map(|job| job.pending_reason.clone())
}

/// Returns the error after which a Job waits for its next attempt.
pub(crate) fn retry_message(observed: &ObservedCluster) -> Option<String> {
    let mut waiting = observed.restore_jobs.iter().filter(|job| !job.is_working);
    let error = waiting.find_map(BackupJob::retried_error)?;
    Some(format!("retrying after an error: {error}"))
}

/// Returns which files the search for the newest backup has skipped, as an addition to a message;
/// empty if there are none.
pub(crate) fn skipped_files_note(observed: &ObservedCluster) -> String {
    let mut jobs = observed.restore_jobs.iter();
    let note = jobs.find_map(|job| job.found_backup()?.1);
    note.map_or_else(String::new, |note| format!("; {note}"))
}
