//! Change archives of backups: the Job that writes them, their end, and how they are restored.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use metastore_crd::{
    BackupRetention, CertificateIssuer, IssuerPhase, MetaStoreBackup, RecoveryTarget,
};
use metastore_plan::backup::change_archive::{
    ARCHIVE_CONTAINER, ChangeArchive, archive_condition, archive_warning, next_replacement,
    replacement_due_at, succeeding_backup,
};
use metastore_plan::backup::{BackupPhase, ScheduledBackup, expired};
use metastore_plan::build::backup_jobs::{
    change_archive_job, has_former_certificate, remove, restore, save,
};
use metastore_plan::{BackupJob, ClusterObject, IssuerChange};
use serde_json::{Value, json};

use crate::checks::{check_round_trip, summary};
use crate::common::{archive, cluster};
use crate::fixtures::{arguments, backup_on_claim, scheduled, source, stored_condition, terminate};
use crate::text::RESTORED;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;

fn backup(status: &Value) -> MetaStoreBackup {
    let mut backup = backup_on_claim();
    backup.metadata.creation_timestamp = serde_yaml::from_str("'1970-01-01T01:00:00Z'").unwrap();
    backup.spec.continuous = serde_yaml::from_str("{intervalSeconds: 5}").unwrap();
    backup.status = serde_json::from_value(status.clone()).unwrap();
    backup
}

