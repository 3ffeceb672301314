//! The controller for MetaStoreBackupSchedules. It creates a MetaStoreBackup whenever one is due,
//! creates the copies that the schedule requests, and deletes expired backups, each after its file.
//! The controller for backups does the actual work for each backup.
//!
//! A backup is *superseded* if the destination of its schedule was changed before it had written
//! its file. It may never succeed, so the schedule deletes it and starts another one.

mod references;
mod retention;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ObjectMeta, PostParams, Preconditions};
use kube::runtime::controller::Action;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use metastore_crd::{
    Copies, MetaStoreBackup, MetaStoreBackupSchedule, MetaStoreBackupSpec, MetaStoreCluster,
    ScheduleStatus,
};
use metastore_plan::backup::in_use::with_kept_backups;
use metastore_plan::backup::{
    ScheduledBackup, backup_condition, change_archive, copies, has_succeeded, is_superseded,
    retry_time, schedule_condition, scheduled_name, with_blocked_backup,
};
use metastore_plan::cron::next;
use metastore_plan::status::readiness::{ClusterPresence, Readiness};
use metastore_plan::{ConditionUpdate, Reason};

use crate::apply::{ignore_not_found, write_status};
use crate::arguments::Arguments;
use crate::change_archive::{
    REPLACEMENT_LABEL, SCHEDULE_LABEL, backups_of_schedule, to_scheduled_backup,
};
use crate::conditions::{condition, readiness_conditions};
use crate::namespace_lease::NamespaceLeases;
use crate::rejection::rejection_message;
use crate::runtime::{JobContext, drive_controller, namespaced_api, new_controller};
use retention::{delete_expired, expired_backups};

pub(crate) use references::{RestoreCache, RestoreCaches};

/// Maximum time between two reconcile passes of a schedule, in seconds.
const RESYNC_INTERVAL: u64 = 60;
/// Maximum time between two passes while the cluster does not exist, in seconds. The cluster may
/// have been applied together with the schedule.
const MISSING_CLUSTER_REQUEUE: u64 = 10;
/// Maximum time between two passes while expired backups are being deleted, in seconds. The Jobs
/// that delete their files trigger no pass.
const DELETION_REQUEUE: u64 = 15;

struct Context {
    jobs: Arc<JobContext>,
    /// The caches that show which backups are still needed for restores.
    restores: Arc<RestoreCaches>,
}

/// Runs the controller for schedules until the process shuts down.
pub(crate) async fn run_controller(
    client: Client,
    arguments: &Arguments,
    leases: &Arc<NamespaceLeases>,
    restores: Arc<RestoreCaches>,
) {
    let backups = namespaced_api::<MetaStoreBackup>(&client, arguments);
    let scheduled = watcher::Config::default().labels(SCHEDULE_LABEL);
    let jobs = JobContext::new(client.clone(), arguments);
    let controller = new_controller::<MetaStoreBackupSchedule>(&client, arguments)
        .watches(backups, scheduled, |backup| {
            let schedule =
                ObjectRef::<MetaStoreBackupSchedule>::new(backup.labels().get(SCHEDULE_LABEL)?);
            Some(schedule.within(&backup.namespace()?))
        })
        .run(
            leases.guard(reconcile),
            error_policy,
            Arc::new(Context { jobs, restores }),
        );
    drive_controller(controller, "reconciling a backup schedule again").await;
}

fn error_policy(
    schedule: Arc<MetaStoreBackupSchedule>,
    error: &kube::Error,
    _: Arc<Context>,
) -> Action {
    tracing::warn!(schedule = schedule.name_any(), %error, "failed to reconcile a backup schedule");
    Action::requeue(Duration::from_secs(10))
}

