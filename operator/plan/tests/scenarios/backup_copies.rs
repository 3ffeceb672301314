//! Copies of backups at other locations.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use metastore_crd::RecoveryTarget;
use metastore_plan::backup::copies::next;
use metastore_plan::backup::{
    BackupPhase, FETCH_CONTAINER, SAVE_CONTAINER, ScheduledBackup, Verification, conditions,
};
use metastore_plan::build::backup_jobs::copy_job;
use metastore_plan::{BackupFile, BackupJob};
use serde_json::{Value, json};

use crate::checks::check_round_trip;
use crate::common::cluster;
use crate::fixtures::{backup_to, scheduled, strings, terminate};

/// Returns the Job that copies a backup and all its archived changes to another location.
fn copy_job_of(from: &Value, to: &Value) -> Value {
    copy_job_until(from, to, Some(RecoveryTarget::default()))
}

fn copy_job_until(from: &Value, to: &Value, until: Option<RecoveryTarget>) -> Value {
    let mut backup = backup_to(to);
    backup.metadata.name = Some("copy".into());
    backup.spec.copy_of = Some("monday".into());
    let original = BackupFile {
        file: serde_json::from_value(from.clone()).unwrap(),
        search: None,
        sha256: Some("ab".into()),
        until,
    };
    let job = copy_job(&cluster("{version: 1.0.0}"), &backup, &original);
    check_round_trip::<Job>(&job);
    job
}

/// Checks the arguments and variables of each container, and the volumes.
fn check(from: &Value, to: &Value, expected: Expect) {
    let job = copy_job_of(from, to);
    let pod = &job["spec"]["template"]["spec"];
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let list = |value: &Value| value.as_array().unwrap().clone();
    let mut lines = Vec::new();
    for container in [&pod["initContainers"][0], &pod["containers"][0]] {
        let arguments = strings(&container["args"]).join(" ");
        lines.push(format!("{}: {arguments}", text(&container["name"])));
        for variable in list(&container["env"]) {
            let secret = &variable["valueFrom"]["secretKeyRef"]["name"];
            lines.push(format!("  {} of {}", text(&variable["name"]), text(secret)));
        }
        for mount in list(&container["volumeMounts"]) {
            let (name, path) = (text(&mount["name"]), text(&mount["mountPath"]));
            lines.push(format!("  {name} at {path}"));
        }
    }
    let volumes = list(&pod["volumes"]);
    let volumes = volumes.iter().map(|volume| {
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
        format!("{} {}", text(&volume["name"]), claim.unwrap_or("-"))
    });
    lines.push(volumes.collect::<Vec<_>>().join(", "));
    expected.assert_eq(&lines.join("\n"));
}

