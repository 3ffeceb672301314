//! Backups: their files, schedules and conditions.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::jiff::Timestamp;
use metastore_crd::{BackupRetention, Destination, MetaStoreBackup};
use metastore_plan::backup::{
    BackupPhase, SAVE_CONTAINER, ScheduleHealth, ScheduledBackup, VERIFY_CONTAINER, Verification,
    backup_destination, backup_file, cluster_backup_condition, conditions, expired,
    failure_message, has_succeeded, location, schedule_condition,
};
use metastore_plan::build::backup_jobs::{remove, save};
use metastore_plan::cron::{deadline, next};
use metastore_plan::{BackupJob, ConditionUpdate};
use serde_json::{Value, json};

use crate::checks::{check_round_trip, summary};
use crate::common::cluster;
use crate::fixtures::{
    arguments, backup_on_claim, backup_to, names, scheduled, stored_condition, terminate,
};

const DAY: i64 = 24 * 3600;

fn save_job(backup: &MetaStoreBackup) -> Value {
    save(&cluster("{version: 1.0.0}"), backup, &["orders-0".into()])
}

#[test]
fn two_backups_never_have_the_same_file() {
    let location_of = |uid: &str, text: &str| {
        let directory: Destination = serde_yaml::from_str(text).unwrap();
        location(&backup_file("monday", uid, &directory))
    };
    let bucket = "{s3: {bucket: backups, path: /orders/daily/, credentialsSecretName: s3}}";
    expect!["s3://backups/orders/daily/monday-6f1c2a3b.db.gz"]
        .assert_eq(&location_of("6f1c2a3b-4d5e", bucket));
    let google = "{gcs: {bucket: backups, path: orders, credentialsSecretName: google}}";
    expect!["gs://backups/orders/monday-6f1c2a3b.db.gz"]
        .assert_eq(&location_of("6f1c2a3b-4d5e", google));
    let azure = "{azure: {account: shop, container: backups, credentialsSecretName: azure}}";
    expect!["azure://shop/backups/monday-6f1c2a3b.db.gz"]
        .assert_eq(&location_of("6f1c2a3b-4d5e", azure));
    let claim = "{claim: {name: backups}}";
    expect!["claim://backups/monday-6f1c2a3b.db.gz"]
        .assert_eq(&location_of("6f1c2a3b-4d5e", claim));
    assert_ne!(
        location_of("6f1c2a3b-4d5e", claim),
        location_of("7f1c2a3b-4d5e", claim)
    );
}

#[test]
fn a_backup_keeps_the_file_name_in_its_status() {
    let mut backup = backup_on_claim();
    expect!["claim://backups/monday-6f1c2a3b.db.gz"]
        .assert_eq(&location(&backup_destination(&backup)));
    for recorded in [
        "claim://backups/monday-6f1c2a3b.db",
        "claim://backups/monday-6f1c2a3b.db.gz",
        "claim://backups/monday-0a0a0a0a.db.gz",
    ] {
        let status = json!({ "location": recorded });
        backup.status = serde_json::from_value(status).unwrap();
        assert_eq!(location(&backup_destination(&backup)), recorded);
    }
}

