//! Volumes that were made for another namespace, name or domain, and objects that were restored without their owners.

use expect_test::expect;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use metastore_crd::MetaStoreTask;
use metastore_plan::build::backup_jobs::detach_job;
use metastore_plan::build::{HOST_ANNOTATION, claim_annotation_patches, object_meta};
use metastore_plan::names::member_host;
use metastore_plan::writes::{ObservedObjects, Write, writes};
use metastore_plan::{BackupJob, JobInputs, ObservedCluster, VolumeContent, plan};

use crate::checks::{check_observed, check_round_trip, describe_readiness};
use crate::fixtures::{STABLE, arguments};
use crate::in_place_restore::with_jobs;
use crate::tasks::{STARTED_AT, check_task, with_task};
use crate::text::{observed, original_host};

const DETACH: &str = "detachCopy: {}";
const STOPPED: &str = "no-pod copied-claim";

/// Returns the text for a cluster without a quorum whose three ordinals are in the same state.
fn all(flags: &str, state: &str) -> String {
    format!("replicas 3 no-quorum {flags}; 0 {state}; 1 {state}; 2 {state}")
}

/// Returns the hosts with which claims are annotated next.
fn new_hosts(observed: &ObservedCluster) -> Vec<String> {
    let patches = claim_annotation_patches(observed).into_iter();
    let hosts = patches.filter_map(|(_, patch)| {
        let host = patch["metadata"]["annotations"][HOST_ANNOTATION].as_str();
        host.map(str::to_owned)
    });
    hosts.collect()
}

fn with_job(progress: &str) -> ObservedCluster {
    let observed = with_task(&all("set=0", STOPPED), DETACH);
    with_jobs(observed, progress, progress)
}

#[test]
fn claims_record_the_host_of_their_member() {
    let running =
        observed("replicas 3 bootstrapped; 0 voter leader unmarked; 1 voter; 2 foreign unmarked");
    assert_eq!(new_hosts(&running), [member_host(&running.cluster, 0)]);
    let mut hibernated = observed(&all("bootstrapped hibernated", "no-pod unmarked"));
    assert_eq!(new_hosts(&hibernated).len(), 3);
    // The claims were restored before the cluster and its status.
    hibernated.cluster.created = 60;
    assert!(new_hosts(&hibernated).is_empty());
    assert!(new_hosts(&observed(&all("", "unready unmarked"))).is_empty());
    assert!(new_hosts(&observed(&all("bootstrapped hibernated", STOPPED))).is_empty());
}

#[test]
fn a_copy_gets_no_pods_and_says_how_it_becomes_independent() {
    for flags in [
        "no-set",
        "set=0",
        "bootstrapped set=0",
        "no-set backup=ready",
    ] {
        check_observed(&observed(&all(flags, STOPPED)), expect!["(VolumeCopied)"]);
    }
    expect!["Waiting VolumeCopied: the volume of orders-0 was made for orders-0.orders-peer.live.svc.cluster.local. No member starts, because it would join the original cluster. To get an independent cluster with the copied data, run `kubectl metastore detach-copy orders`, or create a MetaStoreTask with `detachCopy: {}`. If the data is not needed, delete the claims"].assert_eq(&describe_readiness(&observed(&all("no-set", STOPPED))));
}

#[test]
fn a_renamed_cluster_is_a_copy() {
    let mut renamed = observed(&all("no-set", "no-pod"));
    check_observed(&renamed, expect!["Create { replicas: 3 } (Beginning)"]);
    renamed.cluster.name = "invoices".into();
    check_observed(&renamed, expect!["(VolumeCopied)"]);
}

#[test]
fn pods_that_were_copied_with_their_stateful_set_are_stopped() {
    let stop = || expect!["Scale { from: 3, to: 0 } (VolumeCopied)"];
    check_observed(&observed(&all("", "unready copied-claim")), stop());
    // Members of an older image have started, and respond.
    let running = "replicas 3 bootstrapped; 0 voter leader copied-claim; 1 voter copied-claim; 2 voter copied-claim";
    check_observed(&observed(running), stop());
}

#[test]
fn what_a_pod_finds_on_a_volume_snapshot_is_recorded_on_its_claim() {
    let found = observed(
        "replicas 3 no-quorum; 0 copied-data unmarked; 1 empty unmarked; 2 unknown unmarked",
    );
    assert_eq!(new_hosts(&found), [original_host(0)]);
    check_observed(&found, expect!["Scale { from: 3, to: 0 } (VolumeCopied)"]);
    let stopped =
        "replicas 3 no-quorum; 0 no-pod copied-claim; 1 no-pod unmarked; 2 no-pod unmarked";
    check_observed(&observed(stopped), expect!["(VolumeCopied)"]);
}

