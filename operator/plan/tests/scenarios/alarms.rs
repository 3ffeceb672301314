//! Alarms are resolved, or the condition describes what the user can do.

use expect_test::expect;
use metastore_crd::{AutoCompaction, CompactionMode};
use metastore_plan::members::revision_retention;
use metastore_plan::{Alarm, AlarmKind, DataHash, MemberId, ObservedCluster, RevisionAt};

use crate::checks::{check_degraded, check_observed};
use crate::fixtures::{STABLE, size};
use crate::tasks::{check_task, with_task};
use crate::text::observed;

const NOW: i64 = 1_000_000;

fn auto_compaction(mode: CompactionMode, retention: &str) -> Option<AutoCompaction> {
    let retention = retention.to_owned();
    Some(AutoCompaction { mode, retention })
}

/// Returns three members with a quota of 1000 and an active alarm about it.
fn with_space_alarm(total: i64) -> ObservedCluster {
    let mut observed = observed(STABLE);
    let size = size(total, 100, Some(1000));
    let maintenance = &mut observed.maintenance;
    maintenance.now = NOW;
    maintenance.revision = 500;
    maintenance.database_sizes = (0..3).map(|ordinal| (ordinal, size)).collect();
    maintenance.alarms = vec![Alarm {
        kind: AlarmKind::NoSpace,
        member: Some(MemberId::new(101)),
    }];
    observed
}

#[test]
fn a_reached_quota_causes_a_compaction_within_the_retention() {
    let mut observed = with_space_alarm(1000);
    observed.cluster.spec.auto_compaction = auto_compaction(CompactionMode::Revision, "100");
    check_observed(&observed, expect!["Compact { revision: 400 } (NoSpace)"]);
    observed.maintenance.compacted = Some(RevisionAt {
        revision: 400,
        at: NOW,
    });
    // The compaction did not free enough space, and is not repeated.
    check_observed(&observed, expect!["(AsWanted)"]);

    let sizes = observed.maintenance.database_sizes.values_mut();
    sizes.for_each(|size| size.total = 300);
    check_observed(&observed, expect!["Defragment { ordinal: 1 } (NoSpace)"]);
    observed.maintenance.defragmented = [(0, NOW), (1, NOW), (2, NOW)].into();
    check_observed(
        &observed,
        expect!["Disarm { alarm: Alarm { kind: NoSpace, member: 101 } } (NoSpace)"],
    );
}

#[test]
fn without_a_retention_nothing_is_compacted_and_the_alarm_remains() {
    let observed = with_space_alarm(1000);
    check_observed(&observed, expect!["(AsWanted)"]);
    check_degraded(
        &observed,
        expect![
            "writes are rejected: the data has reached the quota, and without `autoCompaction` no history is removed; compact by a MetaStoreTask with `compact`, delete keys and compact, or raise `quotaBackendBytes`"
        ],
    );
}

#[test]
fn a_space_alarm_is_disarmed_only_when_enough_quota_is_free() {
    check_observed(&with_space_alarm(901), expect!["(AsWanted)"]);
    check_observed(
        &with_space_alarm(900),
        expect!["Disarm { alarm: Alarm { kind: NoSpace, member: 101 } } (NoSpace)"],
    );
}

#[test]
fn compaction_by_time_needs_known_revisions() {
    let mut observed = with_space_alarm(1000);
    let limit = |observed: &ObservedCluster, retention: &str| {
        let mut observed = observed.clone();
        observed.cluster.spec.auto_compaction =
            auto_compaction(CompactionMode::Periodic, retention);
        revision_retention::max_compact_revision(&observed)
    };
    assert_eq!(limit(&observed, "1h"), None);
    let sample = |revision, ago| RevisionAt {
        revision,
        at: NOW - ago,
    };
    observed.maintenance.revisions = vec![sample(100, 7300), sample(200, 3700), sample(300, 100)];
    assert_eq!(limit(&observed, "1h"), Some(200));
    assert_eq!(limit(&observed, "1"), Some(200));
    assert_eq!(limit(&observed, "1h30m"), Some(100));
    assert_eq!(limit(&observed, "0"), None);
    assert_eq!(limit(&observed, "soon"), None);
}

#[test]
fn ten_revisions_are_recorded_in_each_retention_period() {
    let mut observed = with_space_alarm(1000);
    assert!(revision_retention::revisions_to_record(&observed).is_empty());
    observed.cluster.spec.auto_compaction = auto_compaction(CompactionMode::Periodic, "1h");
    let mut most = 0;
    for minute in 0..600 {
        observed.maintenance.now = NOW + minute * 60;
        observed.maintenance.revision = 500 + minute;
        observed.maintenance.revisions = revision_retention::revisions_to_record(&observed);
        most = most.max(observed.maintenance.revisions.len());
    }
    assert_eq!(most, 11);
    let limit = revision_retention::max_compact_revision(&observed).unwrap();
    assert!((1033..=1039).contains(&limit), "{limit} was an hour ago");
    // Without writes the samples do not change, except that old ones are removed.
    observed.maintenance.now += 7200;
    let last = observed.maintenance.revisions.last().copied();
    observed.maintenance.revision = last.unwrap().revision;
    let revisions = revision_retention::revisions_to_record(&observed);
    assert_eq!(revisions, Vec::from_iter(last));
}

