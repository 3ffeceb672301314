//! The operator's Jobs: with sidecars, in managed namespaces, and after a mistake in a spec.

use expect_test::expect;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Pod;
use metastore_crd::MetaStoreBackup;
use metastore_plan::backup::change_archive::{archive_condition, needs_new_job};
use metastore_plan::backup::job::{AfterFailure, RESULTS_ANNOTATION};
use metastore_plan::backup::{Verification, conditions, is_restorable, status_for_spec};
use metastore_plan::build::backup_jobs::{
    change_archive_job, copy_job, migration_objects, needs_member_resources, remove, restore, save,
    with_member_resources,
};
use metastore_plan::{
    BackupJob, ClusterObject, JobAction, JobInputs, ObservedCluster, Reason, Step,
    TemplateRevision, plan, reason_details,
};
use serde_json::{Value, json};

use crate::checks::check_observed;
use crate::common::{archive, cluster};
use crate::fixtures::{STABLE, source, stored_condition};
use crate::in_place_restore::with_progress;
use crate::tasks::check_task;
use crate::text::{RESTORED, observed};

const MISSING_CLAIM: &str = "persistentvolumeclaim \"backups\" not found.";

fn backup(generation: i64, status: &Value) -> MetaStoreBackup {
    let metadata = json!({ "name": "monday", "uid": "6f1c2a3b", "generation": generation });
    let spec =
        json!({ "clusterName": "orders", "destination": { "claim": { "name": "backups" } } });
    serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
}

fn save_job() -> Value {
    save(
        &cluster(RESTORED),
        &backup(1, &Value::Null),
        &["orders-0".into()],
    )
}

fn restore_job(cluster: &ClusterObject) -> Value {
    let restored = self::cluster(RESTORED);
    let [_, job] = restore(cluster, source(&restored), &archive(), "keeper");
    job
}

/// Returns a Job of each kind that has a pod of its own.
fn all_jobs(cluster: &ClusterObject) -> [Value; 6] {
    let (backup, members) = (backup(1, &Value::Null), ["orders-0".to_owned()]);
    let etcd = serde_yaml::from_str("{endpoints: ['http://etcd:2379']}").unwrap();
    let [_, migration] = migration_objects(cluster, &etcd, "keeper");
    [
        save(cluster, &backup, &members),
        copy_job(cluster, &backup, &archive()),
        remove(cluster, &backup),
        change_archive_job(cluster, &backup, &members, 7),
        restore_job(cluster),
        migration,
    ]
}

fn exited(code: i32, message: &str) -> Value {
    json!({ "terminated": { "exitCode": code, "reason": "Error", "message": message } })
}

fn running() -> Value {
    json!({ "running": {} })
}

/// Returns the running pod of a Job. Its init containers have succeeded, and its main container has the state `main`.
fn pod(job: &Value, main: &Value, has_sidecar: bool) -> Pod {
    let mut spec = job["spec"]["template"]["spec"].clone();
    let status = |name: &Value, state: &Value| {
        let ready = *state == running();
        json!({ "name": name, "state": state, "ready": ready, "image": "", "imageID": "", "restartCount": 0 })
    };
    let first = spec["initContainers"].as_array().unwrap().iter();
    let first: Vec<_> = first
        .map(|init| status(&init["name"], &exited(0, "done")))
        .collect();
    let mut statuses = vec![status(&spec["containers"][0]["name"], main)];
    if has_sidecar {
        spec["containers"]
            .as_array_mut()
            .unwrap()
            .insert(0, json!({ "name": "mesh" }));
        statuses.insert(0, status(&json!("mesh"), &running()));
    }
    let status = json!({ "phase": "Running", "initContainerStatuses": first, "containerStatuses": statuses });
    serde_json::from_value(json!({ "metadata": { "name": "pod" }, "spec": spec, "status": status }))
        .unwrap()
}

fn state(job: &Value, pods: &[Pod]) -> BackupJob {
    BackupJob::new(&serde_json::from_value::<Job>(job.clone()).unwrap(), pods)
}

fn ended(job: &Value, condition: &str) -> Value {
    let mut job = job.clone();
    job["status"] =
        json!({ "conditions": [{ "type": condition, "status": "True", "message": "too late" }] });
    job
}

fn blocked(job: &Value) -> BackupJob {
    let mut state = state(job, &[]);
    state.set_pending_cause(MISSING_CLAIM);
    state
}

fn action(job: &BackupJob, desired: &JobInputs) -> Option<JobAction> {
    Some(job.next_change(desired, AfterFailure::Keep)?.action)
}

