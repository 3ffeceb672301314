//! Decides which backups a schedule counts and deletes, for two cases that plain retention would
//! get wrong. Both arise because a GitOps tool may apply a manifest again at any time: the manifest
//! of a backup that the schedule has deleted, or that of a cluster whose data is lost. The
//! operator's controller for schedules asks this module when it applies retention. Times are Unix
//! times.

use metastore_crd::BackupRetention;

use super::COPY_SUFFIX;
use super::retention::{DAY, expired};
use super::scheduled::{ScheduledBackup, successful_backups};

/// Seconds after the creation of a cluster in which its backups displace no backup of a former
/// cluster with the same name.
const FORMER_CLUSTER_PERIOD: i64 = 30 * DAY;
/// Allowed difference between clocks, in seconds.
const MAX_CLOCK_SKEW: i64 = 3600;

/// Returns the name of the backup that a schedule creates for this time. It ends with the time in
/// minutes.
pub fn scheduled_name(schedule: &str, time: i64) -> String {
    format!("{schedule}-{}", time / 60)
}

/// Returns the time in the name of a schedule's backup, or of its copy.
pub(super) fn scheduled_time(backup: &str) -> Option<i64> {
    let original = backup.strip_suffix(COPY_SUFFIX).unwrap_or(backup);
    let (_, minutes) = original.rsplit_once('-')?;
    minutes.parse::<i64>().ok()?.checked_mul(60)
}

/// Returns whether a backup was created again after its schedule had deleted it. A schedule creates
/// its backups in the order of their times, and deletes one only after a later one has succeeded.
/// So a backup is recreated if a successful backup with a later time in its name has started before
/// it.
///
/// The schedule neither counts nor deletes such a backup. Its copy would otherwise be the newest
/// copy, although its data is old, and would displace the others.
pub fn is_recreated(backup: &ScheduledBackup, all: &[ScheduledBackup]) -> bool {
    let Some(time) = scheduled_time(&backup.name) else {
        return false;
    };

    all.iter().any(|other| {
        let later = scheduled_time(&other.name).filter(|later| *later > time);
        // A wrong clock may have led to a name with a time in the future. Such a backup is ignored,
        // or all backups that follow it would count as recreated.
        let is_later = later.is_some_and(|later| later <= other.started_at + MAX_CLOCK_SKEW);
        is_later && other.succeeded == Some(true) && other.started_at < backup.started_at
    })
}

/// Returns whether an expired backup must remain because it belongs to a former cluster with the
/// same name. `created` is the time when the current cluster was created. That cluster may be
/// empty, and its backups must not displace the last backups with data. So the backups of the
/// former cluster are retained as if there were no others.
pub fn is_needed_for_former_cluster(
    backup: &str,
    all: &[ScheduledBackup],
    retention: &BackupRetention,
    created: i64,
    now: i64,
) -> bool {
    if now - created >= FORMER_CLUSTER_PERIOD {
        return false;
    }

    let former = all
        .iter()
        .filter(|candidate| candidate.started_at < created);
    let former: Vec<_> = former.cloned().collect();

    let has_succeeded = successful_backups(&former).any(|candidate| candidate.name == backup);
    let expired_backups = expired(&former, retention, now);
    has_succeeded
        && expired_backups
            .iter()
            .all(|candidate| candidate.name != backup)
}
