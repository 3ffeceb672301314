//! Automatic defragmentation.

use expect_test::{Expect, expect};
use metastore_plan::{DiskUsage, ObservedCluster, cron};

use crate::checks::check_observed;
use crate::fixtures::{STABLE, size};
use crate::text::observed;

const MIB: i64 = 1 << 20;
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

/// Three o'clock on a day in 1970.
const THREE: i64 = 100 * DAY + 3 * HOUR;

fn stable(change: impl FnOnce(&mut ObservedCluster)) -> ObservedCluster {
    let mut observed = observed(STABLE);
    observed.maintenance.now = THREE;
    change(&mut observed);
    observed
}

#[test]
fn defragmentation_times_are_in_utc_and_missed_ones_expire() {
    let is_due = |last, now| cron::is_due("0 3 * * *", last, now);
    assert!(!is_due(None, THREE - 1));
    assert!(is_due(None, THREE));
    assert!(is_due(Some(THREE - DAY), THREE + HOUR - 1));
    assert!(!is_due(Some(THREE), THREE + 1), "done");
    assert!(!is_due(Some(THREE - DAY), THREE + 2 * HOUR), "missed");
    assert!(is_due(Some(THREE), THREE + DAY));
}

#[test]
fn an_invalid_schedule_is_reported_and_never_due() {
    assert_eq!(cron::schedule_error("0 3 * * *"), None);
    assert!(cron::schedule_error("whenever").is_some());
    assert!(!cron::is_due("whenever", None, THREE));
}

#[test]
fn followers_come_first_and_the_leader_last() {
    let check = |last: &[i32], expected: Expect| {
        let scheduled = stable(|observed| {
            observed.cluster.spec.defragment.schedule = Some("0 3 * * *".into());
            let defragmented = last.iter().map(|ordinal| (*ordinal, THREE));
            observed.maintenance.defragmented = defragmented.collect();
        });
        check_observed(&scheduled, expected);
    };
    check(&[], expect!["Defragment { ordinal: 1 } (Defragmenting)"]);
    check(&[1], expect!["Defragment { ordinal: 2 } (Defragmenting)"]);
    check(
        &[1, 2],
        expect!["MoveLeader { from: 100, to: 101 } (Defragmenting)"],
    );
    check(&[0, 1, 2], expect!["(AsWanted)"]);
}

#[test]
fn a_large_reclaimable_share_is_defragmented_once_a_day() {
    let check = |total: u64, in_use: u64, last: Option<i64>, expected: Expect| {
        let filled = stable(|observed| {
            observed.cluster.spec.defragment.reclaimable_percent = Some(50);
            // No defragmentation frees this history.
            observed.maintenance.database_sizes = [(1, size(100 * MIB, MIB, None))].into();
            let usage = DiskUsage {
                total: total << 20,
                reclaimable: (total - in_use) << 20,
            };
            observed.maintenance.disk_usage = [(2, usage)].into();
            observed.maintenance.defragmented = last.map(|last| (2, last)).into_iter().collect();
        });
        check_observed(&filled, expected);
    };
    let due = || expect!["Defragment { ordinal: 2 } (Defragmenting)"];
    let not_due = || expect!["(AsWanted)"];
    check(100, 50, None, due());
    check(100, 51, None, not_due());
    // The database is almost empty.
    check(9, 2, None, not_due());
    check(100, 10, Some(THREE - HOUR), not_due());
    check(100, 10, Some(THREE - DAY), due());
}

#[test]
fn defragmentation_waits_while_a_member_is_unreachable() {
    let mut unreachable =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unready");
    unreachable.maintenance.now = THREE;
    unreachable.cluster.spec.defragment.schedule = Some("0 3 * * *".into());
    check_observed(&unreachable, expect!["(MemberAway)"]);
}