/// Returns three members with an alarm about inconsistent data.
fn with_corrupt_alarm(named_member: u64, hashes: [u32; 3]) -> ObservedCluster {
    let mut observed = observed(STABLE);
    let hash = |hash| DataHash { compacted: 1, hash };
    observed.maintenance.hashes = (100..).map(MemberId::new).zip(hashes.map(hash)).collect();
    observed.maintenance.alarms = vec![Alarm {
        kind: AlarmKind::Corrupt,
        member: Some(MemberId::new(named_member)),
    }];
    observed
}

#[test]
fn a_member_with_other_data_than_the_majority_is_replaced() {
    let removal = || expect!["RemoveMember { member: 101 } (Corrupt)"];
    check_observed(&with_corrupt_alarm(101, [7, 8, 7]), removal());
    // The corrupt leader has reported another member.
    check_observed(&with_corrupt_alarm(102, [7, 8, 7]), removal());
    // A reported member is replaced even if its hash is correct.
    check_observed(&with_corrupt_alarm(101, [7, 7, 7]), removal());
    let mut leader = with_corrupt_alarm(100, [8, 7, 7]);
    let transfer = || expect!["MoveLeader { from: 100, to: 101 } (Corrupt)"];
    check_observed(&leader, transfer());
    leader.pods.get_mut(&2).unwrap().is_available = false;
    check_observed(&leader, transfer());
}

#[test]
fn a_failed_member_that_is_needed_to_find_the_corrupt_one_is_restarted() {
    let text = "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter outdated; 3 voter unreachable unready failing outdated";
    let mut observed = observed(text);
    observed.maintenance = with_corrupt_alarm(101, [7, 8, 7]).maintenance;
    check_observed(
        &observed,
        expect![[r#"Restart { ordinal: 3, pod: "pod-3" } (Updating)"#]],
    );
    // A running member remains unchanged.
    observed.pods.remove(&3);
    check_observed(&observed, expect!["(Corrupt)"]);
}

/// With two members of different data, no majority could show which one is corrupt.
#[test]
fn the_member_that_shows_which_data_is_correct_is_not_removed() {
    let text = "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable unready";
    let with_alarm = |task: &str| {
        let mut observed = with_task(text, task);
        observed.maintenance = with_corrupt_alarm(101, [7, 8, 7]).maintenance;
        observed.maintenance.hashes.remove(&MemberId::new(102));
        observed
    };
    check_task(
        &with_alarm("replaceMember: {ordinal: 2}"),
        expect!["(Corrupt)"],
        expect![
            "None Requested: waiting: members have inconsistent data, and without orders-2 it may remain unknown which are correct; if its volume is lost with its node, create another task with `fenced: true`"
        ],
    );
    check_task(
        &with_alarm("replaceMember: {ordinal: 2, fenced: true}"),
        expect!["RemoveMember { member: 102 } (Requested)"],
        expect!["None Requested: orders-2 is being replaced"],
    );

    // Its volume will be deleted with its pod. The corrupt member is replaced first.
    let mut observed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter deleted");
    observed.maintenance = with_corrupt_alarm(101, [7, 8, 7]).maintenance;
    check_observed(&observed, expect!["RemoveMember { member: 101 } (Corrupt)"]);
    // Without a majority, the user decides.
    observed = with_task(STABLE, "replaceMember: {ordinal: 2}");
    observed.maintenance = with_corrupt_alarm(101, [7, 8, 9]).maintenance;
    check_observed(
        &observed,
        expect!["RemoveMember { member: 102 } (Requested)"],
    );
}

#[test]
fn the_corrupt_alarm_is_disarmed_when_all_members_agree() {
    check_observed(
        &with_corrupt_alarm(99, [7, 7, 7]),
        expect!["Disarm { alarm: Alarm { kind: Corrupt, member: 99 } } (Corrupt)"],
    );
}

#[test]
fn without_a_majority_of_equal_hashes_nothing_is_changed() {
    let mut observed = with_corrupt_alarm(101, [7, 8, 9]);
    observed.cluster.spec.replicas = 5;
    check_observed(&observed, expect!["(Corrupt)"]);
    check_degraded(
        &observed,
        expect![
            "writes are rejected: members have inconsistent data, and no majority is known to have the same; compare `etcdctl endpoint hashkv --cluster`, replace the corrupt members by a MetaStoreTask with `replaceMember`, or restore a backup"
        ],
    );
}