/// Runs one pass for a schedule: creates the backup and the copy that are due, deletes what is
/// superseded or expired, and writes the status.
async fn reconcile(
    schedule: Arc<MetaStoreBackupSchedule>,
    context: Arc<Context>,
) -> kube::Result<Action> {
    if schedule.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }

    let client = &context.jobs.client;
    let now = Timestamp::now();
    let api = Api::namespaced(client.clone(), &schedule.namespace().unwrap_or_default());
    let (backups, copies) = backups_of_schedule(client.clone(), &schedule).await?;
    let all: Vec<_> = backups.iter().chain(&copies).collect();
    let states: Vec<_> = backups.iter().map(to_scheduled_backup).collect();
    let copy_states: Vec<_> = copies.iter().map(to_scheduled_backup).collect();
    let all_states: [&[ScheduledBackup]; 2] = [&states, &copy_states];

    // `condition` becomes `BackupHealthy`. It starts from the results of the backups, with the
    // cause if one of them cannot start, and the problems that are found below replace it.
    // `rejection` is a write that the API server has rejected, and `invalid` the error of an
    // invalid cron expression.
    let mut status = schedule.status.clone().unwrap_or_default();
    let condition = schedule_condition(&states, now.as_second());
    let mut condition = with_blocked_backup(condition, backups.iter().chain(&copies));
    let mut pause = RESYNC_INTERVAL;
    let mut invalid = None;
    let mut rejection = None;

    match next(&schedule.spec.schedule, last(&schedule, now)) {
        Err(error) => {
            let message = format!("`schedule` is no valid cron schedule: {error}");
            invalid = Some(message.clone());
            condition = backup_condition(Some(false), Reason::Refused, message);
        }
        Ok(time) => {
            pause = requeue_interval(time - now.as_second());
            rejection =
                create_due_backup(&api, &schedule, &backups, &mut status, time, now).await?;
            if rejection.is_none() && !schedule.spec.suspended {
                rejection = delete_superseded(&api, &schedule, &all).await?;
            }
        }
    }

    // A problem of the change archive, and below a failure of the copies, replaces the condition
    // only if that reports no failure yet.
    let is_continuous = schedule.spec.continuous.is_some() && !schedule.spec.suspended;
    if is_continuous && condition.status != Some(false) {
        condition = change_archive::archive_warning(&states, now.as_second()).unwrap_or(condition);
    }

    let mut expired = expired_backups(&backups, &states, &schedule.spec.retention);
    if let Some(copy_spec) = &schedule.spec.copies {
        let rejected_copy = copy_next(&api, &schedule, &backups, all_states).await?;
        rejection = rejection.or(rejected_copy);
        let retention = &copy_spec.retention;
        expired.extend(expired_backups(&copies, &copy_states, retention));
        let copy_condition = schedule_condition(&copy_states, now.as_second());
        if condition.status != Some(false) && copy_condition.status == Some(false) {
            condition = copy_condition;
        }
    }

    // A superseded backup has no file, so it needs no Job that deletes one. `delete_superseded`
    // deletes its object.
    expired.retain(|backup| !is_superseded(&schedule, backup));
    let deletions = delete_expired(&schedule, expired, &all, all_states, &context).await?;
    if deletions.is_in_progress {
        pause = pause.min(DELETION_REQUEUE);
    }
    condition = rejection.or(deletions.problem).unwrap_or(condition);
    condition = with_kept_backups(condition, &deletions.kept);

    let cluster = cluster_presence(client.clone(), &schedule).await?;
    if cluster == ClusterPresence::Missing {
        pause = pause.min(MISSING_CLUSTER_REQUEUE);
        condition = with_missing_cluster(condition);
    }

    let readiness = Readiness::of_schedule(invalid.as_deref(), cluster);
    write_schedule_status(client, &schedule, status, &backups, condition, readiness).await?;
    Ok(Action::requeue(Duration::from_secs(pause)))
}

/// Creates a backup if one is due, and records its time in `status`. `next` is the Unix time of the
/// next regular backup. Returns the problem if the API server rejects the backup, which then
/// remains due.
async fn create_due_backup(
    api: &Api<MetaStoreBackup>,
    schedule: &MetaStoreBackupSchedule,
    backups: &[MetaStoreBackup],
    status: &mut ScheduleStatus,
    next: i64,
    now: Timestamp,
) -> kube::Result<Option<ConditionUpdate>> {
    let Some((time, replacement)) = due_backup(schedule, backups, next, now.as_second()) else {
        return Ok(None);
    };

    let rejection = create_backup(api, &new_backup(schedule, time, replacement)).await?;
    if rejection.is_some() {
        return Ok(rejection);
    }

    // The recorded time is not before the one in this backup's name, so that the next backup does
    // not get the same name.
    let time = Timestamp::from_second(time).map_or(now, |time| time.max(now));
    status.last_schedule_time = Some(Time(time));
    Ok(None)
}

