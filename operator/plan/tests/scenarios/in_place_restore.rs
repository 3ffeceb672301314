//! In-place restores, requested by a task.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use metastore_crd::{ConditionType, MetaStoreTask};
use metastore_plan::build::backup_jobs::{restore_job, restore_trial_job};
use metastore_plan::{BackupJob, InPlaceRestore, JobInputs, ObservedCluster};

use crate::checks::{check_observed, check_round_trip, check_table, find_condition, next_step};
use crate::common::archive;
use crate::fixtures::{STABLE, arguments};
use crate::tasks::{STARTED_AT, check_task, describe_condition, with_task};
use crate::text::{observed, restore_progress};

const TASK: &str = "restore: {source: {backupName: monday}, confirm: 6f1c}";
const STOPPED: &str = "replicas 3 bootstrapped no-quorum set=0; 0 no-pod; 1 no-pod; 2 no-pod";

/// Returns a cluster with this progress of testing and restoring a backup.
pub(crate) fn with_progress(text: &str, trial: &str, prepared: &str) -> ObservedCluster {
    with_jobs(with_task(text, TASK), trial, prepared)
}

pub(crate) fn with_jobs(
    mut observed: ObservedCluster,
    trial: &str,
    prepared: &str,
) -> ObservedCluster {
    observed.in_place_restore = Some(InPlaceRestore {
        trial: restore_progress(trial),
        restoration: restore_progress(prepared),
    });
    observed
}

fn after_trial(text: &str) -> ObservedCluster {
    with_progress(text, "done", "ready")
}

/// Returns a cluster after the status has recorded the restored data.
fn with_recorded_data(text: &str) -> ObservedCluster {
    let mut observed = with_task(text, TASK);
    observed.record.incarnation = STARTED_AT;
    observed
}

fn trial_running() -> Expect {
    expect![
        "None Restoring: a Job tests whether the backup can be restored; no member is stopped for that"
    ]
}

#[test]
fn a_backup_is_tried_while_the_cluster_serves() {
    check_task(
        &with_progress(STABLE, "ready", "ready"),
        expect!["Try { incarnation: 10000 } (Restoring)"],
        trial_running(),
    );
    check_task(
        &with_progress(STABLE, "running", "ready"),
        expect!["(AsWanted)"],
        trial_running(),
    );
}

#[test]
fn a_task_reports_which_backup_was_found() {
    let backup = "claim://backups/monday-6f1c2a3b.db.gz";
    let mut tried = with_progress(STABLE, "running", "ready");
    tried.selected_backup = Some(backup.into());
    check_task(
        &tried,
        expect!["(AsWanted)"],
        expect![
            "None Restoring: a Job tests whether the backup claim://backups/monday-6f1c2a3b.db.gz can be restored; no member is stopped for that"
        ],
    );
    let mut restored =
        with_recorded_data("replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 empty");
    restored.set.as_mut().unwrap().incarnation = STARTED_AT;
    restored.selected_backup = Some(backup.into());
    let condition = describe_condition(&restored, restored.task.as_ref().unwrap());
    expect![
        "Some(true) AsWanted: orders uses the restored data of claim://backups/monday-6f1c2a3b.db.gz; the former data remains as data.before-10000 on each volume that had it"
    ]
    .assert_eq(&condition);
}

#[test]
fn a_backup_that_is_missing_or_damaged_changes_nothing() {
    check_task(
        &with_progress(STABLE, "missing", "missing"),
        expect!["(AsWanted)"],
        expect![
            "Some(false) Refused: the backup does not exist or is incomplete; nothing was changed"
        ],
    );
    check_task(
        &with_progress(STABLE, "failed", "ready"),
        expect!["(AsWanted)"],
        expect![
            "Some(false) RestoreFailed: the backup cannot be restored; nothing was changed: no space left"
        ],
    );
    check_task(
        &with_task(
            STABLE,
            "restore: {source: {backupName: monday}, confirm: other}",
        ),
        expect!["(AsWanted)"],
        expect!["Some(false) Refused: `confirm` is not the uid of orders"],
    );
}