#[test]
fn jobs_are_valid_and_no_service_selects_their_pods() {
    let store = json!({ "s3": { "bucket": "backups", "credentialsSecretName": "s3", "endpoint": "http://s3:7070" } });
    let members = ["orders-0".to_owned(), "orders-1".to_owned()];
    for destination in [store, json!({ "claim": { "name": "backups" } })] {
        let backup = backup_to(&destination);
        for job in [
            save(&cluster("{version: 1.0.0}"), &backup, &members),
            save(
                &cluster("{version: 1.0.0, tls: {enabled: false}}"),
                &backup,
                &members,
            ),
            remove(&cluster("{version: 1.0.0}"), &backup),
        ] {
            check_round_trip::<Job>(&job);
            assert_eq!(
                job["metadata"]["ownerReferences"][0]["kind"],
                "MetaStoreBackup"
            );
            let template = &job["spec"]["template"];
            let labels = &template["metadata"]["labels"];
            assert_eq!(labels["metastore.io/cluster"], Value::Null);
            // Pods that use the same volume run on the same node.
            let selector = &template["spec"]["affinity"]["podAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
                [0]["podAffinityTerm"]["labelSelector"]["matchLabels"];
            let claim = &labels["metastore.io/backups"];
            assert_eq!(selector["metastore.io/backups"], *claim);
            assert_eq!(claim.is_string(), destination["claim"].is_object());
        }
    }
}

#[test]
fn a_pod_gets_the_location_and_a_reference_to_the_key() {
    let describe = |destination: Value| {
        let job = remove(&cluster("{version: 1.0.0}"), &backup_to(&destination));
        let container = &job["spec"]["template"]["spec"]["containers"][0];
        let variables = container["env"].as_array().unwrap().iter();
        let secret = variables.filter(|variable| variable["valueFrom"].is_object());
        let variables = secret.map(|variable| {
            let from = &variable["valueFrom"]["secretKeyRef"];
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            let (name, key) = (text(&variable["name"]), text(&from["key"]));
            format!("{name} from {key} of {}", text(&from["name"]))
        });
        let sources = container["envFrom"].as_array().unwrap().iter();
        let sources = sources.map(|from| {
            let secret = from["secretRef"]["name"].as_str().unwrap();
            format!("variables of {secret}")
        });
        let lines = [arguments(&job)]
            .into_iter()
            .chain(variables)
            .chain(sources);
        let lines: Vec<_> = lines.collect();
        lines.join("\n")
    };
    let store =
        json!({ "bucket": "backups", "region": "eu-central-1", "credentialsSecretName": "own" });
    expect![[r#"
        remove
        --place=s3://backups/monday-6f1c2a3b.db.gz
        --region=eu-central-1
        AWS_ACCESS_KEY_ID from accessKeyId of own
        AWS_SECRET_ACCESS_KEY from secretAccessKey of own
        variables of own"#]]
    .assert_eq(&describe(json!({ "s3": store })));
    let store = json!({
        "bucket": "backups",
        "serverSideEncryption": "aws:kms",
        "kmsKeyId": "alias/backups",
        "serviceAccountName": "archive",
    });
    expect![[r#"
        remove
        --place=s3://backups/monday-6f1c2a3b.db.gz
        --own-identity
        --encryption=aws:kms
        --kms-key=alias/backups"#]]
    .assert_eq(&describe(json!({ "s3": store })));
    let store = json!({ "bucket": "backups", "credentialsSecretName": "own" });
    expect![[r#"
        remove
        --place=gs://backups/monday-6f1c2a3b.db.gz
        GOOGLE_SERVICE_ACCOUNT_KEY from serviceAccountKey of own
        variables of own"#]]
    .assert_eq(&describe(json!({ "gcs": store })));
    let store = json!({
        "account": "shop",
        "container": "backups",
        "endpoint": "https://shop.blob.core.chinacloudapi.cn",
        "credentialsSecretName": "own",
    });
    expect![[r#"
        remove
        --place=azure://shop/backups/monday-6f1c2a3b.db.gz
        --endpoint=https://shop.blob.core.chinacloudapi.cn
        AZURE_STORAGE_ACCOUNT_KEY from accountKey of own
        variables of own"#]]
    .assert_eq(&describe(json!({ "azure": store })));
}

#[test]
fn pods_use_the_proxy_of_the_members() {
    let env = "[{name: HTTPS_PROXY, value: 'http://proxy:3128'}, {name: no_proxy, value: .shop}, {name: TZ, value: UTC}]";
    let cluster = cluster(&format!("{{version: 1.0.0, pod: {{env: {env}}}}}"));
    let job = remove(&cluster, &backup_on_claim());
    check_round_trip::<Job>(&job);
    let container = &job["spec"]["template"]["spec"]["containers"][0];
    let names = names(&container["env"]);
    assert_eq!(
        names,
        ["HTTPS_PROXY", "no_proxy", "METASTORE_WITHOUT_CHANGES"]
    );
}

/// Otherwise policies and quotas that the members satisfy would block every backup.
#[test]
fn pods_have_the_labels_annotations_and_limits_of_the_members() {
    let job = |spec: &str| {
        let cluster = cluster(&format!("{{version: 1.0.0, {spec}}}"));
        let backup = backup_on_claim();
        let job = save(&cluster, &backup, &["orders-0".to_owned()]);
        check_round_trip::<Job>(&job);
        job
    };
    // Kubernetes sets the label `job-name` itself, and there is no container `metastore`.
    let labels = "{team: shop, job-name: orders, batch.kubernetes.io/job-name: orders}";
    let apparmor = "container.apparmor.security.beta.kubernetes.io/metastore: runtime/default";
    let annotations = format!("{{example.com/contact: shop, {apparmor}}}");
    let labelled = job(&format!(
        "pod: {{labels: {labels}, annotations: {annotations}}}"
    ));
    assert_eq!(labelled["spec"]["selector"], Value::Null);
    let metadata = &labelled["spec"]["template"]["metadata"];
    let names = |value: &Value| -> Vec<String> {
        let fields = value.as_object().unwrap();
        let mut names: Vec<_> = fields.keys().cloned().collect();
        names.sort_unstable();
        names
    };
    assert_eq!(metadata["labels"]["team"], "shop");
    assert_eq!(
        names(&metadata["labels"]),
        ["app.kubernetes.io/name", "metastore.io/backups", "team"]
    );
    assert_eq!(names(&metadata["annotations"]), ["example.com/contact"]);
    // Otherwise a Service that selects `team: shop` would send requests to it.
    let gates = &labelled["spec"]["template"]["spec"]["readinessGates"];
    assert_eq!(gates.as_array().map(Vec::len), Some(1));

    let check_limit = |limit: &str, expected: Value| {
        let job = job(&format!("resources: {{limits: {{{limit}}}}}"));
        let pod = &job["spec"]["template"]["spec"];
        for container in [&pod["initContainers"][0], &pod["containers"][0]] {
            assert_eq!(container["resources"]["limits"], expected, "{limit}");
        }
    };
    check_limit("memory: 2Gi", json!({ "memory": "2Gi" }));
    // A backup can need more than a small member.
    check_limit("memory: 64Mi", json!({ "memory": "512Mi" }));
    check_limit("cpu: '2'", json!({ "cpu": "2" }));
}

#[test]
fn pods_use_the_service_account_without_a_kubernetes_token() {
    let store = json!({
        "bucket": "backups",
        "endpoint": "https://s3.example.com",
        "caSecretName": "authority",
        "virtualHostedStyle": true,
        "serviceAccountName": "archive",
    });
    let backup = backup_to(&json!({ "s3": store }));
    let job = save_job(&backup);
    check_round_trip::<Job>(&job);
    expect![[r#"
        verify
        --place=s3://backups/monday-6f1c2a3b.db.gz
        --own-identity
        --endpoint=https://s3.example.com
        --authorities=/etc/metastore/authorities/ca.crt
        --virtual-hosted-style"#]]
    .assert_eq(&arguments(&job));
    let template = &job["spec"]["template"];
    let pod = &template["spec"];
    assert_eq!(pod["serviceAccountName"], "archive");
    assert_eq!(pod["automountServiceAccountToken"], false);
    // Azure requires this label.
    let label = &template["metadata"]["labels"]["azure.workload.identity/use"];
    assert_eq!(label, "true");
    let volumes = pod["volumes"].as_array().unwrap();
    let is_ca_volume = |volume: &Value| volume["secret"]["secretName"] == "authority";
    assert!(volumes.iter().any(is_ca_volume), "{volumes:?}");
}

#[test]
fn only_the_container_that_connects_to_members_has_a_certificate() {
    let backup = backup_on_claim();
    let job = save_job(&backup);
    let pod = &job["spec"]["template"]["spec"];
    assert_eq!(
        names(&pod["initContainers"][0]["volumeMounts"]),
        ["scratch", "backups", "operator"]
    );
    assert_eq!(
        names(&pod["containers"][0]["volumeMounts"]),
        ["scratch", "backups"]
    );
}

fn check_conditions(job: &BackupJob, expected: Expect) {
    let updates = conditions(job, Verification::Requested);
    let line =
        |update: &ConditionUpdate| format!("{} {}", update.condition.name(), summary(update));
    let lines = updates.iter().map(line);
    expected.assert_eq(&lines.collect::<Vec<_>>().join("\n"));
}

#[test]
fn a_failure_is_final_when_the_job_is() {
    let mut job = BackupJob::default();
    check_conditions(
        &job,
        expect![[r#"
            Succeeded None BackingUp: A backup is being written or verified.
            Verified None BackingUp: A backup is being written or verified."#]],
    );
    terminate(&mut job, SAVE_CONTAINER, false, "no bucket");
    check_conditions(
        &job,
        expect![[r#"
            Succeeded None BackingUp: retrying after an error: no bucket
            Verified None BackingUp: A backup is being written or verified."#]],
    );
    job.result = Some(Err("BackoffLimitExceeded".into()));
    check_conditions(
        &job,
        expect!["Succeeded Some(false) BackupFailed: no bucket"],
    );
    terminate(&mut job, SAVE_CONTAINER, true, "{}");
    terminate(&mut job, VERIFY_CONTAINER, false, "another hash");
    check_conditions(
        &job,
        expect![[r#"
            Succeeded Some(true) AsWanted: the backup is written
            Verified Some(false) BackupFailed: another hash"#]],
    );
}

#[test]
fn a_backup_without_a_comparable_hash_is_valid() {
    let mut job = BackupJob::default();
    terminate(&mut job, SAVE_CONTAINER, true, "{}");
    let unproven = r#"{"unproven":"forgotten"}"#;
    terminate(&mut job, VERIFY_CONTAINER, true, unproven);
    job.result = Some(Ok(()));
    check_conditions(
        &job,
        expect![[r#"
            Succeeded Some(true) AsWanted: the backup is written
            Verified None Unproven: forgotten"#]],
    );
    let succeeded = |verified: &str| {
        let conditions = [
            stored_condition("Succeeded", "True"),
            stored_condition("Verified", verified),
        ];
        let status = json!({ "completedAt": "1970-01-01T02:00:00Z", "conditions": conditions });
        has_succeeded(serde_json::from_value(status).ok().as_ref())
    };
    assert_eq!(succeeded("Unknown"), Some(true));
    assert_eq!(succeeded("False"), Some(false));
}

#[test]
fn times_are_those_of_cron_in_utc() {
    let at = |hour: i64, minute: i64| hour * 3600 + minute * 60;
    assert_eq!(next("0 */6 * * *", at(0, 0)).unwrap(), at(6, 0));
    assert_eq!(next("0 */6 * * *", at(5, 59)).unwrap(), at(6, 0));
    assert_eq!(next("30 3 * * *", at(3, 30)).unwrap(), DAY + at(3, 30));
    // January 1, 1970 was a Thursday.
    assert_eq!(next("0 0 * * 6", 0).unwrap(), 2 * DAY);
    assert!(next("every day", 0).is_err());
    assert!(next("0 0 30 2 *", 0).is_err());
}

#[test]
fn the_backup_deadline_allows_one_failed_backup() {
    // Every night at three; the last backup was completed at four.
    let four = 4 * 3600;
    assert_eq!(deadline("0 3 * * *", four), Some(2 * DAY + four));
    // No backup is expected on the two days between Friday and Monday; January 1, 1970 was a Thursday.
    let friday = DAY + four;
    assert_eq!(deadline("0 3 * * 1-5", friday), Some(5 * DAY + four));
    assert_eq!(deadline("0 0 30 2 *", 0), None);
}

fn on_day(name: &str, day: i64, succeeded: Option<bool>) -> ScheduledBackup {
    scheduled(name, day * DAY, succeeded)
}

/// Checks which backups have expired on the hundredth day.
fn check_expired(backups: &[ScheduledBackup], count: i32, days: Option<i32>, expected: Expect) {
    let retention = BackupRetention {
        count,
        days,
        ..BackupRetention::default()
    };
    let expired = expired(backups, &retention, 100 * DAY);
    let names: Vec<_> = expired.iter().map(|backup| backup.name.as_str()).collect();
    expected.assert_eq(&names.join(" "));
}

#[test]
fn the_newest_successful_backup_is_retained_at_any_age() {
    let backups = [
        on_day("a", 1, Some(true)),
        on_day("b", 2, Some(false)),
        on_day("c", 3, Some(true)),
        on_day("d", 4, Some(true)),
        on_day("e", 5, Some(false)),
        on_day("f", 6, None),
    ];
    check_expired(&backups, 14, None, expect!["b"]);
    check_expired(&backups, 2, None, expect!["a b"]);
    check_expired(&backups, 1, None, expect!["c a b"]);
    check_expired(&backups, 14, Some(7), expect!["c a b"]);
    check_expired(&backups, 14, Some(98), expect!["a b"]);
    check_expired(&[on_day("b", 2, Some(false))], 1, Some(1), expect![""]);
}

#[test]
fn replacement_backups_do_not_displace_scheduled_ones() {
    let replacement = |name: &str, day: i64| ScheduledBackup {
        replacement: 1,
        ..on_day(name, day, Some(true))
    };
    let mut backups = vec![
        on_day("a", 1, Some(true)),
        replacement("b", 2),
        on_day("c", 3, Some(true)),
        replacement("d", 4),
        replacement("e", 5),
        replacement("f", 6),
    ];
    check_expired(&backups, 2, None, expect!["d b"]);
    check_expired(&backups, 2, Some(96), expect!["d c b a"]);
    // After the next scheduled backup the first replacement expires, and so do the backups before the second one.
    backups.push(on_day("g", 7, Some(true)));
    check_expired(&backups, 2, None, expect!["d b a"]);
    backups.push(on_day("h", 8, Some(true)));
    check_expired(&backups, 2, None, expect!["f e d c b a"]);
    // The newest backup is retained in any case.
    check_expired(&[replacement("b", 2)], 2, Some(1), expect![""]);
}

/// Checks which backups remain after a hundred days with two backups each.
fn check_retained(retention: &BackupRetention, expected: Expect) {
    let last: Timestamp = "2027-01-05T15:00:00Z".parse().unwrap();
    let mut retained: Vec<ScheduledBackup> = Vec::new();
    for earlier in (0..200).rev() {
        let now = last.as_second() - earlier * DAY / 2;
        retained.push(ScheduledBackup {
            started_at: now,
            ..on_day("", 0, Some(true))
        });
        let outdated = expired(&retained, retention, now);
        let outdated: Vec<_> = outdated.iter().map(|backup| backup.started_at).collect();
        retained.retain(|backup| !outdated.contains(&backup.started_at));
    }
    let times = retained
        .iter()
        .map(|backup| Timestamp::from_second(backup.started_at));
    let times: Vec<_> = times.map(|time| time.unwrap().to_string()).collect();
    expected.assert_eq(&times.join("\n"));
}

#[test]
fn backups_are_retained_by_hour_day_week_and_month() {
    let mut retention = BackupRetention {
        count: 1,
        hourly: Some(2),
        daily: Some(3),
        weekly: Some(3),
        monthly: Some(3),
        days: None,
    };
    check_retained(
        &retention,
        expect![[r#"
            2026-11-30T15:00:00Z
            2026-12-27T15:00:00Z
            2026-12-31T15:00:00Z
            2027-01-03T15:00:00Z
            2027-01-04T15:00:00Z
            2027-01-05T03:00:00Z
            2027-01-05T15:00:00Z"#]],
    );
    // The maximum age applies in any case.
    retention.days = Some(7);
    check_retained(
        &retention,
        expect![[r#"
            2026-12-31T15:00:00Z
            2027-01-03T15:00:00Z
            2027-01-04T15:00:00Z
            2027-01-05T03:00:00Z
            2027-01-05T15:00:00Z"#]],
    );
}

#[test]
fn the_last_completed_backup_determines_the_condition() {
    let status = |results: &[Option<bool>]| {
        let days = (1..).zip(results);
        let backups: Vec<_> = days
            .map(|(day, result)| on_day("a", day, *result))
            .collect();
        schedule_condition(&backups, 100 * DAY).status
    };
    assert_eq!(status(&[None]), None);
    assert_eq!(status(&[Some(false), Some(true)]), Some(true));
    assert_eq!(status(&[Some(true), Some(false)]), Some(false));
    let cluster_status = |states: &[Option<bool>]| {
        let schedules: Vec<_> = states
            .iter()
            .map(|status| ScheduleHealth {
                name: "daily".into(),
                status: *status,
                message: String::new(),
            })
            .collect();
        cluster_backup_condition(&schedules).map(|condition| condition.status)
    };
    assert_eq!(cluster_status(&[]), None);
    assert_eq!(cluster_status(&[Some(true), None]), Some(None));
    assert_eq!(
        cluster_status(&[Some(true), None, Some(false)]),
        Some(Some(false))
    );
    assert_eq!(cluster_status(&[Some(true), Some(true)]), Some(Some(true)));
}

#[test]
fn the_cause_of_a_failed_backup_reaches_the_condition_of_its_cluster() {
    let failed = json!({ "conditions": [{
        "type": "Succeeded", "status": "False", "reason": "BackupFailed",
        "message": "No space left on device", "lastTransitionTime": "1970-01-01T00:10:00Z",
    }]});
    let status = serde_json::from_value(failed).unwrap();
    let backup = ScheduledBackup {
        failure: failure_message(&status).map(str::to_owned),
        ..scheduled("daily-1", 0, Some(false))
    };
    let of_schedule = schedule_condition(&[backup], 0);
    let schedules = ["daily", "hourly"].map(|name| ScheduleHealth {
        name: name.into(),
        status: of_schedule.status,
        message: of_schedule.message.clone(),
    });
    expect![
        "schedule daily: daily-1 failed: No space left on device; also see the schedule hourly"
    ]
    .assert_eq(&cluster_backup_condition(&schedules).unwrap().message);
}

#[test]
fn a_stalled_backup_is_reported_before_it_fails() {
    let status = |status: Value| BackupPhase::of(serde_json::from_value(status).ok().as_ref());
    let condition = |type_: &str, status: &str, message: &str| {
        json!({
            "type": type_, "status": status, "reason": "X", "message": message,
            "lastTransitionTime": "1970-01-01T00:10:00Z",
        })
    };
    let started_at = "1970-01-01T00:05:00Z";
    let blocked = condition("Succeeded", "Unknown", "no secret s3");
    let pending = status(json!({ "startedAt": started_at, "conditions": [blocked] }));
    let verifying = [
        condition("Succeeded", "True", ""),
        condition("Verified", "Unknown", "it is compared"),
    ];
    let verifying = status(json!({ "startedAt": started_at, "conditions": verifying }));
    let after_outage = verifying.clone().observed_since(9000);
    assert!(matches!(
        after_outage,
        BackupPhase::Running { since: 9000, .. }
    ));
    // The backup waits for a hibernated cluster.
    let hibernated = status(json!({ "conditions": [condition("Succeeded", "Unknown", "")] }));
    let slow = status(json!({ "startedAt": started_at, "completedAt": "1970-01-01T01:05:00Z" }));

    let condition_after = |minutes: i64, last: &BackupPhase, previous: &BackupPhase| {
        let backup = |name: &str, succeeded, progress: &BackupPhase| ScheduledBackup {
            progress: progress.clone(),
            ..on_day(name, 0, succeeded)
        };
        let all = [backup("a", Some(true), previous), backup("b", None, last)];
        let condition = schedule_condition(&all, minutes * 60);
        format!("{:?} {}", condition.status, condition.message)
    };
    let (success, fast) = ("Some(true) a succeeded", BackupPhase::Finished(60));
    assert_eq!(condition_after(34, &pending, &fast), success);
    expect!["Some(false) b has made no progress for 30 minutes: no secret s3"]
        .assert_eq(&condition_after(35, &pending, &fast));
    assert_eq!(condition_after(39, &verifying, &fast), success);
    expect!["Some(false) b has made no progress for 30 minutes: it is compared"]
        .assert_eq(&condition_after(40, &verifying, &fast));
    assert_eq!(condition_after(600, &hibernated, &fast), success);
    // The last backup took an hour.
    assert_eq!(condition_after(124, &pending, &slow), success);
    expect!["Some(false) b has made no progress for 120 minutes: no secret s3"]
        .assert_eq(&condition_after(125, &pending, &slow));
}
