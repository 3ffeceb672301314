//! A new cluster that is created from a backup.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use metastore_plan::backup::{file_in, location};
use metastore_plan::build::backup_jobs::restore;
use metastore_plan::{BackupFile, BackupSearch, Reason, reason_details};

use crate::checks::{check, check_round_trip, check_steps};
use crate::common::{archive, cluster};
use crate::fixtures::{arguments, source, strings};
use crate::text::{RESTORED, observed};

#[test]
fn a_backup_is_restored_before_there_is_any_member() {
    check_steps(expect![[r#"
        replicas 3 no-set backup=missing
            => (BackupAwaited)
        replicas 3 no-set backup=ready
            => Restore (Restoring)
        replicas 3 no-set backup=running
            => (Restoring)
        replicas 3 no-set backup=failed
            => (RestoreFailed)
        replicas 3 no-set backup=done
            => Inherit { volume: "new-0" } (Restoring)
    "#]]);
}

#[test]
fn a_backup_waits_until_the_pods_and_the_volume_of_a_deleted_cluster_are_gone() {
    let terminating = "replicas 3 no-set backup=ready; 0 terminating; 1 terminating";
    check(terminating, expect!["(FormerEnding)"]);
    check(
        &terminating.replace("1 terminating", "1 terminating overdue"),
        expect!["(NodeUnreachable)"],
    );
    check_steps(expect![[r#"
        replicas 3 no-set backup=ready; 0 no-pod deleted
            => (VolumeLeaving)
        // The StatefulSet of these pods was deleted, and nothing terminates them.
        replicas 3 no-set backup=ready; 0; 1
            => Create { replicas: 2 } (Beginning)
    "#]]);
}

#[test]
fn the_first_member_starts_with_the_backup_and_the_others_join_it() {
    check_steps(expect![[r#"
        replicas 3 no-set no-quorum; 0 joining no-pod
            => Create { replicas: 1 } (Beginning)
        replicas 3 bootstrapped; 0 voter leader joining
            => Scale { from: 1, to: 2 } (ScalingOut)
    "#]]);
}

#[test]
fn a_cluster_with_a_requested_backup_never_starts_empty() {
    check_steps(expect![[r#"
        replicas 3 backup=ready; 0 empty; 1 empty; 2 empty
            => (VolumeInUse)
        // The data was lost before the member had ever responded.
        replicas 1 no-quorum; 0 empty joining
            => (Starting)
    "#]]);
}

#[test]
fn the_job_restores_for_a_cluster_of_one_and_raises_the_revision() {
    let cluster = cluster(RESTORED);
    let source = source(&cluster);
    let [claim, job] = restore(&cluster, source, &archive(), "keeper");
    check_round_trip::<PersistentVolumeClaim>(&claim);
    check_round_trip::<Job>(&job);
    assert_eq!(claim["metadata"]["name"], "data-orders-0");
    expect![[r#"
        fetch
        --cluster=6f1c/e82908c02ee2aadb
        --volume=/var/lib/metastore
        --sha256=ab
        --place=/backups/monday.db
        --
        --name=orders-0
        --initial-cluster=orders-0=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --initial-cluster-token=6f1c
        --initial-advertise-peer-urls=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --storage-engine=rocksdb
        --disable-auth
        --bump-revision=1000000000
        --mark-compacted"#]]
    .assert_eq(&arguments(&job));
}

#[test]
fn the_restore_adds_the_operator_to_the_users_of_the_backup() {
    let mut cluster = cluster(RESTORED);
    cluster.spec.auth.enabled = true;
    let source = source(&cluster);
    let [_, job] = restore(&cluster, source, &archive(), "keeper");
    let arguments = arguments(&job);
    assert!(arguments.contains("\n--root-user=keeper\n"), "{arguments}");
    assert!(!arguments.contains("--disable-auth"), "{arguments}");
}

#[test]
fn the_newest_backup_of_a_cluster_is_found_before_it_is_restored() {
    let check = |newest: &str, until: &str, expected: Expect| {
        let claim = "claim: {name: backups, path: orders}";
        let restored = format!("{claim}, newest: {newest}, until: {until}");
        let cluster = cluster(&format!(
            "{{version: 1.0.0, bootstrap: {{restore: {{{restored}}}}}}}"
        ));
        let source = source(&cluster);
        let directory = BackupFile {
            file: serde_yaml::from_str(&format!("{{{claim}}}")).unwrap(),
            search: BackupSearch::for_source(source, &cluster.namespace),
            sha256: None,
            until: source.until.clone(),
        };
        let [_, job] = restore(&cluster, source, &directory, "keeper");
        check_round_trip::<Job>(&job);
        let own_arguments = arguments(&job);
        assert!(
            own_arguments.contains("\n--changes\n--found\n"),
            "{own_arguments}"
        );
        let first = &job["spec"]["template"]["spec"]["initContainers"][0];
        expected.assert_eq(&strings(&first["args"]).join(" "));
    };
    check(
        "{clusterName: orders}",
        "{}",
        expect!["find --origin=shop/orders --place=/backups/orders"],
    );
    check(
        "{clusterName: invoices, namespace: test, before: '2026-12-18T09:59:00Z'}",
        "{}",
        expect!["find --origin=test/invoices --before=1797587940 --place=/backups/orders"],
    );
    // A later backup contains changes after this time.
    check(
        "{clusterName: orders, before: '2026-12-18T09:59:00Z'}",
        "{time: '2026-12-18T09:58:00Z'}",
        expect!["find --origin=shop/orders --before=1797587880 --place=/backups/orders"],
    );
}

#[test]
fn conditions_name_the_selected_backup_or_the_cause_of_a_failure() {
    let mut observed = observed("replicas 3 no-set backup=running");
    assert_eq!(reason_details(&observed, Reason::Restoring), None);
    let directory = "{s3: {bucket: backups, path: orders, credentialsSecretName: s3}}";
    let directory = serde_yaml::from_str(directory).unwrap();
    observed.selected_backup = Some(location(&file_in(&directory, "monday-6f1c2a3b.db.gz")));
    expect![
        "restoring the newest backup that was found: s3://backups/orders/monday-6f1c2a3b.db.gz"
    ]
    .assert_eq(&reason_details(&observed, Reason::Restoring).unwrap());
    let failed = self::observed("replicas 3 no-set backup=failed");
    expect![
        "the data could not be restored: no space left. Correct the spec, or try again: `kubectl delete job orders-restore`"
    ]
    .assert_eq(&reason_details(&failed, Reason::RestoreFailed).unwrap());
}