#[test]
fn members_are_stopped_before_the_backup_replaces_their_data() {
    check_task(
        &after_trial(STABLE),
        expect!["Scale { from: 3, to: 0 } (Restoring)"],
        expect!["None Restoring: members are being stopped"],
    );
    check_task(
        &after_trial("replicas 3 bootstrapped no-quorum set=0; 0 terminating; 1 no-pod; 2 no-pod"),
        expect!["(Restoring)"],
        expect!["None Restoring: members are being stopped"],
    );
    let expected = "None Restoring: the backup is being restored on the volume of orders-0";
    for (prepared, step) in [
        (
            "ready",
            expect!["Prepare { incarnation: 10000 } (Restoring)"],
        ),
        ("running", expect!["(Restoring)"]),
        (
            "done",
            expect![[r#"Exchange { incarnation: 10000, volume: "new-0" } (Restoring)"#]],
        ),
    ] {
        let observed = with_progress(STOPPED, "done", prepared);
        check_observed(&observed, step);
        let condition = describe_condition(&observed, observed.task.as_ref().unwrap());
        assert_eq!(condition, expected);
    }
}

#[test]
fn a_recreated_cluster_without_a_quorum_of_volumes_can_restore_a_backup() {
    let recreated = "replicas 3; 0 unready; 1 empty; 2 empty";
    check_task(
        &with_progress(recreated, "ready", "ready"),
        expect!["Try { incarnation: 10000 } (Restoring)"],
        trial_running(),
    );
    check_task(
        &after_trial(recreated),
        expect!["Scale { from: 3, to: 0 } (Restoring)"],
        expect!["None Restoring: members are being stopped"],
    );
    check_task(
        &after_trial("replicas 3 set=0; 0 no-pod; 1 no-pod; 2 no-pod"),
        expect!["Prepare { incarnation: 10000 } (Restoring)"],
        expect!["None Restoring: the backup is being restored on the volume of orders-0"],
    );
}

#[test]
fn a_terminating_claim_is_gone_before_the_restore_creates_a_new_one() {
    check_task(
        &after_trial(
            "replicas 3 bootstrapped no-quorum set=0; 0 no-pod deleted; 1 no-pod; 2 no-pod",
        ),
        expect!["(Restoring)"],
        expect!["None Restoring: the backup is being restored on the volume of orders-0"],
    );
}

#[test]
fn members_return_while_a_pod_on_an_unreachable_node_holds_up_the_restore() {
    check_task(
        &after_trial(
            "replicas 3 bootstrapped no-quorum set=0; 0 no-pod; 1 terminating overdue; 2 no-pod",
        ),
        expect!["Scale { from: 0, to: 3 } (NoQuorum)"],
        expect![
            "None Restoring: waiting until the members can be stopped: the node of orders-1 does not seem to respond; the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume"
        ],
    );
}

/// Returns the next step and the task's message. The Job that restores the backup has the progress `prepared`.
fn step_and_message(cluster: &ObservedCluster, prepared: &str) -> String {
    let mut observed = with_jobs(cluster.clone(), "done", prepared);
    observed.task = with_task(STABLE, TASK).task;
    let job = BackupJob {
        name: "restore-1".into(),
        inputs: JobInputs::for_cluster(&observed.cluster),
        result: (prepared == "done").then_some(Ok(())),
        pending_reason: (prepared == "running").then(|| "the Job cannot start".into()),
        ..BackupJob::default()
    };
    observed.restore_jobs = (prepared != "ready").then_some(job).into_iter().collect();
    let message = describe_condition(&observed, observed.task.as_ref().unwrap());
    format!("{}; {message}", next_step(&observed))
}

#[test]
fn no_member_is_stopped_until_the_cluster_could_start_again() {
    check_table(
        |observed| step_and_message(observed, "ready"),
        expect![[r#"
            // The operator may not read nodes.
            replicas 3 bootstrapped; 0 voter unreachable unknown unschedulable; 1 voter leader; 2 voter
                => (Unschedulable); None Restoring: waiting until the members can be stopped: orders-0 has not mounted its volume, and the conditions of the cluster have the cause. If the volume of orders-0 is permanently lost, `kubectl delete pvc/data-orders-0 pod/orders-0 -n shop --wait=false` replaces it with an empty one
            replicas 3 bootstrapped no-quorum; 0 unknown unschedulable; 1 unknown unschedulable; 2 unready
                => (Unschedulable); None Restoring: waiting until the members can be stopped: orders-0 has not mounted its volume, and the conditions of the cluster have the cause. If the volume of orders-0 is permanently lost, `kubectl delete pvc/data-orders-0 pod/orders-0 -n shop --wait=false` replaces it with an empty one
            replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable node-down remote on=b1; 2 voter
                => (NodeDown); None Restoring: waiting until the members can be stopped: the node of orders-1 does not seem to respond; the unreachable node b1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node b1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
            replicas 3 bootstrapped; 0 voter on=a1; 1 voter leader on=b1; 2 voter on=c1; node a1 cordoned; node b1; node c1
                => (AsWanted); None Restoring: waiting until the members can be stopped: the volume of orders-0 is on the node a1, which is cordoned or tainted (first stop any drain of it, which would finish while no pod runs)
            replicas 3 bootstrapped; 0 unknown unschedulable unbound; 1 voter leader; 2 voter
                => (Unschedulable); None Restoring: waiting until the members can be stopped: orders-0 has not mounted its volume, and the conditions of the cluster have the cause
            // The pods that take its place serve no clients.
            replicas 3 bootstrapped no-quorum; 0 unknown unschedulable unbound; 1 unready; 2 unknown unschedulable
                => Scale { from: 3, to: 0 } (Restoring); None Restoring: members are being stopped
        "#]],
    );
}

#[test]
fn the_status_of_the_cluster_warns_of_a_restore_that_waits() {
    let cluster = observed("replicas 1 bootstrapped; 0 voter leader on=a1; node a1 cordoned");
    let mut observed = with_jobs(cluster, "done", "ready");
    observed.task = with_task(STABLE, TASK).task;
    let progressing = find_condition(&observed, ConditionType::Progressing);
    expect!["The cluster is as the spec requests; an unfinished task can stop all members: see `kubectl get metastoretasks -n shop`"].assert_eq(&progressing.message);
}

#[test]
fn no_member_is_stopped_for_a_backup_on_another_node() {
    let mut observed = observed("replicas 1 bootstrapped; 0 voter leader on=a1; node a1; node b1");
    let mut with_backup_on = |node: &str| {
        observed.nodes.as_mut().unwrap().of_backup = Some(node.into());
        step_and_message(&observed, "ready")
    };
    expect!["Scale { from: 1, to: 0 } (Restoring); None Restoring: members are being stopped"]
        .assert_eq(&with_backup_on("a1"));
    expect!["(AsWanted); Some(false) Refused: the backup is on the node b1 and the volume of orders-0 on a1, so no pod can mount both: copy the backup to a bucket or a shared volume; nothing was changed"].assert_eq(&with_backup_on("b1"));
}

#[test]
fn no_member_is_stopped_before_kubernetes_notices_a_failed_node() {
    let mut observed =
        observed("replicas 3 bootstrapped; 0 voter unreachable; 1 voter leader; 2 voter");
    observed.pods.get_mut(&0).unwrap().is_ready = true;
    expect!["(MemberAway); None Restoring: waiting until the members can be stopped: the node of orders-0 does not seem to respond"].assert_eq(&step_and_message(&observed, "ready"));
}

#[test]
fn a_first_volume_that_was_lost_with_its_node_is_replaced_before_members_are_stopped() {
    check_table(
        |observed| step_and_message(observed, "ready"),
        expect![[r#"
            replicas 3 bootstrapped; 0 voter unreachable unknown unschedulable on=a1; 1 voter leader on=b1; 2 voter on=c1; node b1; node c1
                => Discard { ordinal: 0, claim: "claim-0" } (Restoring); None Restoring: waiting until the members can be stopped: the volume of orders-0 is on the node a1, which is deleted, so it is replaced with an empty one
            replicas 3 bootstrapped no-quorum; 0 unknown unschedulable on=a1; 1 unknown unschedulable on=b1; 2 unknown unschedulable on=c1; node d1
                => Discard { ordinal: 0, claim: "claim-0" } (Restoring); None Restoring: waiting until the members can be stopped: the volume of orders-0 is on the node a1, which is deleted, so it is replaced with an empty one
            replicas 3 bootstrapped no-quorum; 0 empty on=d1; 1 unknown unschedulable on=b1; 2 unknown unschedulable on=c1; node d1
                => Scale { from: 3, to: 0 } (Restoring); None Restoring: members are being stopped
            // The next claim would get no volume, and the machine may return.
            replicas 3 bootstrapped; 0 voter unreachable unknown unschedulable hand-made on=a1; 1 voter leader on=b1; 2 voter on=c1; node b1; node c1
                => (VolumeStranded); None Restoring: waiting until the members can be stopped: the volume of orders-0 is on the node a1, which is deleted. Bring back the node, or create a PersistentVolume of the same class on another one
            // The kubelet may register again.
            replicas 3 bootstrapped no-quorum; 0 unready on=a1; 1 unready on=b1; 2 unready on=c1; node d1
                => (VolumeStranded); None Restoring: waiting until the members can be stopped: the volume of orders-0 is on the node a1, which is deleted. The operator replaces it unless the node returns
        "#]],
    );
}

#[test]
fn a_restore_starts_again_on_a_new_volume_and_fails_if_its_job_cannot_start() {
    check_table(
        |observed| step_and_message(observed, "done"),
        expect![[r#"
            replicas 3 bootstrapped no-quorum set=0; 0 no-pod on=a1; 1 no-pod on=b1; node b1
                => ChangeJob { change: JobChange { job: "restore-1", uid: "", action: Delete } } (Restoring); None Restoring: waiting: the volume of orders-0 is on the node a1, which is deleted. The operator replaces data-orders-0 with an empty volume. If you delete the task, the members return with their data
            replicas 3 bootstrapped no-quorum set=0; 0 no-pod deleted; 1 no-pod
                => ChangeJob { change: JobChange { job: "restore-1", uid: "", action: Delete } } (Restoring); None Restoring: the backup is being restored on the volume of orders-0
            replicas 3 bootstrapped no-quorum set=0; 0 no-pod on=a1; 1 no-pod on=b1; node a1 down; node b1
                => (Restoring); None Restoring: waiting: the volume of orders-0 is on the node a1, which accepts no pods. If the volume of data-orders-0 is permanently lost, delete this claim. If you delete the task, the members return with their data
        "#]],
    );
    check_table(
        |observed| step_and_message(observed, "running"),
        expect![[r#"
            replicas 3 bootstrapped no-quorum set=0; 0 no-pod; 1 no-pod
                => (JobBlocked); None JobBlocked: the Job cannot start of the cluster. If the volume of data-orders-0 is permanently lost, delete this claim. If you delete the task, the members return with their data
            replicas 3 bootstrapped no-quorum set=0; 1 no-pod
                => ChangeJob { change: JobChange { job: "restore-1", uid: "", action: Delete } } (Restoring); None JobBlocked: the Job cannot start of the cluster. If you delete the task, the members return with their data
            replicas 3 bootstrapped no-quorum set=0 now=300; 0 no-pod; 1 no-pod
                => ChangeJob { change: JobChange { job: "restore-1", uid: "", action: Abort { cause: "the Job cannot start" } } } (Restoring); None JobBlocked: the Job cannot start of the cluster. If the volume of data-orders-0 is permanently lost, delete this claim. If you delete the task, the members return with their data
        "#]],
    );
}

#[test]
fn members_keep_their_data_if_the_restore_fails_or_is_cancelled() {
    check_task(
        &with_progress(STOPPED, "done", "failed"),
        expect!["Scale { from: 0, to: 3 } (NoQuorum)"],
        expect![
            "Some(false) RestoreFailed: the restore failed, and the members keep their data: no space left"
        ],
    );
    let mut cancelled = with_progress(STOPPED, "done", "running");
    (cancelled.task, cancelled.in_place_restore) = (None, None);
    check_observed(&cancelled, expect!["Scale { from: 0, to: 3 } (NoQuorum)"]);
}

#[test]
fn pods_start_with_the_new_data_after_all_former_ones_have_ended() {
    let condition = || expect!["None Restoring: members restart on the restored data"];
    check_task(
        &with_recorded_data(STOPPED),
        expect!["Renew { replicas: 3 } (Restoring)"],
        condition(),
    );
    // A user scaled the StatefulSet.
    check_task(
        &with_recorded_data("replicas 3 bootstrapped no-quorum; 0; 1; 2"),
        expect!["Scale { from: 3, to: 0 } (Restoring)"],
        condition(),
    );
    check_task(
        &with_recorded_data(
            "replicas 3 bootstrapped no-quorum set=0; 0 terminating; 1 no-pod; 2 no-pod",
        ),
        expect!["(Restoring)"],
        condition(),
    );
}

#[test]
fn the_first_member_starts_with_the_new_data_and_the_others_join() {
    let mut observed =
        with_recorded_data("replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 empty");
    observed.set.as_mut().unwrap().incarnation = STARTED_AT;
    check_task(
        &observed,
        expect![[r#"Adopt { ordinal: 1, volume: "new-1" } (ScalingOut)"#]],
        expect![
            "Some(true) AsWanted: orders uses the restored data; the former data remains as data.before-10000 on each volume that had it"
        ],
    );
}

#[test]
fn the_jobs_restore_for_a_cluster_that_no_former_member_can_join() {
    let task = "
        apiVersion: metastore.io/v1alpha1
        kind: MetaStoreTask
        metadata: {name: back, uid: 77aa}
        spec: {clusterName: orders, restore: {source: {backupName: monday}, confirm: 6f1c}}";
    let task: MetaStoreTask = serde_yaml::from_str(task).unwrap();
    let source = &task.spec.restore.as_ref().unwrap().source;
    let (observed, archive) = (observed(STOPPED), archive());
    let trial = restore_trial_job(&observed, &task, source, &archive, STARTED_AT, "keeper");
    let prepared = restore_job(&observed, &task, source, &archive, STARTED_AT, "keeper");
    for job in [&trial, &prepared] {
        check_round_trip::<Job>(job);
        assert_eq!(job["metadata"]["ownerReferences"][0]["uid"], "77aa");
    }
    expect![[r#"
        prepare
        --incarnation=10000
        --volume=/var/lib/metastore
        --sha256=ab
        --place=/backups/monday.db
        --
        --name=orders-0
        --initial-cluster=orders-0=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --initial-cluster-token=6f1c-10000
        --initial-advertise-peer-urls=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --storage-engine=rocksdb
        --disable-auth
        --bump-revision=1000000000
        --mark-compacted"#]]
    .assert_eq(&arguments(&prepared));
    let without_volume = arguments(&prepared).replace("--volume=/var/lib/metastore\n", "");
    assert_eq!(arguments(&trial), without_volume);
}

#[test]
fn a_restore_ends_above_every_revision_that_clients_have_seen() {
    let last_flag = |observed: &ObservedCluster, bump: i64| {
        let source = format!("{{backupName: monday, revisionBump: {bump}}}");
        let task = format!("{{clusterName: orders, restore: {{source: {source}, confirm: 6f1c}}}}");
        let task = MetaStoreTask::new("back", serde_yaml::from_str(&task).unwrap());
        let source = &task.spec.restore.as_ref().unwrap().source;
        let job = restore_job(observed, &task, source, &archive(), STARTED_AT, "keeper");
        arguments(&job).lines().last().unwrap().to_owned()
    };
    // An earlier restore has raised the revision, and no member is left to report it.
    let mut stopped = observed(STOPPED);
    stopped.record.revision = 1_000_000_812;
    assert_eq!(last_flag(&stopped, 1_000), "--seen-revision=1000000812");
    // The members report a newer revision than the record.
    stopped.maintenance.revision = 1_000_000_900;
    assert_eq!(last_flag(&stopped, 1_000), "--seen-revision=1000000900");
    assert_eq!(last_flag(&stopped, 0), "--disable-auth");
}
