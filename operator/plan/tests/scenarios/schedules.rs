//! Backup schedules: their cron expressions, and mistakes in their destinations.

use expect_test::expect;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{MetaStoreBackup, MetaStoreBackupSchedule};
use metastore_plan::Reason;
use metastore_plan::backup::{
    is_superseded, retry_time, schedule_condition, scheduled_name, with_blocked_backup,
};
use metastore_plan::cron::{next, schedule_error};
use serde_json::{Value, json};

/// 2026-12-18 (a Friday) at 09:59.
const NOW: i64 = 1_797_587_940;

#[test]
fn the_expressions_of_a_cron_job_are_valid() {
    for (schedule, expected) in [
        ("@hourly", "2026-12-18T10:00:00Z"),
        ("@daily", "2026-12-19T00:00:00Z"),
        ("@midnight", "2026-12-19T00:00:00Z"),
        ("@weekly", "2026-12-20T00:00:00Z"),
        ("@monthly", "2027-01-01T00:00:00Z"),
        ("@yearly", "2027-01-01T00:00:00Z"),
        (" @annually ", "2027-01-01T00:00:00Z"),
        ("@every 1h30m", "2026-12-18T10:30:00Z"),
        ("0 3 ? jan mon-fri", "2027-01-01T03:00:00Z"),
    ] {
        let time = Timestamp::from_second(next(schedule, NOW).unwrap()).unwrap();
        assert_eq!(time.to_string(), expected, "{schedule}");
    }
}

#[test]
fn invalid_expressions_have_a_cause() {
    for schedule in [
        " ",
        "@",
        "@reboot",
        "@every",
        "@every 5s",
        "@every -1h",
        "@every 1d",
        "每天",
        "0 3 * *",
        "0 0 30 2 *",
    ] {
        assert!(
            schedule_error(schedule).is_some_and(|error| !error.is_empty()),
            "{schedule}"
        );
    }
}

fn destination(claim: &str) -> Value {
    json!({ "claim": { "name": claim } })
}

fn schedule(claim: &str) -> MetaStoreBackupSchedule {
    let copies = json!({ "destination": destination("archive") });
    let spec = json!({ "clusterName": "orders", "schedule": "@daily", "destination": destination(claim), "copies": copies });
    serde_json::from_value(json!({ "metadata": { "name": "nightly" }, "spec": spec })).unwrap()
}

/// Returns a backup whose condition `Succeeded` has this status.
fn backup(time: i64, claim: &str, succeeded: &str) -> MetaStoreBackup {
    let (since, is_waiting) = ("2026-12-18T09:59:00Z", succeeded == "Unknown");
    let reason = if is_waiting { "JobBlocked" } else { "" };
    let condition = json!({ "type": "Succeeded", "status": succeeded, "reason": reason, "message": "no claim", "lastTransitionTime": since });
    serde_json::from_value(json!({
        "metadata": { "name": scheduled_name("nightly", time) },
        "spec": { "clusterName": "orders", "destination": destination(claim) },
        "status": { "conditions": [condition], "completedAt": (!is_waiting).then_some(since) },
    }))
    .unwrap()
}

#[test]
fn a_corrected_destination_replaces_the_waiting_or_failed_backup_at_once() {
    for succeeded in ["Unknown", "False"] {
        let mut backups = vec![
            backup(NOW - 600, "former", "True"),
            backup(NOW, "misspelt", succeeded),
        ];
        assert_eq!(retry_time(&schedule("misspelt"), &backups, NOW + 300), None);
        let corrected = schedule("backups");
        assert!(!is_superseded(&corrected, &backups[0]) && is_superseded(&corrected, &backups[1]));
        assert_eq!(retry_time(&corrected, &backups, NOW + 300), Some(NOW + 300));
        // The new backup needs another name.
        assert_eq!(retry_time(&corrected, &backups, NOW + 5), Some(NOW + 60));
        backups.push(backup(NOW + 60, "backups", "Unknown"));
        assert_eq!(retry_time(&corrected, &backups, NOW + 6), None);
    }
}

#[test]
fn backups_with_a_file_and_those_of_users_are_never_superseded() {
    let mut written = backup(NOW, "former", "Unknown");
    written.status.as_mut().unwrap().location = Some("claim://former/nightly.db.gz".into());
    let mut own = backup(NOW, "former", "Unknown");
    own.metadata.name = Some("before-upgrade-2".into());
    for backup in [written, own] {
        assert!(!is_superseded(&schedule("backups"), &backup));
    }
}

#[test]
fn a_waiting_copy_is_superseded_by_the_destination_of_copies() {
    let copy = |claim: &str| {
        let mut copy = backup(NOW, claim, "Unknown");
        copy.spec.copy_of = copy.metadata.name.clone();
        copy.metadata.name = copy.metadata.name.map(|name| format!("{name}-copy"));
        copy
    };
    let mut schedule = schedule("backups");
    assert!(
        is_superseded(&schedule, &copy("misspelt")) && !is_superseded(&schedule, &copy("archive"))
    );
    schedule.spec.copies = None;
    assert!(is_superseded(&schedule, &copy("archive")));
}

#[test]
fn a_schedule_names_the_cause_for_which_its_backup_waits() {
    let condition = with_blocked_backup(
        schedule_condition(&[], NOW),
        &[backup(NOW, "misspelt", "Unknown")],
    );
    assert_eq!(
        (condition.status, condition.reason),
        (None, Reason::JobBlocked)
    );
    expect!["nightly-29959799 waits: no claim"].assert_eq(&condition.message);
}
