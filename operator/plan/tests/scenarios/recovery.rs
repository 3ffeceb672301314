//! From the loss of most volumes to the recovery of the cluster from one survivor.

use expect_test::{Expect, expect};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use metastore_crd::{ConditionType, RecoveryStatus};
use metastore_plan::LastLogId;
use metastore_plan::build::isolation_pod;
use metastore_plan::task::recover_quorum::{recovery_status, requested_survivor};

use crate::checks::{check, check_observed, check_steps, check_table, find_condition, summary};
use crate::common::new_task;
use crate::tasks::describe_condition;
use crate::text::observed;

/// Checks the condition of a task.
fn check_request(text: &str, request: &str, expected: Expect) {
    expected.assert_eq(&describe_condition(&observed(text), &new_task(request)));
}

/// Checks the condition `QuorumLost`.
fn check_lost(text: &str, expected: Expect) {
    let condition = find_condition(&observed(text), ConditionType::QuorumLost);
    expected.assert_eq(&summary(&condition));
}

#[test]
fn the_loss_of_volumes_is_unknown_while_no_pod_can_mount_them() {
    check_lost(
        "replicas 3 bootstrapped no-quorum; 0 unknown unready; 1 unknown unready; 2 unready",
        expect![
            "None WaitingForPods: it is unknown whether the volumes of orders-0, orders-1 still exist, because no pod can mount them. They may return, for example with their nodes. If one is permanently lost, delete its claim and its pod, so that the next pod gets an empty volume: `kubectl delete pvc/data-orders-0 pod/orders-0 -n shop --wait=false`, `kubectl delete pvc/data-orders-1 pod/orders-1 -n shop --wait=false`. When most volumes are lost, this condition describes how to recover the cluster from orders-2"
        ],
    );
    // A user deleted the first claim; the second pod is still on a node that is shut down.
    check_lost(
        "replicas 3 bootstrapped no-quorum; 0 empty; 1 terminating overdue unready; 2 unready",
        expect![
            "None WaitingForPods: it is unknown whether the volumes of orders-1 still exist, because no pod can mount them. They may return, for example with their nodes. If one is permanently lost, delete its claim and its pod, so that the next pod gets an empty volume: `kubectl delete pvc/data-orders-1 pod/orders-1 -n shop --wait=false`. When most volumes are lost, this condition describes how to recover the cluster from orders-2; the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume"
        ],
    );
    check_lost(
        "replicas 3 bootstrapped no-quorum; 0 unready; 1 unready; 2 unknown unready",
        expect!["Some(false) AsWanted: enough members have data for a quorum"],
    );
}

#[test]
fn the_message_never_suggests_deleting_all_volumes() {
    check_lost(
        "replicas 3 bootstrapped no-quorum; 0 unknown unready; 1 unknown unready; 2 unknown unready",
        expect![
            "None WaitingForPods: it is unknown whether the volumes of orders-0, orders-1, orders-2 still exist, because no pod can mount them. They may return, for example with their nodes. orders-0, orders-1, orders-2 may still have data, so first let such a member start; only if that data is permanently lost, restore a backup by a MetaStoreTask with `restore`"
        ],
    );
    // Members of a hibernated cluster have no pods, which is no failure.
    check_lost(
        "replicas 3 bootstrapped hibernated no-quorum set=0; 0 no-pod; 1 no-pod; 2 no-pod",
        expect!["Some(false) AsWanted: enough members have data for a quorum"],
    );
}