#[test]
fn a_copy_in_another_kubernetes_needs_its_domain() {
    let mut copy = with_task(&all("", "unready"), DETACH);
    let host = member_host(&copy.cluster, 0);
    copy.pods.get_mut(&0).unwrap().volume = VolumeContent::Copied(host);
    check_task(
        &copy,
        expect!["(VolumeCopied)"],
        expect![
            "Some(false) Refused: the volume of orders-0 was made for orders-0.orders-peer.shop.svc.cluster.local, but its pod is in another domain than the `clusterDomain` cluster.local. Delete the MetaStoreCluster with `--cascade=orphan`, and create it again with the domain of this Kubernetes"
        ],
    );
    let mut corrected = observed(&all("no-set", "no-pod"));
    corrected.cluster.spec.cluster_domain = "west.example".into();
    check_observed(&corrected, expect!["(VolumeCopied)"]);
}

#[test]
fn one_copied_volume_does_not_stop_a_cluster() {
    let serving = observed(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable copied-data",
    );
    check_observed(&serving, expect!["(VolumeCopied)"]);
    expect!["Waiting VolumeCopied: the volume of orders-2 was made for orders-2.orders-peer.live.svc.cluster.local. No member starts on it. To replace it with a new member: `kubectl delete --ignore-not-found pvc/data-orders-2 pod/orders-2`"].assert_eq(&describe_readiness(&serving));
    // The kubelet of this pod has another domain. The cluster is still repaired.
    let mut misplaced = observed("replicas 3 bootstrapped; 0 voter leader; 1 learner; 2 unready");
    let host = member_host(&misplaced.cluster, 2);
    misplaced.pods.get_mut(&2).unwrap().volume = VolumeContent::Copied(host);
    check_observed(&misplaced, expect!["Promote { member: 101 } (ScalingOut)"]);
    let without_quorum = "replicas 3 bootstrapped no-quorum; 0 unready; 1 unready; 2 copied-data";
    check_observed(&observed(without_quorum), expect!["(VolumeCopied)"]);
    let unused = observed(&format!("{STABLE}; 3 {STOPPED}"));
    check_observed(&unused, expect!["(AsWanted)"]);
}

#[test]
fn no_pod_is_created_for_a_copied_volume_among_the_own() {
    let woken = format!("replicas 3 bootstrapped no-quorum; 0 no-pod; 1 no-pod; 2 {STOPPED}");
    check_observed(
        &observed(&woken),
        expect!["Scale { from: 0, to: 2 } (NoQuorum)"],
    );
    let serving =
        format!("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable {STOPPED}");
    check_observed(&observed(&serving), expect!["(VolumeCopied)"]);
}