/// Creates the next copy of a backup, if one is due. The last argument has the states of the
/// backups, and those of the copies. Returns the problem if the API server rejects the copy.
async fn copy_next(
    api: &Api<MetaStoreBackup>,
    schedule: &MetaStoreBackupSchedule,
    backups: &[MetaStoreBackup],
    [states, copy_states]: [&[ScheduledBackup]; 2],
) -> kube::Result<Option<ConditionUpdate>> {
    // This is the newest successful backup, unless it has a copy already or a copy is running.
    let next = copies::next(states, copy_states);
    if schedule.spec.suspended {
        return Ok(None);
    }

    let is_next =
        |backup: &&MetaStoreBackup| next.is_some_and(|next| next.name == backup.name_any());
    match backups
        .iter()
        .find(is_next)
        .zip(schedule.spec.copies.as_ref())
    {
        Some((original, copy_spec)) => create_backup(api, &new_copy(original, copy_spec)).await,
        None => Ok(None),
    }
}

async fn cluster_presence(
    client: Client,
    schedule: &MetaStoreBackupSchedule,
) -> kube::Result<ClusterPresence> {
    let namespace = schedule.namespace().unwrap_or_default();
    let clusters: Api<MetaStoreCluster> = Api::namespaced(client, &namespace);
    let cluster = clusters.get_metadata_opt(&schedule.spec.cluster_name);
    match cluster.await? {
        Some(_) => Ok(ClusterPresence::Exists),
        None => Ok(ClusterPresence::Missing),
    }
}

/// Reports that the cluster is missing, unless the condition has a failure already.
fn with_missing_cluster(condition: ConditionUpdate) -> ConditionUpdate {
    if condition.status == Some(false) {
        return condition;
    }
    let reason = Reason::ClusterMissing;
    backup_condition(condition.status, reason, reason.sentence().into())
}

/// Returns the seconds until the next reconcile pass if the next backup is due in `remaining`
/// seconds.
fn requeue_interval(remaining: i64) -> u64 {
    let remaining = u64::try_from(remaining).unwrap_or_default();
    match remaining {
        // A backup is due already. Its changes trigger the next pass, so this one need not come
        // back sooner.
        0 => RESYNC_INTERVAL,
        remaining => remaining.min(RESYNC_INTERVAL),
    }
}

/// Returns the scheduled time of a backup that is due now, and a number: 0 for a regular backup,
/// and for a replacement the count of consecutive replacements ([`ScheduledBackup::replacement`]).
/// `next` is the next time of the cron expression.
///
/// Besides at that time, a backup is due if the last one is superseded, or if the change archive
/// cannot continue and needs a replacement.
fn due_backup(
    schedule: &MetaStoreBackupSchedule,
    backups: &[MetaStoreBackup],
    next: i64,
    now: i64,
) -> Option<(i64, u32)> {
    if schedule.spec.suspended {
        return None;
    }
    // `retry_time` has a result if the last backup is superseded, and no other one is running.
    if let Some(time) = retry_time(schedule, backups, now) {
        return Some((time, 0));
    }

    let backups: &[_] = &backups.iter().map(to_scheduled_backup).collect::<Vec<_>>();
    // One backup makes up for all missed times, after the previous one has finished. `succeeded` is
    // `None` for a backup that has not finished.
    let is_due = next <= now && backups.iter().all(|backup| backup.succeeded.is_some());
    if is_due {
        return Some((next, 0));
    }

    // Only a schedule with a change archive needs replacements, and it needs none while changes are
    // archived or a backup is running.
    schedule.spec.continuous.as_ref()?;
    let due_at = change_archive::replacement_due_at(backups)?;
    if due_at > now {
        return None;
    }
    Some((now, change_archive::next_replacement(backups, now)))
}

/// Returns the Unix time from which the cron expression is evaluated: that of the last scheduled
/// backup, or the creation of the schedule.
fn last(schedule: &MetaStoreBackupSchedule, now: Timestamp) -> i64 {
    let status = schedule.status.as_ref();
    let last = status.and_then(|status| status.last_schedule_time.clone());
    let last = last.or_else(|| schedule.creation_timestamp());
    last.map_or(now, |last| last.0).as_second()
}

