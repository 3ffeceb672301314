//! The Jobs that restore or migrate data for a cluster: the changes that they need, and what they report.

pub mod migration;

use crate::backup::job::AfterFailure;
use crate::build::backup_jobs::restore_name;
use crate::{BackupJob, JobAction, JobChange, JobInputs, ObservedCluster, Plan, Reason, Step};

/// Replaces Jobs whose spec was corrected, and stops those that a sidecar keeps running.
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
    if job.name != restore_name(cluster) {
        return job.next_change(&JobInputs::for_cluster(cluster), AfterFailure::Keep);
    }
    // The claim was deleted because `storage` was corrected. The next one is created together with the next Job.
    if job.pending_reason.is_some() && !observed.claims.contains_key(&0) {
        return Some(job.change(JobAction::Delete));
    }
    // An earlier operator did not record the request. Its Job must not lose its work for that reason.
    let desired = match job.inputs.request {
        Some(_) => JobInputs::for_bootstrap(cluster),
        None => JobInputs::for_cluster(cluster),
    };
    job.next_change(&desired, AfterFailure::Retry)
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

/// Returns which files the search for the newest backup has skipped, as an addition to a message; empty if there are none.
pub(crate) fn skipped_files_note(observed: &ObservedCluster) -> String {
    let mut jobs = observed.restore_jobs.iter();
    let note = jobs.find_map(|job| job.found_backup()?.1);
    note.map_or_else(String::new, |note| format!("; {note}"))
}
