//! Manifests of a schedule, its backups or its cluster that a GitOps tool applies again after the objects were deleted.

use metastore_crd::BackupRetention;
use metastore_plan::backup::copies::copy_name;
use metastore_plan::backup::{
    BackupPhase, ScheduledBackup, expired, is_needed_for_former_cluster, is_recreated,
    scheduled_name,
};

use crate::fixtures::scheduled;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

/// Returns a backup for a scheduled time that was created at another one.
fn backup(time: i64, created: i64, succeeded: Option<bool>) -> ScheduledBackup {
    ScheduledBackup {
        progress: BackupPhase::Finished(60),
        ..scheduled(&scheduled_name("orders-7", time), created, succeeded)
    }
}

fn nightly(days: std::ops::Range<i64>) -> Vec<ScheduledBackup> {
    let at_day = |day| backup(day * DAY, day * DAY, Some(true));
    days.map(at_day).collect()
}

fn retention(count: i32) -> BackupRetention {
    BackupRetention {
        count,
        ..BackupRetention::default()
    }
}

/// Returns the days of these backups.
fn days<'a>(backups: impl IntoIterator<Item = &'a ScheduledBackup>) -> Vec<i64> {
    let backups = backups.into_iter();
    backups.map(|backup| backup.started_at / DAY).collect()
}

#[test]
fn an_expired_backup_that_is_applied_again_displaces_no_other() {
    let now = 20 * DAY;
    for is_copy in [false, true] {
        let mut all = nightly(17..20);
        all.push(backup(3 * DAY, now, Some(true)));
        if is_copy {
            all.iter_mut()
                .for_each(|backup| backup.name = copy_name(&backup.name));
        }
        let is_managed = |backup: &&ScheduledBackup| !is_recreated(backup, &all);
        let managed: Vec<_> = all.iter().filter(is_managed).cloned().collect();
        assert_eq!(days(&managed), [17, 18, 19]);
        assert_eq!(days(expired(&managed, &retention(1), now)), [18, 17]);
    }
}

#[test]
fn a_schedule_manages_every_backup_that_it_has_created() {
    let mut all = nightly(1..4);
    // The operator did not run for three days, and one backup makes up for all missed times.
    all.push(backup(4 * DAY, 7 * DAY, Some(false)));
    all.push(backup(8 * DAY, 8 * DAY, None));
    // Its clock was wrong.
    all.push(backup(500 * DAY, 8 * DAY + HOUR, Some(true)));
    all.push(backup(9 * DAY, 9 * DAY, Some(true)));
    // A user added the label of the schedule to it.
    let mut manual = backup(0, 10 * DAY, Some(true));
    manual.name = "before-migration".into();
    all.push(manual);
    for backup in &all {
        assert!(!is_recreated(backup, &all), "{}", backup.name);
    }
}

#[test]
fn backups_of_a_recreated_cluster_do_not_displace_those_of_the_former_one() {
    // The cluster was created again on the tenth day, without its data.
    let (created, retention) = (10 * DAY, retention(3));
    let all = nightly(1..30);
    let deleted = |now: i64| {
        let outdated = expired(&all, &retention, now).into_iter();
        let is_needed = |backup: &&ScheduledBackup| {
            is_needed_for_former_cluster(&backup.name, &all, &retention, created, now)
        };
        let mut outdated = days(outdated.filter(|backup| !is_needed(backup)));
        outdated.sort_unstable();
        outdated
    };
    let expected: Vec<_> = (1..7).chain(10..27).collect();
    assert_eq!(deleted(30 * DAY), expected);
    // Later the usual rules apply.
    assert_eq!(deleted(40 * DAY), (1..27).collect::<Vec<_>>());
}