#[test]
fn the_loss_of_a_zone_is_known_without_a_node_for_new_pods() {
    check_table(
        |observed| summary(&find_condition(observed, ConditionType::QuorumLost)),
        expect![[r#"
            replicas 3 bootstrapped no-quorum; 0 unready node-down remote on=a1; 1 unready; 2 unready node-down remote on=a1
                => None WaitingForPods: it is unknown whether the volumes of orders-0, orders-2 still exist, because no pod can mount them. They may return, for example with their nodes. If one is permanently lost, delete its claim and its pod, so that the next pod gets an empty volume: `kubectl delete pvc/data-orders-0 pod/orders-0 -n shop --wait=false`, `kubectl delete pvc/data-orders-2 pod/orders-2 -n shop --wait=false`. When most volumes are lost, this condition describes how to recover the cluster from orders-1; the unreachable node a1 prevents the pod of orders-0 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node a1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
            replicas 3 bootstrapped no-quorum; 0 unready node-down remote on=a1; 1 unready; 2 unready node-down remote on=a2
                => None WaitingForPods: it is unknown whether the volumes of orders-0, orders-2 still exist, because no pod can mount them. They may return, for example with their nodes. If one is permanently lost, delete its claim and its pod, so that the next pod gets an empty volume: `kubectl delete pvc/data-orders-0 pod/orders-0 -n shop --wait=false`, `kubectl delete pvc/data-orders-2 pod/orders-2 -n shop --wait=false`. When most volumes are lost, this condition describes how to recover the cluster from orders-1; the unreachable node a1 prevents the pod of orders-0 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node a1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume; likewise for a2, `kubectl taint node a2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`
            // A user has deleted the claims.
            replicas 3 bootstrapped no-quorum; 0 unknown unschedulable unbound; 1 unready; 2 unknown unschedulable unbound
                => Some(true) VolumeLost: the volumes of orders-0, orders-2 are lost: the cluster rejects writes, and no member is replaced; unless it has restarted since, orders-1 can still provide a snapshot (`etcdctl snapshot save`); `kubectl metastore recover orders orders-1 -n shop` shows what a recovery from it would lose; to recover, add `--yes`, or create a MetaStoreTask with `recoverQuorum: {survivor: 1, confirm: 6f1c}`
        "#]],
    );
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum recover=1; 0 unknown unschedulable unbound; 1 unready; 2 unknown unschedulable unbound
            => Choose { survivor: 1, retained: [] } (Recovering)
        // A deleted Node may have been a mistake.
        replicas 3 bootstrapped no-quorum recover=1; 0 unknown unschedulable on=a1; 1 unready on=b1; 2 unknown unschedulable on=a2; node b1
            => (VolumeStranded)
    "#]]);
}

#[test]
fn a_recovered_cluster_can_give_up_its_zones() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped changed; 0 unknown unschedulable unbound outdated; 1 voter leader outdated; 2 unknown unschedulable unbound outdated
            => Retemplate { template: "new" } (Updating)
        replicas 3 bootstrapped; 0 unknown unschedulable unbound outdated; 1 voter leader outdated; 2 unknown unschedulable unbound outdated
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
    "#]]);
}

#[test]
fn no_restore_is_advised_while_a_member_may_have_data() {
    let displaced = "replicas 3 bootstrapped no-quorum; 0 empty; 1 unknown unschedulable; 2 empty";
    check_lost(
        displaced,
        expect![
            "Some(true) VolumeLost: the volumes of orders-0, orders-2 are lost: the cluster rejects writes, and no member is replaced; orders-1 may still have data, so first let such a member start (if a pod with an empty volume has taken its node or zone: `kubectl delete pod orders-0 orders-2`); only if that data is permanently lost, restore a backup by a MetaStoreTask with `restore`"
        ],
    );
    check_request(
        displaced,
        "recoverQuorum: {survivor: 1, confirm: 6f1c}",
        expect![
            "Some(false) Refused: it is unknown whether orders-1 has data, because its pod has not reported any"
        ],
    );
    check_lost(
        "replicas 3 bootstrapped no-quorum; 0 empty; 1 unknown unschedulable unbound; 2 empty",
        expect![
            "Some(true) VolumeLost: the volumes of orders-0, orders-1, orders-2 are lost: the cluster rejects writes, and no member is replaced; no member has data: restore a backup by a MetaStoreTask with `restore`"
        ],
    );
}

#[test]
fn a_recovery_stops_no_survivor_that_could_not_start_again() {
    let recover = new_task("recoverQuorum: {survivor: 1, confirm: 6f1c}");
    check_table(
        |observed| describe_condition(observed, &recover),
        expect![[r#"
            replicas 3 bootstrapped no-quorum; 0 empty; 1 unready on=b1; 2 empty; node b1 cordoned
                => Some(false) Refused: the recovery has to stop all members, and the volume of orders-1 is on the node b1, which is cordoned or tainted (first stop any drain of it, which would finish while no pod runs)
            replicas 3 bootstrapped no-quorum; 0 empty node-down remote on=a1; 1 unready; 2 empty
                => Some(false) Refused: the recovery has to stop all members, and the node of orders-0 does not seem to respond; the unreachable node a1 prevents the pod of orders-0 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node a1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
        "#]],
    );
}

#[test]
fn the_member_with_the_newest_data_is_named() {
    let log_id = |(term, index)| LastLogId { term, index };
    let suggested_survivor = |logs: &[(i32, (u64, u64))]| {
        let text =
            "replicas 5 bootstrapped no-quorum; 0 empty; 1 empty; 2 empty; 3 unready; 4 unready";
        let mut observed = observed(text);
        observed.last_log_ids = logs
            .iter()
            .map(|(ordinal, last)| (*ordinal, log_id(*last)))
            .collect();
        let message = find_condition(&observed, ConditionType::QuorumLost).message;
        let (_, task) = message.split_once("{survivor: ").unwrap();
        task.split(',').next().unwrap().to_owned()
    };
    assert_eq!(suggested_survivor(&[]), "3");
    assert_eq!(suggested_survivor(&[(3, (5, 90)), (4, (5, 90))]), "3");
    assert_eq!(suggested_survivor(&[(3, (5, 90)), (4, (5, 92))]), "4");
    // A later leader has all writes that were acknowledged before its election.
    assert_eq!(suggested_survivor(&[(3, (5, 90)), (4, (4, 99))]), "3");
    assert_eq!(suggested_survivor(&[(4, (1, 1))]), "4");

    let missing_entries = |log, greatest| log_id(log).entries_behind(log_id(greatest));
    assert_eq!(missing_entries((5, 90), (5, 90)), 0);
    assert_eq!(missing_entries((5, 90), (5, 92)), 2);
    assert_eq!(missing_entries((4, 99), (5, 90)), 1);
}

#[test]
fn a_recovery_waits_for_the_log_ends_of_all_remaining_members() {
    let lost = "replicas 5 bootstrapped no-quorum; 0 empty; 1 empty; 2 empty; 3 unready; 4 unready";
    // The content of its volume is not known yet.
    let starting = format!("{lost} unknown");
    for text in [lost, starting.as_str()] {
        let mut observed = observed(text);
        observed.last_log_ids = [(3, LastLogId { term: 5, index: 90 })].into();
        let condition = find_condition(&observed, ConditionType::QuorumLost);
        let uncertainty = "it is unknown which member has the most data, because the last log entries of orders-4 are unknown";
        assert!(condition.message.contains(uncertainty));
        assert_eq!(recovery_status(&observed, 3, None, &[]).behind, None);
        let task = new_task("recoverQuorum: {survivor: 3, confirm: 6f1c, dryRun: true}");
        expect!["Some(true) DryRun: orders would be recovered from orders-3 alone, and lose all writes that orders-3 has not received; it is unknown which member has the most data, because the last log entries of orders-4 are unknown: wait until they are known, or find out first why they are not"]
            .assert_eq(&describe_condition(&observed, &task));
    }
}

#[test]
fn the_only_member_with_usable_data_is_the_recovery_candidate() {
    let text = "replicas 3 bootstrapped no-quorum; 0 empty; 1 corrupt; 2 unready";
    let mut observed = observed(text);
    // The member crashes on corrupt data, but reported its last log entry before.
    observed.last_log_ids = [(1, LastLogId { term: 5, index: 92 })].into();
    let task = new_task("recoverQuorum: {survivor: 2, confirm: 6f1c, dryRun: true}");
    expect!["Some(true) DryRun: orders would be recovered from orders-2 alone, and lose all writes that orders-2 has not received"]
        .assert_eq(&describe_condition(&observed, &task));
}

#[test]
fn a_recovery_stops_no_process_whose_files_are_gone() {
    check_request(
        "replicas 3 bootstrapped no-quorum; 0 empty; 1 gone; 2 unready",
        "recoverQuorum: {survivor: 2, confirm: 6f1c}",
        expect![
            "Some(false) Refused: the recovery would stop orders-1, whose files are gone and whose process may have the newest data: save it (`etcdctl snapshot save`), and then delete its pod"
        ],
    );
}

#[test]
fn the_recovery_records_the_revision_and_the_time_of_the_loss() {
    let text = "replicas 5 bootstrapped no-quorum; 0 empty; 1 empty; 2 empty; 3 unready; 4 unready";
    let mut observed = observed(text);
    let log_id = |index| LastLogId { term: 5, index };
    observed.last_log_ids = [(3, log_id(90)), (4, log_id(92))].into();
    let condition = |type_: &str, status: &str, day: u8| -> Condition {
        let text = format!(
            "{{type: {type_}, status: '{status}', reason: NoQuorum, message: '', lastTransitionTime: '2026-01-0{day}T03:04:05Z'}}"
        );
        serde_yaml::from_str(&text).unwrap()
    };
    // The pods were unready for a day before the quorum was lost.
    let unavailable = condition("Available", "False", 1);
    let no_quorum = condition("FaultTolerant", "Unknown", 2);
    let expected = RecoveryStatus {
        survivor: "orders-3".into(),
        revision: Some(7),
        behind: Some(2),
        quorum_lost_at: Some(no_quorum.last_transition_time.clone()),
        // The other members have no data.
        kept_claims: vec!["data-orders-4".into()],
    };
    assert_eq!(
        recovery_status(&observed, 3, Some(7), &[unavailable, no_quorum]),
        expected
    );

    // The member has restarted since, and only serves its metrics.
    let status = recovery_status(&observed, 4, None, &[]);
    assert_eq!((status.revision, status.behind), (None, Some(0)));

    // The loss was not detected yet, and the survivor is unreachable.
    observed.last_log_ids.clear();
    let status = recovery_status(&observed, 4, None, &[condition("FaultTolerant", "True", 1)]);
    let expected = RecoveryStatus {
        survivor: "orders-4".into(),
        kept_claims: vec!["data-orders-3".into()],
        ..RecoveryStatus::default()
    };
    assert_eq!(status, expected);
}

#[test]
fn a_recovery_starts_if_most_volumes_are_lost() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum recover=2; 0 empty; 1 empty; 2 unready
            => Choose { survivor: 2, retained: [] } (Recovering)
        // Data of the other members is retained.
        replicas 5 bootstrapped no-quorum recover=4; 0 empty; 1 empty; 2 empty; 3 unready; 4 unready
            => Choose { survivor: 4, retained: ["claim-3"] } (Recovering)
    "#]]);
}

#[test]
fn no_recovery_starts_while_the_quorum_can_return() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum recover=2; 0 empty; 1 unready; 2 unready
            => (NoQuorum)
        // The members are unreachable only for the operator.
        replicas 3 bootstrapped no-quorum recover=2; 0 empty; 1 empty; 2
            => (NoQuorum)
        // The survivor has no data.
        replicas 3 bootstrapped no-quorum recover=0; 0 empty; 1 empty; 2 unready
            => (NoQuorum)
        replicas 3 bootstrapped recover=2; 0 voter leader; 1 voter; 2 voter
            => (QuorumAtRisk)
    "#]]);
}

#[test]
fn recovery_creates_a_cluster_of_one_while_no_other_member_runs() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum survivor=2; 0 empty; 1 empty; 2 unready
            => Isolate { survivor: 2 } (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 isolation=gated; 0 empty; 1 empty; 2 unready
            => Scale { from: 3, to: 0 } (Recovering)
        // A user deleted the StatefulSet but not its pods.
        replicas 3 bootstrapped no-quorum survivor=2 isolation=gated no-set; 0 empty; 1 empty; 2 unready
            => Create { replicas: 0 } (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 isolation=gated set=0; 0 no-pod; 1 no-pod; 2 terminating
            => (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 isolation=gated set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => StartAlone { pod: "alone" } (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 isolation=started set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 isolation=ready set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => Settle { survivor: 2 } (Recovering)
    "#]]);
}

#[test]
fn a_recovery_reports_that_it_waits_for_a_pod_on_an_unreachable_node() {
    check(
        "replicas 3 bootstrapped no-quorum survivor=2 isolation=gated set=0; 0 no-pod; 1 terminating overdue; 2 no-pod",
        expect!["(NodeUnreachable)"],
    );
    // Its volume may be lost with its node, but no pod has found an empty one yet.
    check_request(
        "replicas 3 bootstrapped no-quorum; 0 empty; 1 terminating overdue; 2 unready",
        "recoverQuorum: {survivor: 2, confirm: 6f1c}",
        expect![
            "Some(false) Refused: enough members have data for a quorum, or may have: if a volume is permanently lost, delete its claim and pod first, so that the next pod gets an empty one; the unreachable node worker-1 prevents the pod of orders-1 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume"
        ],
    );
}

#[test]
fn other_members_rejoin_after_the_recovery() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum survivor=2 recovered isolation=ready set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => EndIsolation { pod: "alone" } (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 recovered isolation=terminating set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 recovered set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => StartSurvivor { survivor: 2 } (Recovering)
        // No other pod may take its place.
        replicas 3 bootstrapped no-quorum survivor=2 recovered set=3 first=2; 0 no-pod; 1 no-pod; 2 unknown unready
            => (NoQuorum)
        replicas 3 bootstrapped no-quorum survivor=2 recovered set=3 first=2; 0 no-pod; 1 no-pod; 2 unknown unready on=b1
            => Scale { from: 3, to: 3 } (Recovering)
        replicas 3 bootstrapped set=3 first=2; 0 no-pod; 1 no-pod; 2 voter leader
            => Scale { from: 3, to: 3 } (Recovering)
        replicas 3 bootstrapped no-quorum survivor=2 recovered; 0 empty; 1 empty; 2 unready
            => (NoQuorum)
        replicas 3 bootstrapped survivor=2; 0 empty; 1 empty; 2 voter leader
            => Adopt { ordinal: 0, volume: "new-0" } (ReplacingMember)
    "#]]);
}

#[test]
fn an_outdated_recovery_pod_is_deleted() {
    check(
        "replicas 3 bootstrapped isolation=gated; 0 voter leader; 1 voter; 2 voter",
        expect![[r#"EndIsolation { pod: "alone" } (Recovering)"#]],
    );
}

#[test]
fn data_from_before_a_recovery_is_retained_until_its_claims_are_deleted() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 foreign retained; 2 voter
            => (DataKept)
        replicas 3 bootstrapped; 0 voter leader; 1 foreign; 2 voter
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
    "#]]);
    // The cluster was recreated since, and its status has no record of the recovery.
    let mut recreated = observed("replicas 3 bootstrapped; 0 voter leader; 1 foreign; 2 voter");
    recreated
        .claims
        .get_mut(&1)
        .unwrap()
        .has_retained_annotation = true;
    check_observed(&recreated, expect!["(DataKept)"]);
}

#[test]
fn a_recovery_task_reports_its_progress() {
    let lost = "replicas 3 bootstrapped no-quorum; 0 empty; 1 empty; 2 unready";
    let recover = "recoverQuorum: {survivor: 2, confirm: 6f1c}";
    check_request(
        lost,
        recover,
        expect!["None Recovering: orders will be recovered from orders-2"],
    );
    check_request(
        lost,
        "recoverQuorum: {survivor: 2, confirm: 6f1c, dryRun: true}",
        expect![
            "Some(true) DryRun: orders would be recovered from orders-2 alone, and lose all writes that orders-2 has not received"
        ],
    );
    check_request(
        lost,
        "recoverQuorum: {survivor: 2, confirm: other}",
        expect!["Some(false) Refused: `confirm` is not the uid of orders"],
    );
    check_request(
        lost,
        "recoverQuorum: {survivor: 7, confirm: 6f1c}",
        expect!["Some(false) Refused: orders-7 is not a member"],
    );
    check_request(
        lost,
        "recoverQuorum: {survivor: 1, confirm: 6f1c}",
        expect!["Some(false) Refused: orders-1 has no data of the cluster"],
    );
    check_request(
        "replicas 3 bootstrapped no-quorum; 0 empty; 1 unready; 2 unready",
        recover,
        expect![
            "Some(false) Refused: enough members have data for a quorum, or may have: if a volume is permanently lost, delete its claim and pod first, so that the next pod gets an empty one"
        ],
    );
    check_request(
        "replicas 3 bootstrapped no-quorum survivor=2 recovered; 0 empty; 1 empty; 2 unready",
        recover,
        expect!["None Recovering: orders-2 becomes the only member"],
    );
    check_request(
        "replicas 3 bootstrapped survivor=2; 0 empty; 1 empty; 2 voter leader",
        recover,
        expect![
            "Some(true) AsWanted: orders is recovered from orders-2; the others join as new members"
        ],
    );
}

#[test]
fn a_dry_run_or_a_wrong_confirmation_changes_nothing() {
    let survivor = |request: &str| {
        let mut task = new_task(request);
        let cluster = observed("replicas 3 bootstrapped").cluster;
        assert_eq!(
            requested_survivor(&cluster, &task),
            None,
            "it has not started"
        );
        task.started_at = Some(0);
        requested_survivor(&cluster, &task)
    };
    let request = "recoverQuorum: {survivor: 2, confirm: 6f1c";
    assert_eq!(survivor(&format!("{request}}}")), Some(2));
    assert_eq!(survivor(&format!("{request}, dryRun: true}}")), None);
    assert_eq!(survivor(&format!("{request}0}}")), None);
}

#[test]
fn the_revision_bump_adds_no_flag_that_an_earlier_version_rejects() {
    let cluster = observed("replicas 3").cluster;
    let container = |bump| isolation_pod(&cluster, 2, None, bump)["spec"]["containers"][0].take();
    let mut with_bump = container(Some(0));
    let variable = with_bump["env"].as_array_mut().unwrap().pop().unwrap();
    assert_eq!(variable["name"], "ETCD_FORCE_NEW_CLUSTER_BUMP_AMOUNT");
    assert_eq!(variable["value"], "0");
    assert_eq!(with_bump, container(None));
}

#[test]
fn the_task_warns_if_the_revision_was_not_raised() {
    let mut observed =
        observed("replicas 3 bootstrapped survivor=2; 0 empty; 1 empty; 2 voter leader");
    for (bump, revision, warns) in [
        ("null", 900, true),
        ("null", 1_000_000_900, false),
        ("500", 903, true),
        ("500", 1_400, false),
        ("0", 903, true),
    ] {
        let mut task = new_task(&format!(
            "recoverQuorum: {{survivor: 2, confirm: 6f1c, revisionBump: {bump}}}"
        ));
        task.survivor_revision = Some(900);
        observed.maintenance.revision = revision;
        let message = describe_condition(&observed, &task);
        assert_eq!(message.contains("not raised"), warns, "{bump}: {message}");
    }
}