#[test]
fn each_container_has_access_to_one_location() {
    let from = json!({ "s3": { "bucket": "old", "path": "monday.db.gz", "credentialsSecretName": "old" } });
    let to = json!({ "s3": { "bucket": "new", "credentialsSecretName": "new" } });
    check(
        &from,
        &to,
        expect![[r#"
            bring: bring --sha256=ab --place=s3://old/monday.db.gz
              AWS_ACCESS_KEY_ID of old
              AWS_SECRET_ACCESS_KEY of old
              scratch at /scratch
            save: put --place=s3://new/copy-6f1c2a3b.db.gz
              AWS_ACCESS_KEY_ID of new
              AWS_SECRET_ACCESS_KEY of new
              scratch at /scratch
            scratch -"#]],
    );
}

#[test]
fn the_jobs_of_a_backup_without_changes_do_not_list_them() {
    let claim = json!({ "claim": { "name": "backups", "path": "monday.db.gz" } });
    let job = copy_job_until(&claim, &claim, None);
    let pod = &job["spec"]["template"]["spec"];
    let without = json!([{ "name": "METASTORE_WITHOUT_CHANGES", "value": "true" }]);
    assert_eq!(pod["initContainers"][0]["env"], without);
    // The downloaded files are local, so the second container needs no credentials for them.
    assert_eq!(pod["containers"][0]["env"], json!([]));
}

#[test]
fn a_pod_names_each_claim_once() {
    let from = json!({ "claim": { "name": "old", "path": "monday.db.gz" } });
    check(
        &from,
        &json!({ "claim": { "name": "new" } }),
        expect![[r#"
            bring: bring --sha256=ab --place=/backups/monday.db.gz
              scratch at /scratch
              original-backups at /backups
            save: put --place=/backups/copy-6f1c2a3b.db.gz
              scratch at /scratch
              backups at /backups
            scratch -, backups new, original-backups old"#]],
    );
    check(
        &from,
        &json!({ "claim": { "name": "old", "path": "copies" } }),
        expect![[r#"
            bring: bring --sha256=ab --place=/backups/monday.db.gz
              scratch at /scratch
              backups at /backups
            save: put --place=/backups/copies/copy-6f1c2a3b.db.gz
              scratch at /scratch
              backups at /backups
            scratch -, backups old"#]],
    );
}

#[test]
fn one_service_account_has_access_to_both_locations() {
    let store =
        |account: &str| json!({ "s3": { "bucket": "backups", "serviceAccountName": account } });
    let account = |from: &Value, to: &Value| {
        let job = copy_job_of(from, to);
        job["spec"]["template"]["spec"]["serviceAccountName"].clone()
    };
    let claim = json!({ "claim": { "name": "backups", "path": "monday.db.gz" } });
    assert_eq!(account(&store("old"), &store("new")), "new");
    assert_eq!(account(&store("old"), &claim), "old");
    assert_eq!(account(&claim, &claim), "orders");
}

#[test]
fn a_copy_without_its_original_reports_the_cause() {
    let describe = |job: &BackupJob| {
        let describe = conditions(job, Verification::Skipped);
        format!("{:?} {}", describe[0].status, describe[0].message)
    };
    let mut job = BackupJob::default();
    terminate(&mut job, FETCH_CONTAINER, false, "no such bucket");
    expect!["None retrying after an error: no such bucket"].assert_eq(&describe(&job));
    job.result = Some(Err("BackoffLimitExceeded".into()));
    expect!["Some(false) no such bucket"].assert_eq(&describe(&job));

    let mut job = BackupJob::default();
    terminate(&mut job, FETCH_CONTAINER, true, "{}");
    expect!["None A backup is being written or verified."].assert_eq(&describe(&job));
    terminate(&mut job, SAVE_CONTAINER, true, "{}");
    expect!["Some(true) the backup is written"].assert_eq(&describe(&job));
}

#[test]
fn an_older_backup_does_not_displace_the_copy_of_a_deleted_one() {
    let remaining = [ScheduledBackup {
        progress: BackupPhase::Finished(5),
        ..scheduled("b", 10, Some(true))
    }];
    let next = |copy: ScheduledBackup| next(&remaining, &[copy]).map(|backup| backup.name.as_str());
    assert_eq!(next(scheduled("c-copy", 20, Some(true))), None);
    assert_eq!(next(scheduled("c-copy", 20, Some(false))), Some("b"));
    // An earlier backup's copy, which was created while this one was running.
    assert_eq!(next(scheduled("a-copy", 14, Some(true))), Some("b"));
}

#[test]
fn a_schedule_copies_the_newest_backup_that_has_succeeded_one_at_a_time() {
    let backups = [
        scheduled("a", 1, Some(true)),
        scheduled("b", 2, Some(true)),
        scheduled("c", 3, Some(false)),
        scheduled("d", 4, None),
    ];
    let next =
        |copies: &[ScheduledBackup]| next(&backups, copies).map(|backup| backup.name.as_str());
    assert_eq!(next(&[]), Some("b"));
    assert_eq!(next(&[scheduled("a-copy", 2, Some(true))]), Some("b"));
    assert_eq!(next(&[scheduled("b-copy", 3, Some(true))]), None);
    // The next backup is copied, not this one again.
    assert_eq!(next(&[scheduled("b-copy", 3, Some(false))]), None);

    let mut running = scheduled("a-copy", 2, None);
    // A user deleted the original.
    assert_eq!(next(std::slice::from_ref(&running)), Some("b"));
    running.progress = BackupPhase::Running {
        since: 2,
        message: String::new(),
    };
    let copies = [running];
    assert_eq!(next(&copies), None);
}