#[test]
fn the_change_archive_continues_after_the_backup_job() {
    let (cluster, members) = (cluster("{version: 1.0.0}"), ["orders-0".to_owned()]);
    let backup = backup(&json!({}));
    let job = change_archive_job(&cluster, &backup, &members, 812);
    check_round_trip::<Job>(&job);
    expect![[r#"
        follow
        --members=https://orders-0.orders-peer.shop.svc.cluster.local:2379
        --tls=/etc/metastore/operator
        --after=812
        --every=5
        --place=/backups/monday-6f1c2a3b.db.gz"#]]
    .assert_eq(&arguments(&job));
    let spec = &job["spec"];
    assert_eq!(spec["activeDeadlineSeconds"], Value::Null);
    assert_eq!(spec["template"]["spec"]["restartPolicy"], "OnFailure");
    let save_job = save(&cluster, &backup, &members);
    let first = &save_job["spec"]["template"]["spec"]["initContainers"][0]["args"];
    let first = first.as_array().unwrap();
    assert!(first.contains(&json!("--every=5")), "{first:?}");
}

#[test]
fn the_job_is_replaced_when_the_members_have_moved_to_another_issuer() {
    let in_phase = |number: i32, phase: Option<IssuerPhase>| {
        let mut cluster = cluster("{version: 1.0.0}");
        let other = CertificateIssuer {
            number: 1 - number,
            ..CertificateIssuer::default()
        };
        cluster.issuer_change = IssuerChange {
            number,
            other: phase.map(|_| other),
            phase,
            ..IssuerChange::default()
        };
        cluster
    };
    let job = |cluster: &ClusterObject| {
        let job = change_archive_job(cluster, &backup(&json!({})), &["orders-0".to_owned()], 812);
        check_round_trip::<Job>(&job);
        serde_json::from_value::<Job>(job).unwrap()
    };
    let first = in_phase(0, None);
    let trusts_both = in_phase(0, Some(IssuerPhase::TrustBoth));
    let moves = in_phase(1, Some(IssuerPhase::ReplaceMemberCertificates));
    let moved = in_phase(1, None);
    for (before, after, is_replaced) in [
        (&first, &first, false),
        (&first, &trusts_both, false),
        (&trusts_both, &moves, true),
        (&moves, &moves, false),
        (&moves, &moved, true),
        (&moved, &moved, false),
    ] {
        let is_outdated = has_former_certificate(after, &job(before));
        assert_eq!(
            is_outdated, is_replaced,
            "{:?}, {:?}",
            before.issuer_change, after.issuer_change
        );
    }
}

#[test]
fn changes_are_removed_with_their_backup() {
    let mut backup = backup(&json!({}));
    let mut check = |expected: Expect| {
        let job = remove(&cluster("{version: 1.0.0}"), &backup);
        check_round_trip::<Job>(&job);
        // An older binary accepts no additional arguments.
        expect![[r#"
            remove
            --place=/backups/monday-6f1c2a3b.db.gz"#]]
        .assert_eq(&arguments(&job));
        let pod = &job["spec"]["template"]["spec"];
        expected.assert_eq(&pod["containers"][0]["env"].to_string());
        backup.spec.continuous = None;
    };
    check(expect!["[]"]);
    check(expect![[
        r#"[{"name":"METASTORE_WITHOUT_CHANGES","value":"true"}]"#
    ]]);
}

#[test]
fn a_copy_has_changes_where_its_original_had_some() {
    let mut backup = backup(&json!({}));
    backup.spec.continuous = None;
    backup.spec.copy_of = Some("sunday".into());
    let mut may_have_changes = |recorded: Value| {
        let status = json!({ "mayHaveChanges": recorded });
        backup.status = serde_json::from_value(status).unwrap();
        ChangeArchive::may_have_changes(&backup)
    };
    assert!(may_have_changes(json!(true)));
    assert!(!may_have_changes(json!(false)));
    // An older operator created the backup without this information.
    assert!(may_have_changes(Value::Null));
}

#[test]
fn a_restore_includes_the_changes_up_to_the_requested_point() {
    let cluster = cluster(RESTORED);
    let source = source(&cluster);
    let last_flag = |until: &str| {
        let until: RecoveryTarget = serde_yaml::from_str(until).unwrap();
        let archive = metastore_plan::BackupFile {
            until: Some(until),
            ..archive()
        };
        let [_, job] = restore(&cluster, source, &archive, "keeper");
        let arguments = arguments(&job);
        let (own_arguments, flags) = arguments.split_once("\n--\n").unwrap();
        assert!(own_arguments.contains("\n--changes\n"), "{own_arguments}");
        flags.lines().last().unwrap().to_owned()
    };
    assert_eq!(last_flag("{}"), "--mark-compacted");
    assert_eq!(last_flag("{revision: 812}"), "--until-revision=812");
    let time = "{time: '2026-12-18T10:59:00+01:00'}";
    assert_eq!(last_flag(time), "--until-time=2026-12-18T09:59:00Z");
}

#[test]
fn a_backup_has_a_condition_for_its_change_archive() {
    let check =
        |job: &BackupJob, expected: Expect| expected.assert_eq(&summary(&archive_condition(job)));
    let mut job = BackupJob::default();
    check(
        &job,
        expect!["None BackingUp: not all changes are archived yet"],
    );
    terminate(&mut job, ARCHIVE_CONTAINER, true, "no bucket");
    check(
        &job,
        expect!["None BackingUp: retrying after an error: no bucket"],
    );
    job.is_ready = true;
    check(
        &job,
        expect!["Some(true) AsWanted: changes since the backup are archived continuously"],
    );
    job.result = Some(Ok(()));
    check(&job, expect!["Some(false) ChangesLost: no bucket"]);
}

#[test]
fn the_change_archive_ends_after_a_permanent_error_or_a_failed_backup() {
    let state = |conditions: &[(&str, &str)]| {
        let stored = |(type_, status): &(&str, &str)| stored_condition(type_, status);
        let conditions: Vec<_> = conditions.iter().map(stored).collect();
        let status = json!({ "completedAt": "1970-01-01T02:00:00Z", "conditions": conditions });
        ChangeArchive::for_backup(&backup(&status))
    };
    assert_eq!(state(&[]), ChangeArchive::Pending { since: HOUR });
    assert_eq!(state(&[("Continuous", "True")]), ChangeArchive::Running);
    assert_eq!(state(&[("Continuous", "False")]), ChangeArchive::Ended);
    assert_eq!(state(&[("Succeeded", "False")]), ChangeArchive::Ended);
    let pending = [("Succeeded", "True"), ("Continuous", "Unknown")];
    assert_eq!(state(&pending), ChangeArchive::Pending { since: 2 * HOUR });
}

fn successful_backup(name: &str, started_at: i64, changes: ChangeArchive) -> ScheduledBackup {
    ScheduledBackup {
        changes,
        ..scheduled(name, started_at, Some(true))
    }
}

#[test]
fn changes_are_archived_until_a_later_backup_has_its_own_archive() {
    let pending = ChangeArchive::Pending { since: 0 };
    let result = |changes, succeeded| {
        let mut later = successful_backup("b", 2 * HOUR, changes);
        later.succeeded = succeeded;
        let all = [successful_backup("a", HOUR, ChangeArchive::Running), later];
        let retention = BackupRetention {
            count: 1,
            ..BackupRetention::default()
        };
        let successor = succeeding_backup(&all, "a").map(|backup| backup.name.clone());
        (successor, expired(&all, &retention, 3 * HOUR).len())
    };
    assert_eq!(result(pending, Some(true)), (None, 0));
    assert_eq!(result(ChangeArchive::Running, None), (None, 0));
    assert_eq!(
        result(ChangeArchive::Running, Some(true)),
        (Some("b".into()), 0)
    );
    assert_eq!(
        result(ChangeArchive::Disabled, Some(true)),
        (Some("b".into()), 0)
    );
    let backups = [
        successful_backup("a", HOUR, ChangeArchive::Ended),
        successful_backup("b", 2 * HOUR, ChangeArchive::Running),
    ];
    assert_eq!(succeeding_backup(&backups, "b"), None);
}

#[test]
fn a_backup_without_archived_changes_does_not_wait_forever() {
    let since = |hour: i64| ChangeArchive::Pending { since: hour * HOUR };
    let successor = |changes, later_changes| {
        let all = [
            successful_backup("a", HOUR, changes),
            successful_backup("b", 26 * HOUR, later_changes),
        ];
        succeeding_backup(&all, "a").map(|backup| backup.name.clone())
    };
    assert_eq!(successor(since(2), since(27)), Some("b".into()));
    // Its pod is moving to another node, and may still archive the changes in between.
    assert_eq!(successor(since(27), since(28)), None);
    let before = |minutes: i64| ChangeArchive::Pending {
        since: 26 * HOUR - minutes * MINUTE,
    };
    assert_eq!(successor(before(4), since(27)), None);
    assert_eq!(successor(before(5), since(27)), Some("b".into()));
    assert_eq!(successor(since(2), ChangeArchive::Ended), None);
}

#[test]
fn a_new_backup_starts_when_changes_cannot_be_archived() {
    let state = |backups: &[ScheduledBackup], now: i64| {
        let has_warning = archive_warning(backups, now).is_some();
        let is_needed = replacement_due_at(backups).is_some_and(|due_at| due_at <= now);
        (is_needed, has_warning)
    };
    assert_eq!(state(&[], HOUR), (true, false));
    let backup = |changes| [successful_backup("a", HOUR, changes)];
    assert_eq!(
        state(&backup(ChangeArchive::Running), 9 * HOUR),
        (false, false)
    );
    // The cluster was restored, or has compacted the changes.
    let ended = backup(ChangeArchive::Ended);
    assert_eq!(state(&ended, HOUR + 5 * MINUTE), (false, true));
    assert_eq!(state(&ended, HOUR + 10 * MINUTE), (true, true));
    // Archiving was only just enabled.
    assert_eq!(
        state(&backup(ChangeArchive::Disabled), 2 * HOUR),
        (true, false)
    );
    // The pod is moving to another node, or the bucket is unavailable.
    let pending = backup(ChangeArchive::Pending { since: 4 * HOUR });
    assert_eq!(state(&pending, 27 * HOUR), (false, true));
    assert_eq!(state(&pending, 28 * HOUR), (true, true));
    // No backup has succeeded, and a failed one does not displace another.
    let mut failed = backup(ChangeArchive::Ended);
    failed[0].succeeded = Some(false);
    assert_eq!(state(&failed, 2 * HOUR), (true, false));
    // Only one backup runs at a time.
    let mut running = successful_backup("b", 4 * HOUR, ChangeArchive::Ended);
    running.succeeded = None;
    let both = [successful_backup("a", HOUR, ChangeArchive::Ended), running];
    assert_eq!(state(&both, 9 * HOUR), (false, true));
}

#[test]
fn the_health_of_a_schedule_follows_the_delay_of_its_archive() {
    let behind = ChangeArchive::Pending { since: 4 * HOUR };
    let backups = [successful_backup("a", HOUR, behind)];
    let after = |seconds| summary(&archive_warning(&backups, 4 * HOUR + seconds).unwrap());
    expect!["None BackingUp: the change archive of a has been behind since 1970-01-01 04:00 UTC"]
        .assert_eq(&after(0));
    expect!["Some(false) ChangesLost: the change archive of a has been behind since 1970-01-01 04:00 UTC; see its conditions; the next backup is due by 1970-01-02 04:00 UTC"].assert_eq(&after(MINUTE));
}

#[test]
fn the_pod_leaves_a_failed_node_whatever_the_members_tolerate() {
    let cluster = cluster("{version: 1.0.0, scheduling: {tolerations: [{operator: Exists}]}}");
    let job = change_archive_job(&cluster, &backup(&json!({})), &["orders-0".into()], 812);
    check_round_trip::<Job>(&job);
    let tolerations = job["spec"]["template"]["spec"]["tolerations"].as_array();
    let lines: Vec<_> = tolerations.unwrap().iter().map(Value::to_string).collect();
    expect![[r#"
        {"effect":"NoExecute","key":"node.kubernetes.io/not-ready","operator":"Exists","tolerationSeconds":10}
        {"effect":"NoExecute","key":"node.kubernetes.io/unreachable","operator":"Exists","tolerationSeconds":10}
        {"operator":"Exists"}"#]].assert_eq(&lines.join("\n"));
}

/// Returns the start times of backups within this number of minutes. Each takes `duration`, and its change archive ends
/// `after` some more minutes. A scheduled backup exists before them.
fn replaced(minutes: i64, after: i64, duration: i64) -> Vec<i64> {
    let backup = |at: i64, replacement: u32| ScheduledBackup {
        progress: BackupPhase::Finished(duration * MINUTE),
        replacement,
        ..successful_backup(&at.to_string(), at * MINUTE, ChangeArchive::Ended)
    };
    let mut backups = vec![backup(0, 0)];
    for now in 1..=minutes {
        let last = backups.last().unwrap().started_at / MINUTE;
        let has_ended = now >= last + duration + after;
        if has_ended && replacement_due_at(&backups).is_some_and(|due_at| due_at <= now * MINUTE) {
            let number = next_replacement(&backups, now * MINUTE);
            backups.push(backup(now, number));
        }
    }
    backups
        .iter()
        .skip(1)
        .map(|backup| backup.started_at / MINUTE)
        .collect()
}

#[test]
fn the_interval_between_unsuccessful_replacement_backups_increases() {
    let week = 7 * 24 * 60;
    let immediate = replaced(week, 0, 0);
    assert_eq!(
        immediate[..9],
        [10, 30, 70, 150, 310, 630, 1270, 2550, 3990]
    );
    assert_eq!(immediate.len(), 13, "one a day: {immediate:?}");
    // Large backups take longer than the first pauses.
    assert_eq!(replaced(1000, 0, 120), [130, 270, 430, 630, 910]);
    // The change archives of these backups worked for half a day each.
    assert_eq!(replaced(3000, 720, 0), [720, 1440, 2160, 2880]);
}

#[test]
fn the_last_backup_of_a_day_stays_also_if_it_is_a_replacement() {
    let backup = |name: &str, day: i64, replacement: u32| ScheduledBackup {
        replacement,
        ..successful_backup(name, day * 24 * HOUR, ChangeArchive::Ended)
    };
    let all = [
        backup("a", 1, 0),
        backup("b", 2, 1),
        backup("c", 3, 2),
        backup("d", 4, 0),
    ];
    let retention = BackupRetention {
        count: 1,
        daily: Some(2),
        ..BackupRetention::default()
    };
    let outdated = expired(&all, &retention, 5 * 24 * HOUR);
    // A replacement does not displace a scheduled backup.
    let names: Vec<_> = outdated.iter().map(|backup| backup.name.as_str()).collect();
    assert_eq!(names, ["b"]);
}

#[test]
fn a_schedule_reports_the_time_of_the_next_replacement_backup() {
    let backups = [successful_backup("a", HOUR, ChangeArchive::Ended)];
    let message = archive_warning(&backups, 2 * HOUR).unwrap().message;
    let next = "; the next backup is due by 1970-01-01 01:10 UTC";
    assert!(message.ends_with(next), "{message}");
    // Without a successful backup there is nothing to replace.
    assert_eq!(next_replacement(&[], HOUR), 0);
    assert_eq!(next_replacement(&backups, 2 * HOUR), 1);
}