#[test]
fn a_new_job_continues_the_archive_when_the_node_of_its_pod_fails() {
    let (cluster, members) = (cluster(RESTORED), ["orders-0".to_owned()]);
    let job = change_archive_job(&cluster, &backup(1, &Value::Null), &members, 7);
    let with_readiness = |status: &str, reason: Option<&str>| {
        let conditions = json!([
            { "type": "Ready", "status": status, "reason": reason },
            { "type": "ContainersReady", "status": "True" },
        ]);
        let mut pod = pod(&job, &running(), false);
        pod.status.as_mut().unwrap().conditions = serde_json::from_value(conditions).unwrap();
        pod
    };
    let ready = with_readiness("True", None);
    let gated = with_readiness("False", Some("ReadinessGatesNotReady"));
    let mut evicted = gated.clone();
    evicted.metadata.deletion_timestamp = serde_yaml::from_str("'1970-01-01T01:00:00Z'").unwrap();
    for (pods, is_continuous, is_replaced) in [
        (vec![], None, false),
        (vec![ready.clone()], Some(true), false),
        (vec![gated], Some(true), false),
        (vec![with_readiness("False", None)], None, true),
        (vec![evicted.clone()], None, true),
        (vec![evicted.clone(), ready], Some(true), false),
    ] {
        let state = state(&job, &pods);
        assert_eq!(archive_condition(&state).status, is_continuous, "{state:?}");
        assert_eq!(needs_new_job(&state), is_replaced, "{state:?}");
    }
    assert!(!needs_new_job(&state(&ended(&job, "Complete"), &[evicted])));
}

