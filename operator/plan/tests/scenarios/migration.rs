//! A new cluster with the data of another one, which remains in use meanwhile.

use expect_test::{Expect, expect};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use metastore_plan::build::backup_jobs::migration_objects;
use metastore_plan::{
    MigrationPod, MigrationReport, ObservedCluster, Reason, RestoreProgress, reason_details,
};

use crate::checks::{check_observed, check_round_trip};
use crate::common::cluster;
use crate::fixtures::{arguments, names};
use crate::text::observed;

const MIGRATED: &str = "{version: 1.0.0, bootstrap: {migrate: \
    {endpoints: ['https://etcd-0:2379', 'https://etcd-1:2379'], tlsSecretName: etcd, userSecretName: etcd-root}}}";

fn with_restore_progress(restoration: RestoreProgress, switch_over: bool) -> ObservedCluster {
    let mut observed = observed("replicas 3 no-set");
    observed.cluster.spec = cluster(MIGRATED).spec;
    observed.cluster.switch_over = switch_over;
    observed.restoration = Some(restoration);
    observed
}

fn running_migration(is_informed: bool, report: MigrationReport) -> RestoreProgress {
    let pod = Some("orders-restore-x7k".into());
    RestoreProgress::Migrating(MigrationPod {
        pod,
        has_switch_over_annotation: is_informed,
        report,
    })
}

#[test]
fn the_migration_continues_until_the_annotation_finishes_it() {
    let before =
        |progress, expected| check_observed(&with_restore_progress(progress, false), expected);
    let after =
        |progress, expected| check_observed(&with_restore_progress(progress, true), expected);
    let running = |is_informed| running_migration(is_informed, MigrationReport::Replicating(7));
    before(
        RestoreProgress::MigrationPending,
        expect!["Restore (Migrating)"],
    );
    before(running(false), expect!["(Migrating)"]);
    after(
        running(false),
        expect![[r#"SwitchOver { pod: "orders-restore-x7k" } (Migrating)"#]],
    );
    after(running(true), expect!["(Migrating)"]);
    // The pod was restarted on another node, and is notified as soon as it runs.
    after(
        RestoreProgress::Migrating(MigrationPod::default()),
        expect!["(Migrating)"],
    );
    after(
        RestoreProgress::Done("new-0".into()),
        expect![[r#"Inherit { volume: "new-0" } (Restoring)"#]],
    );
}

#[test]
fn the_condition_describes_what_the_migration_waits_for() {
    let check = |report, switch_over, expected: Expect| {
        let observed = with_restore_progress(running_migration(switch_over, report), switch_over);
        expected.assert_eq(&reason_details(&observed, Reason::Migrating).unwrap());
    };
    check(
        MigrationReport::Replicating(7),
        false,
        expect![
            "the source's data is replicated continuously (`status.migration`); stop the source's clients, and then run `kubectl annotate metastorecluster orders metastore.io/finish-migration=true`"
        ],
    );
    check(
        MigrationReport::SourceStillWritten(9),
        true,
        expect![
            "the source still receives writes: the cluster starts when the source's clients are stopped"
        ],
    );
    check(
        MigrationReport::SourceUnreachable,
        false,
        expect!["the source is unreachable, retrying; see `kubectl logs job/orders-restore`"],
    );
}

#[test]
fn the_job_migrates_to_a_cluster_of_one_with_the_same_revisions() {
    let cluster = cluster(MIGRATED);
    let bootstrap = cluster.spec.bootstrap.clone().unwrap();
    let [claim, job] = migration_objects(&cluster, &bootstrap.migrate.unwrap(), "keeper");
    check_round_trip::<PersistentVolumeClaim>(&claim);
    check_round_trip::<Job>(&job);
    assert_eq!(job["metadata"]["name"], "orders-restore");
    assert!(job["spec"]["activeDeadlineSeconds"].is_null());
    expect![[r#"
        take-over
        --cluster=6f1c/53644e18ae96c99f
        --volume=/var/lib/metastore
        --tls=/etc/metastore/source
        --
        --from=https://etcd-0:2379,https://etcd-1:2379
        --until=/etc/metastore/wishes/switch-over
        --json
        --name=orders-0
        --initial-cluster=orders-0=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --initial-cluster-token=6f1c
        --initial-advertise-peer-urls=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --storage-engine=rocksdb
        --disable-auth"#]]
    .assert_eq(&arguments(&job));
    let pod = &job["spec"]["template"]["spec"];
    assert_eq!(names(&pod["volumes"]), ["wishes", "data", "source"]);
    let user = &pod["containers"][0]["env"][2];
    assert_eq!(user["value"], "$(SOURCE_NAME):$(SOURCE_PASSWORD)");
}