#[test]
fn a_job_gives_a_stopped_copy_a_new_identity() {
    let task = |flags, state| with_task(&all(flags, state), DETACH);
    check_observed(
        &task("no-set", STOPPED),
        expect!["Create { replicas: 0 } (VolumeCopied)"],
    );
    check_task(
        &task("", "copied-data"),
        expect!["Scale { from: 3, to: 0 } (Detaching)"],
        expect!["None Detaching: members are being stopped"],
    );
    check_task(
        &task("set=0", STOPPED),
        expect!["PrepareDetach { incarnation: 10000 } (Detaching)"],
        expect!["None Detaching: a Job gives the data of orders-0 a new identity"],
    );
    check_observed(&with_job("running"), expect!["(Detaching)"]);
    expect!["Reconciling Detaching: A copy of another cluster gets an identity of its own."]
        .assert_eq(&describe_readiness(&with_job("running")));
    check_observed(
        &with_job("done"),
        expect![[r#"Exchange { incarnation: 10000, volume: "new-0" } (Detaching)"#]],
    );
    check_task(
        &with_job("failed"),
        expect!["(VolumeCopied)"],
        expect![
            "Some(false) RestoreFailed: the copy remains stopped, with its data: no space left"
        ],
    );
}

#[test]
fn a_job_that_cannot_start_is_reported_and_follows_the_corrected_spec() {
    let mut copy = with_job("running");
    copy.restore_jobs = vec![BackupJob {
        name: "restore-1".into(),
        inputs: JobInputs::for_cluster(&copy.cluster),
        pending_reason: Some("no node: correct the spec".into()),
        ..BackupJob::default()
    }];
    check_task(
        &copy,
        expect!["(JobBlocked)"],
        expect!["None JobBlocked: no node: correct the spec of the cluster"],
    );
    copy.cluster.spec.image = Some("corrected".into());
    assert_eq!(plan(&copy).step.name(), "ChangeJob");
}

#[test]
fn members_start_after_all_claims_are_taken_over() {
    let recorded = |text: &str| {
        let mut observed = with_task(text, DETACH);
        observed.record.incarnation = STARTED_AT;
        observed
    };
    let mut copy = recorded(&all("set=0", STOPPED));
    check_observed(&copy, expect!["DetachVolumes (Detaching)"]);
    copy.task = None;
    check_observed(&copy, expect!["DetachVolumes (Detaching)"]);
    let interrupted = format!("replicas 3 no-quorum; 0 no-pod; 1 no-pod; 2 {STOPPED}");
    check_observed(
        &recorded(&interrupted),
        expect!["DetachVolumes (Detaching)"],
    );
    check_task(
        &recorded(&all("set=0", "no-pod")),
        expect!["Renew { replicas: 3 } (Detaching)"],
        expect!["None Detaching: members start with their new identity"],
    );
    let mut started = recorded("replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 empty");
    started.set.as_mut().unwrap().incarnation = STARTED_AT;
    check_task(
        &started,
        expect![[r#"Adopt { ordinal: 1, volume: "new-1" } (ScalingOut)"#]],
        expect![
            "Some(true) AsWanted: orders is an independent cluster; the copied files remain as data.before-10000 on each volume"
        ],
    );
}

#[test]
fn only_a_copy_with_its_first_volume_is_detached() {
    check_task(
        &with_task(STABLE, DETACH),
        expect!["(AsWanted)"],
        expect!["Some(false) Refused: orders is no copy of another cluster; nothing was changed"],
    );
    let unknown = with_task(&all("", "unknown unmarked unready"), DETACH);
    check_task(
        &unknown,
        expect!["(WaitingForPods)"],
        expect![
            "None Requested: waiting until the pods have reported the content of their volumes"
        ],
    );
    let incomplete = with_task(&format!("replicas 3 no-quorum; 1 {STOPPED}"), DETACH);
    check_task(
        &incomplete,
        expect!["(VolumeCopied)"],
        expect![
            "Some(false) Refused: the claim data-orders-0 is missing or terminating: restore the volume of any member under this name"
        ],
    );
}

#[test]
fn a_backup_can_replace_the_data_of_a_copy() {
    let request = "restore: {source: {backupName: monday}, confirm: 6f1c}";
    let mut copy = with_jobs(with_task(&all("set=0", STOPPED), request), "done", "ready");
    check_observed(&copy, expect!["Prepare { incarnation: 10000 } (Restoring)"]);
    copy.record.incarnation = STARTED_AT;
    check_observed(&copy, expect!["DetachVolumes (Detaching)"]);
}

#[test]
fn the_job_knows_nothing_of_the_original() {
    let spec = serde_yaml::from_str("{clusterName: orders, detachCopy: {}}").unwrap();
    let mut task = MetaStoreTask::new("detach", spec);
    task.metadata.uid = Some("77aa".into());
    let request = task.spec.detach_copy.as_ref().unwrap();
    let job = detach_job(
        &observed(&all("set=0", STOPPED)),
        &task,
        request,
        STARTED_AT,
        "keeper",
    );
    check_round_trip::<Job>(&job);
    assert!(!job.to_string().contains(".live.") && !job.to_string().contains("secretName"));
    expect![[r#"
        detach
        --incarnation=10000
        --volume=/var/lib/metastore
        --
        --name=orders-0
        --initial-cluster=orders-0=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --initial-cluster-token=6f1c-10000
        --initial-advertise-peer-urls=https://orders-0.orders-peer.shop.svc.cluster.local:2380
        --storage-engine=rocksdb
        --disable-auth
        --bump-revision=1000000000
        --mark-compacted"#]]
    .assert_eq(&arguments(&job));
}

#[test]
fn a_restore_into_the_same_namespace_starts_and_its_secrets_get_their_owner_back() {
    let restored = observed(&all("no-set", "no-pod"));
    check_observed(&restored, expect!["Create { replicas: 3 } (Beginning)"]);
    let owned = object_meta(&restored.cluster, "orders-peer-ca");
    let without_owner = ObjectMeta {
        owner_references: None,
        ..object_meta(&restored.cluster, "orders-ca")
    };
    let foreign = ObjectMeta {
        name: Some("orders-root".into()),
        ..ObjectMeta::default()
    };
    let objects = ObservedObjects {
        secret_metadata: vec![owned, without_owner, foreign],
        ..ObservedObjects::default()
    };
    let owners = writes(&restored, &objects, "")
        .into_iter()
        .filter_map(|write| match write {
            Write::PatchSecret { secret, patch } => Some(format!(
                "{secret} {}",
                patch["metadata"]["ownerReferences"][0]["uid"]
            )),
            _ => None,
        });
    assert_eq!(owners.collect::<Vec<_>>(), [r#"orders-ca "6f1c""#]);
}