#[test]
fn a_job_ends_with_its_conditions_and_reports_its_containers() {
    let job = save_job();
    assert_eq!(state(&ended(&job, "Suspended"), &[]).result, None);
    assert_eq!(state(&ended(&job, "Complete"), &[]).result, Some(Ok(())));
    let failed = state(
        &ended(&job, "Failed"),
        &[pod(&job, &exited(137, "\n"), false)],
    );
    assert_eq!(failed.result, Some(Err("too late".into())));
    expect![[r#"{"save":{"message":"done","succeeded":true},"verify":{"message":"Error (exit code 137)","succeeded":false}}"#]]
        .assert_eq(&{
            let mut results = json!(failed.container_results);
            results.sort_all_objects();
            results.to_string()
        });
}

#[test]
fn every_job_succeeds_despite_a_sidecar_and_keeps_its_results_when_it_is_stopped() {
    for mut job in all_jobs(&cluster(RESTORED)) {
        let alone = state(&job, &[pod(&job, &exited(0, "right"), false)]);
        assert_eq!(action(&alone, &alone.inputs), None);
        let lingering = state(&job, &[pod(&job, &exited(0, "right"), true)]);
        assert_eq!(lingering.result, Some(Ok(())));
        let Some(JobAction::Suspend { results }) = action(&lingering, &lingering.inputs) else {
            panic!("{} keeps its claim", lingering.name);
        };
        job["metadata"]["annotations"][RESULTS_ANNOTATION] = json!(results);
        let stopped = state(&job, &[]);
        assert_eq!(stopped.result, Some(Ok(())));
        assert_eq!(stopped.container_results, alone.container_results);
        assert_eq!(action(&stopped, &stopped.inputs), None);
    }
}

#[test]
fn a_failed_attempt_ends_despite_a_sidecar() {
    for job in all_jobs(&cluster(RESTORED)) {
        let mut pods = [pod(&job, &exited(1, "no bucket"), true)];
        let failed = state(&job, &pods);
        assert_eq!(failed.retried_error(), Some("no bucket"));
        // The kubelet restarts the container that archives changes.
        let expected = (!failed.name.starts_with("changes-"))
            .then(|| JobAction::FailPod { pod: "pod".into() });
        assert_eq!(action(&failed, &failed.inputs), expected);
        pods[0].spec.as_mut().unwrap().active_deadline_seconds = Some(1);
        assert_eq!(action(&state(&job, &pods), &failed.inputs), None);
    }
}

/// With `pod.labels` the pod has a readiness gate that never opens.
#[test]
fn a_job_is_ready_with_its_own_container() {
    let [_, _, _, job, ..] = all_jobs(&cluster("{version: 1.0.0, pod: {labels: {team: shop}}}"));
    assert!(state(&job, &[pod(&job, &running(), true)]).is_ready);
    assert!(!state(&job, &[pod(&job, &exited(1, "no bucket"), true)]).is_ready);
}

#[test]
fn every_job_that_cannot_start_is_replaced_when_the_cluster_is_corrected() {
    let corrected = JobInputs::for_cluster(&cluster("{version: 1.0.0}"));
    for mistake in [
        "image: misspelt",
        "resources: {limits: {cpu: '900'}}",
        "scheduling: {nodeSelector: {disk: sdd}}",
        "scheduling: {priorityClassName: missing}",
        "pod: {imagePullSecrets: [{name: missing}]}",
    ] {
        for job in all_jobs(&cluster(&format!("{{version: 1.0.0, {mistake}}}"))) {
            let waiting = blocked(&job);
            let desired = JobInputs {
                request: waiting.inputs.request.clone(),
                ..corrected.clone()
            };
            assert_eq!(action(&waiting, &waiting.inputs), None);
            assert_eq!(
                action(&waiting, &desired),
                Some(JobAction::Delete),
                "{mistake}"
            );
            let no_image = json!({ "waiting": { "reason": "ImagePullBackOff" } });
            let after = |main: &Value| action(&state(&job, &[pod(&job, main, false)]), &desired);
            assert_eq!(after(&no_image), Some(JobAction::Delete));
            assert_eq!(
                after(&json!({ "waiting": { "reason": "PodInitializing" } })).is_none(),
                job["spec"]["template"]["spec"]["initContainers"] != json!([])
            );
            assert_eq!(after(&running()), None);
            assert_eq!(after(&exited(0, "right")), None);
        }
    }
}

#[test]
fn a_waiting_backup_names_the_cause_and_starts_again_when_it_is_corrected() {
    let job = save_job();
    let waiting = &conditions(&blocked(&job), Verification::Skipped)[0];
    assert_eq!((waiting.status, waiting.reason), (None, Reason::JobBlocked));
    expect![[r#"the Job backup-6f1c2a3b cannot start: persistentvolumeclaim "backups" not found. Provide what is missing, or correct the spec"#]]
        .assert_eq(&waiting.message);

    let failed = json!({ "observedGeneration": 1, "completedAt": "2026-01-01T00:00:00Z" });
    let inputs =
        |generation| JobInputs::for_backup(Some(&cluster(RESTORED)), &backup(generation, &failed));
    // Otherwise the status would name a file that this Job has written to the former destination.
    for job in [
        blocked(&job),
        state(&job, &[pod(&job, &running(), false)]),
        state(&ended(&job, "Complete"), &[]),
    ] {
        assert_eq!(action(&job, &inputs(1)), None);
        assert_eq!(action(&job, &inputs(2)), Some(JobAction::Delete));
    }
    assert!(status_for_spec(&backup(1, &failed)).completed_at.is_some());
    assert!(status_for_spec(&backup(2, &failed)).completed_at.is_none());
}

#[test]
fn a_backup_that_has_succeeded_can_be_restored_unless_it_fails_its_verification() {
    let check = |succeeded: &str, verified: &str| {
        let conditions = [
            stored_condition("Succeeded", succeeded),
            stored_condition("Verified", verified),
        ];
        let backup = backup(1, &json!({ "conditions": conditions }));
        is_restorable(backup.status.as_ref())
    };
    assert!(check("True", "True") && check("True", "Unknown"));
    assert!(!check("True", "False") && !check("Unknown", "Unknown"));
}

/// Returns a new cluster with the Job that restores its data.
fn restoring(progress: &str, job: impl Fn(&Value) -> BackupJob) -> ObservedCluster {
    let mut observed = observed(&format!("replicas 3 no-set backup={progress}; 0 no-pod"));
    observed.restore_jobs = vec![job(&restore_job(&observed.cluster))];
    observed
}

fn describe(observed: &ObservedCluster) -> String {
    plan(observed).step.description(observed)
}

#[test]
fn a_waiting_restore_names_the_cause() {
    let waiting = restoring("running", blocked);
    check_observed(&waiting, expect!["(JobBlocked)"]);
    expect![[r#"the Job orders-restore cannot start: persistentvolumeclaim "backups" not found. Provide what is missing, or correct the spec"#]]
        .assert_eq(&reason_details(&waiting, Reason::JobBlocked).unwrap());
    let retrying = restoring("running", |job| {
        state(job, &[pod(job, &exited(1, "no bucket"), false)])
    });
    expect!["retrying after an error: no bucket"]
        .assert_eq(&reason_details(&retrying, Reason::Restoring).unwrap());

    let mut in_place = with_progress(STABLE, "running", "ready");
    let mut job = restore_job(&in_place.cluster);
    job["metadata"]["name"] = json!("trial-1");
    in_place.restore_jobs = vec![blocked(&job)];
    in_place.restore_jobs[0].inputs = JobInputs::for_cluster(&in_place.cluster);
    check_task(
        &in_place,
        expect!["(AsWanted)"],
        expect![[
            r#"None JobBlocked: the Job trial-1 cannot start: persistentvolumeclaim "backups" not found. Provide what is missing, or correct the spec of the cluster. If the task names a wrong source, delete the task"#
        ]],
    );
    in_place.cluster.spec.image = Some("corrected".into());
    expect!["replacing the Job trial-1, because the spec or a volume has changed"]
        .assert_eq(&describe(&in_place));
}

#[test]
fn a_restore_starts_again_when_its_source_is_corrected() {
    let failed = || restoring("failed", |job| state(&ended(job, "Failed"), &[]));
    let done = restoring("done", |job| state(&ended(job, "Complete"), &[]));
    let replaced = "replacing the Job orders-restore, because the spec or a volume has changed";
    for mut observed in [restoring("running", blocked), failed(), done] {
        let former = restore_job(&observed.cluster);
        assert_ne!(describe(&observed), replaced);
        observed.cluster.spec.bootstrap =
            cluster("{version: 1.0.0, bootstrap: {restore: {backupName: friday}}}")
                .spec
                .bootstrap;
        assert_eq!(describe(&observed), replaced);
        let marker =
            |job: &Value| job["spec"]["template"]["spec"]["containers"][0]["args"][1].clone();
        assert_ne!(marker(&former), marker(&restore_job(&observed.cluster)));
    }
    let mut observed = failed();
    observed.cluster.spec.image = Some("corrected".into());
    assert_eq!(describe(&observed), replaced);
    let mut observed = failed();
    observed.cluster.spec.storage.size = "16Gi".into();
    assert_eq!(describe(&observed), replaced);
}

#[test]
fn a_restore_starts_again_when_its_claim_was_deleted_for_a_corrected_class() {
    let mut observed = restoring("running", blocked);
    observed.claims.clear();
    expect!["replacing the Job orders-restore, because the spec or a volume has changed"]
        .assert_eq(&describe(&observed));
}

#[test]
fn the_working_job_of_an_earlier_operator_continues() {
    let mut observed = restoring("running", |job| state(job, &[pod(job, &running(), false)]));
    observed.restore_jobs[0].inputs = JobInputs::default();
    assert_eq!(plan(&observed).step, Step::NoOp);
}

#[test]
fn a_sidecar_is_stopped_before_the_member_needs_the_restored_volume() {
    let observed = restoring("done", |job| {
        state(job, &[pod(job, &exited(0, "new-0"), true)])
    });
    expect!["stopping the Job orders-restore, which has succeeded but has a sidecar"]
        .assert_eq(&describe(&observed));
}

#[test]
fn a_restore_reports_the_files_that_its_search_has_skipped() {
    let mut observed = restoring("done", |job| state(&ended(job, "Complete"), &[]));
    let found =
        json!({ "find": { "succeeded": true, "message": "friday.db.gz\nskipped monday.db.gz" } });
    observed.restore_jobs[0].container_results = serde_json::from_value(found).unwrap();
    assert_eq!(
        observed.restore_jobs[0].found_backup().unwrap().0,
        "friday.db.gz"
    );
    observed.selected_backup = Some("claim://backups/friday.db.gz".into());
    for message in [
        describe(&observed),
        reason_details(&observed, Reason::Restoring).unwrap(),
    ] {
        assert!(message.ends_with("; skipped monday.db.gz"), "{message}");
    }
}

#[test]
fn all_containers_of_all_jobs_follow_the_resources_of_the_spec() {
    let amounts = json!({ "cpu": "2", "memory": "4Gi" });
    let resources = json!({ "requests": amounts, "limits": amounts });
    let mut cluster = cluster(&format!("{{version: 1.0.0, resources: {resources}}}"));
    cluster.template_revision = TemplateRevision::FixedInitResources;
    let containers = |job: &Value| {
        let lists = ["initContainers", "containers"]
            .map(|list| job["spec"]["template"]["spec"][list].clone());
        lists
            .into_iter()
            .flat_map(|list| list.as_array().unwrap().clone())
    };
    for job in all_jobs(&cluster) {
        for container in containers(&job) {
            assert_eq!(container["resources"]["limits"], amounts, "{container}");
            assert_eq!(container["resources"]["requests"]["memory"], "128Mi");
        }
        for container in containers(&with_member_resources(&cluster, &job)) {
            assert_eq!(container["resources"], resources, "{container}");
        }
    }
}

#[test]
fn a_job_has_the_resources_of_the_members_if_only_those_are_admitted() {
    let (minimum, account) = (
        "minimum cpu usage per Container is 200m",
        "serviceaccount not found",
    );
    assert!(needs_member_resources(minimum, None));
    assert!(needs_member_resources(
        minimum,
        Some("exceeded quota: team")
    ));
    assert!(needs_member_resources(minimum, Some(account)));
    assert!(!needs_member_resources(account, Some(account)));
    assert!(!needs_member_resources(
        "exceeded quota: requested 100m",
        Some("exceeded quota: requested 2")
    ));
}
