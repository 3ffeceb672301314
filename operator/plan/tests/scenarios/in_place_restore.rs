//! In-place restores, requested by a task.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use metastore_crd::MetaStoreTask;
use metastore_plan::build::backup_jobs::{restore_job, restore_trial_job};
use metastore_plan::{InPlaceRestore, ObservedCluster};

use crate::checks::{check_observed, check_round_trip};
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
        "None Restoring: a Job tests whether the backup can be restored; the cluster remains available"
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
            "None Restoring: a Job tests whether the backup claim://backups/monday-6f1c2a3b.db.gz can be restored; the cluster remains available"
        ],
    );
    let mut restored =
        with_recorded_data("replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 empty");
    restored.set.as_mut().unwrap().incarnation = STARTED_AT;
    restored.selected_backup = Some(backup.into());
    let condition = describe_condition(&restored, restored.task.as_ref().unwrap());
    expect![
        "Some(true) AsWanted: orders uses the restored data of claim://backups/monday-6f1c2a3b.db.gz; the former data remains as data.before-10000 on each volume"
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
fn a_restore_reports_that_it_waits_for_a_pod_on_an_unreachable_node() {
    check_task(
        &after_trial(
            "replicas 3 bootstrapped no-quorum set=0; 0 no-pod; 1 terminating overdue; 2 no-pod",
        ),
        expect!["(NodeUnreachable)"],
        expect![
            "None Restoring: members are being stopped; the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume"
        ],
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
            "Some(true) AsWanted: orders uses the restored data; the former data remains as data.before-10000 on each volume"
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
    let trial = restore_trial_job(&observed, &task, (source, &archive), STARTED_AT, "keeper");
    let prepared = restore_job(&observed, &task, (source, &archive), STARTED_AT, "keeper");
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
        let job = restore_job(observed, &task, (source, &archive()), STARTED_AT, "keeper");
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