/// Returns the backup for a scheduled time. Its name contains the time, so that a retry does not
/// create a second one.
fn new_backup(schedule: &MetaStoreBackupSchedule, time: i64, replacement: u32) -> MetaStoreBackup {
    let name = schedule.name_any();
    let number = (REPLACEMENT_LABEL.to_owned(), replacement.to_string());
    let number = (replacement > 0).then_some(number);
    let labels = [(SCHEDULE_LABEL.to_owned(), name.clone())].into_iter();

    MetaStoreBackup {
        metadata: ObjectMeta {
            name: Some(scheduled_name(&name, time)),
            labels: Some(labels.chain(number).collect()),
            ..ObjectMeta::default()
        },
        spec: MetaStoreBackupSpec {
            cluster_name: schedule.spec.cluster_name.clone(),
            destination: schedule.spec.destination.clone(),
            copy_of: None,
            verify: schedule.spec.verify,
            continuous: schedule.spec.continuous.clone(),
        },
        status: None,
    }
}

/// Returns the copy of a backup. It has the same labels, so that the copy of a replacement also
/// counts as a replacement.
fn new_copy(original: &MetaStoreBackup, copy_spec: &Copies) -> MetaStoreBackup {
    let name = original.name_any();
    MetaStoreBackup {
        metadata: ObjectMeta {
            name: Some(copies::copy_name(&name)),
            labels: original.metadata.labels.clone(),
            ..ObjectMeta::default()
        },
        spec: MetaStoreBackupSpec {
            destination: copy_spec.destination.clone(),
            copy_of: Some(name),
            continuous: None,
            ..original.spec.clone()
        },
        status: None,
    }
}

/// Creates a backup unless it exists already. Returns the problem if the API server rejects it.
async fn create_backup(
    backups: &Api<MetaStoreBackup>,
    backup: &MetaStoreBackup,
) -> kube::Result<Option<ConditionUpdate>> {
    let error = match backups.create(&PostParams::default(), backup).await {
        Err(kube::Error::Api(status)) if status.code == 409 => None,
        created => rejection_message(created)?,
    };
    let name = backup.name_any();
    Ok(error.map(|error| backup_problem(format!("{name} could not be created: {error}"))))
}

/// Deletes the backups that a change of the schedule's spec has superseded. Returns the problem, if
/// there is one.
async fn delete_superseded(
    api: &Api<MetaStoreBackup>,
    schedule: &MetaStoreBackupSchedule,
    backups: &[&MetaStoreBackup],
) -> kube::Result<Option<ConditionUpdate>> {
    let mut problem = None;
    for backup in backups {
        if is_superseded(schedule, backup) {
            problem = delete_object(api, backup).await?.or(problem);
        }
    }
    Ok(problem)
}

/// Deletes the object of a backup, unless it has changed since it was read: a backup that has
/// changed may have written its file meanwhile. Returns the problem, if there is one.
async fn delete_object(
    api: &Api<MetaStoreBackup>,
    backup: &MetaStoreBackup,
) -> kube::Result<Option<ConditionUpdate>> {
    let name = backup.name_any();
    let unchanged = Preconditions {
        uid: backup.uid(),
        resource_version: backup.resource_version(),
    };
    let parameters = DeleteParams::default().preconditions(unchanged);
    let error = rejection_message(ignore_not_found(api.delete(&name, &parameters).await))?;
    Ok(error.map(|error| backup_problem(format!("{name} could not be deleted: {error}"))))
}

fn backup_problem(message: String) -> ConditionUpdate {
    backup_condition(Some(false), Reason::BackupFailed, message)
}

/// Completes the status with the time of the last success and with the conditions, and writes it if
/// it has changed.
async fn write_schedule_status(
    client: &Client,
    schedule: &MetaStoreBackupSchedule,
    mut status: ScheduleStatus,
    backups: &[MetaStoreBackup],
    update: ConditionUpdate,
    readiness: Readiness,
) -> kube::Result<()> {
    let successful = backups.iter().filter_map(|backup| backup.status.as_ref());
    let successful = successful.filter(|status| has_succeeded(Some(status)) == Some(true));
    let newest = successful
        .filter_map(|status| status.completed_at.clone())
        .max();
    status.last_successful_time = newest.or(status.last_successful_time);

    let generation = schedule.metadata.generation.unwrap_or_default();
    let now = Time(Timestamp::now());
    let before = std::mem::take(&mut status.conditions);
    status.observed_generation = Some(generation);
    status.conditions = vec![condition(&before, update, generation, &now)];
    let ready = readiness_conditions(&before, readiness, generation, &now);
    status.conditions.extend(ready);

    if schedule.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let mut schedule = schedule.clone();
    schedule.status = Some(status);
    write_status(client.clone(), &schedule).await.map(drop)
}

#[cfg(test)]
mod tests;
