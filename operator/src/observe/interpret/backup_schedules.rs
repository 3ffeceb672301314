//! Summarizes the backup schedules of a cluster as part of its observation. The summary becomes the
//! cluster's condition `BackupHealthy`, and the metrics from which alerts detect missing backups.

use kube::ResourceExt as _;
use metastore_crd::{ConditionType, MetaStoreBackupSchedule};
use metastore_plan::backup::{ScheduleHealth, cluster_backup_condition};
use metastore_plan::cron::deadline;
use metastore_plan::{ClusterObject, ConditionUpdate};

use super::cluster::created;

/// Summary of a cluster's backup schedules. Times are Unix times.
pub(crate) struct ScheduleSummary {
    /// The cluster's condition `BackupHealthy`; `None` without a schedule.
    pub(crate) condition: Option<ConditionUpdate>,
    /// Completion time of the newest successful backup.
    pub(crate) newest: Option<i64>,
    /// Time by which the next backup must have succeeded. It is the earliest deadline of all
    /// schedules, and `None` if no schedule has one.
    pub(crate) deadline: Option<i64>,
}

/// Returns the summary of those `schedules` that name the cluster and are not suspended. A
/// hibernated cluster has no running members to back up, and so has no deadline.
pub(crate) fn summarize_schedules(
    cluster: &ClusterObject,
    schedules: &[MetaStoreBackupSchedule],
) -> ScheduleSummary {
    let active = schedules
        .iter()
        .filter(|schedule| schedule.spec.cluster_name == cluster.name && !schedule.spec.suspended);

    let mut states = Vec::new();
    let mut deadlines = Vec::new();
    let mut newest: Option<i64> = None;
    for schedule in active {
        states.push(health(schedule));
        let status = schedule.status.as_ref();
        let last = status.and_then(|status| status.last_successful_time.as_ref());
        let last = last.map(|time| time.0.as_second());
        newest = newest.max(last);
        // One scheduled backup after the last success may fail, and the next one has an hour. A
        // schedule with an invalid cron expression has no deadline.
        deadlines.extend(deadline(
            &schedule.spec.schedule,
            last.unwrap_or_else(|| created(schedule)),
        ));
    }

    let deadline = if cluster.spec.hibernated {
        None
    } else {
        deadlines.into_iter().min()
    };
    ScheduleSummary {
        condition: cluster_backup_condition(&states),
        newest,
        deadline,
    }
}

fn health(schedule: &MetaStoreBackupSchedule) -> ScheduleHealth {
    let conditions = schedule.status.iter().flat_map(|status| &status.conditions);
    let condition = ConditionType::BackupHealthy.find_in(conditions);
    ScheduleHealth {
        name: schedule.name_any(),
        status: ConditionType::BackupHealthy.is_true_in(condition),
        message: condition.map_or_else(String::new, |condition| condition.message.clone()),
    }
}
