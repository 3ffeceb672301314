//! A cluster that waits names the first cause, and what to do.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;
use metastore_plan::status::readiness::Progress;
use metastore_plan::{ObservedCluster, PodProblem, Reason, plan, reason_details};

use crate::checks::{check_observed, check_table, find_condition, readiness, summary};
use crate::fixtures::refuse;
use crate::text::observed;

const OVERVIEW: [ConditionType; 3] = [
    ConditionType::Available,
    ConditionType::Progressing,
    ConditionType::Degraded,
];

fn check(observed: &ObservedCluster, types: &[ConditionType], expected: Expect) {
    let line = |type_: &ConditionType| {
        let condition = find_condition(observed, *type_);
        format!("{}={}", type_.name(), summary(&condition))
    };
    expected.assert_eq(&types.iter().map(line).collect::<Vec<_>>().join("\n"));
}

#[test]
fn without_a_quorum_a_cause_refers_to_the_condition_with_the_remedy() {
    for (members, advice) in [
        (
            "0 unknown unschedulable unbound; 1 unready; 2 unknown unschedulable unbound",
            "the quorum is lost, so first follow the condition QuorumLost; no node can run orders-0",
        ),
        (
            "0 unready node-down remote on=a1; 1 unready; 2 unready node-down remote on=a2",
            "the cluster has no quorum, so also read the condition QuorumLost; the node a1",
        ),
    ] {
        let observed = observed(&format!("replicas 3 bootstrapped no-quorum; {members}"));
        let message = find_condition(&observed, ConditionType::Progressing).message;
        assert!(message.starts_with(advice), "{message}");
    }
}

#[test]
fn a_new_cluster_names_the_problem_of_its_first_pod() {
    let problems = [
        PodProblem::Unschedulable("0/3 nodes are available".into()),
        PodProblem::NoVolume("storageclass \"fats\" not found".into()),
        PodProblem::ImageUnavailable("ImagePullBackOff: not found".into()),
        PodProblem::NotStarted("configmap \"roots\" not found".into()),
        PodProblem::OutOfMemory("volume".into()),
        PodProblem::Crashing("volume crashes, exit code 1: permission denied".into()),
    ];
    let line = |problem: PodProblem| {
        let mut new = observed("replicas 2 unrecorded; 0 empty; 1 unknown unready");
        new.maintenance.now = 60;
        new.pods.get_mut(&1).unwrap().problem = Some(problem);
        let (progressing, ready) = (
            find_condition(&new, ConditionType::Progressing),
            readiness(&new),
        );
        assert_eq!(
            (ready.reason, &ready.message),
            (progressing.reason, &progressing.message)
        );
        format!("{}: {}", ready.reason.name(), ready.message)
    };
    expect![[r#"
        Unschedulable: no node can run orders-1 (0/3 nodes are available): correct `scheduling`, `resources` or `replicas`, or add a node
        VolumeUnavailable: the claim data-orders-1 gets no volume (storageclass "fats" not found): correct `storage`, or check the storage class
        ImageUnavailable: an image of orders-1 cannot be pulled (ImagePullBackOff: not found): correct `version`, `image` or `pod.imagePullSecrets`
        PodNotStarted: the kubelet cannot start orders-1 (configmap "roots" not found) and keeps trying: if the error names something that is missing, provide it or correct the spec
        OutOfMemory: the container volume of orders-1 was killed for lack of memory: raise `resources.limits.memory`
        MemberCrashing: orders-1 does not run (volume crashes, exit code 1: permission denied): see `kubectl logs orders-1 --all-containers`, and correct the spec"#]].assert_eq(&problems.map(line).join("\n"));
}

#[test]
fn members_that_are_killed_for_memory_explain_a_lost_quorum() {
    let mut killed = observed("replicas 3 bootstrapped no-quorum; 0 unready; 1 unready; 2 unready");
    killed.pods.get_mut(&1).unwrap().problem = Some(PodProblem::OutOfMemory("metastore".into()));
    check(
        &killed,
        &OVERVIEW,
        expect![[r#"
        Available=Some(false) NoQuorum: no quorum of members is reachable; the container metastore of orders-1 was killed for lack of memory: raise `resources.limits.memory`
        Progressing=Some(false) OutOfMemory: the container metastore of orders-1 was killed for lack of memory: raise `resources.limits.memory`
        Degraded=Some(true) NoQuorum: No quorum of members is reachable; the container metastore of orders-1 was killed for lack of memory: raise `resources.limits.memory`"#]],
    );
}

#[test]
fn a_pod_without_a_node_stalls_the_cluster_only_after_its_deadline() {
    let progress = |pod: &str| {
        let mut growing = observed(&format!(
            "replicas 2 bootstrapped; 0 voter leader; 1 unknown {pod}"
        ));
        growing.record.had_operation = true;
        readiness(&growing).progress
    };
    assert_eq!(progress("unschedulable"), Progress::Reconciling);
    assert_eq!(progress("unschedulable failing"), Progress::Waiting);
}

#[test]
fn a_successor_that_finds_no_volume_degrades_the_cluster_after_its_time_to_start() {
    let mut short = observed(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 unknown unschedulable unbound",
    );
    let error = "3 node(s) didn't find available persistent volumes to bind";
    short.pods.get_mut(&2).unwrap().problem = Some(PodProblem::Unschedulable(error.into()));
    check(
        &short,
        &[ConditionType::Degraded],
        expect!["Degraded=Some(false) AsWanted: The cluster is as the spec requests."],
    );

    short.maintenance.now = 120;
    check(
        &short,
        &[ConditionType::Degraded],
        expect![
            "Degraded=Some(true) Unschedulable: without a member: orders-2; no node that can run orders-2 has a free volume (3 node(s) didn't find available persistent volumes to bind): create a PersistentVolume of the claim's class and size, or correct `storage`"
        ],
    );
}

#[test]
fn a_change_without_a_node_is_not_mistaken_for_a_lost_volume() {
    let mut single = observed("replicas 1 bootstrapped no-quorum; 0 unknown unschedulable");
    // Its volume may be on a node that no longer exists.
    assert_eq!(
        find_condition(&single, ConditionType::QuorumLost).status,
        None
    );
    single.record.rollout.template = Some("former".into());
    check(
        &single,
        &[ConditionType::Progressing, ConditionType::QuorumLost],
        expect![[r#"
        Progressing=Some(false) Unschedulable: no node can run orders-0 (0/3 nodes are available): correct `scheduling`, `resources` or `replicas`, or add a node
        QuorumLost=Some(false) AsWanted: enough members have data for a quorum"#]],
    );
}

#[test]
fn a_new_cluster_does_not_start_in_a_domain_that_does_not_exist() {
    let in_wrong_domain = |text: &str| {
        let mut cluster = observed(text);
        cluster.actual_domain = Some("k8s.example".into());
        cluster
    };
    let new = in_wrong_domain("replicas 3 no-set");
    check_observed(&new, expect!["(DomainUnknown)"]);
    check(
        &new,
        &[ConditionType::Available],
        expect![
            "Available=Some(false) DomainUnknown: the members have not started yet; names in the domain cluster.local cannot be resolved, and this Kubernetes uses k8s.example: set `clusterDomain` to k8s.example"
        ],
    );
    let mut started = in_wrong_domain("replicas 1 bootstrapped no-quorum; 0 initial");
    check(
        &started,
        &[ConditionType::Progressing],
        expect![
            "Progressing=Some(false) DomainUnknown: names in the domain cluster.local cannot be resolved, and this Kubernetes uses k8s.example: the members know each other by these names, so let its DNS server resolve them again"
        ],
    );
    started.record.cluster_id = None;
    check(
        &started,
        &[ConditionType::Progressing],
        expect![
            "Progressing=Some(false) DomainUnknown: names in the domain cluster.local cannot be resolved, and this Kubernetes uses k8s.example: the members have stored these names, so delete the cluster and its claims, and create it with `clusterDomain: k8s.example`"
        ],
    );
}

#[test]
fn a_claim_that_a_quota_refuses_is_reported() {
    let mut new = observed("replicas 1 set=1 unrecorded");
    refuse(
        &mut new,
        "PersistentVolumeClaim data-orders-0",
        "exceeded quota",
    );
    check(
        &new,
        &[ConditionType::Progressing],
        expect![
            "Progressing=Some(false) ObjectRefused: the PersistentVolumeClaim data-orders-0 could not be applied: exceeded quota"
        ],
    );
}

#[test]
fn a_healthy_new_cluster_reports_no_problem() {
    let mut starting = observed("replicas 1 unrecorded no-quorum; 0 empty initial assigned");
    check(
        &starting,
        &OVERVIEW,
        expect![[r#"
        Available=Some(false) Starting: the members have not started yet
        Progressing=Some(true) Starting: Members are starting. They count as stable when they have been ready for 15 seconds.
        Degraded=Some(false) AsWanted: The cluster is as the spec requests."#]],
    );
    starting.maintenance.now = 120;
    check_observed(&starting, expect!["(NoQuorum)"]);
    let serving = observed(
        "replicas 3 bootstrapped unrecorded; 0 voter leader recent; 1 voter recent; 2 voter recent",
    );
    check(
        &serving,
        &OVERVIEW,
        expect![[r#"
        Available=Some(true) AsWanted: 3 of 3 voting members serve
        Progressing=Some(true) Starting: Members are starting. They count as stable when they have been ready for 15 seconds.
        Degraded=Some(false) AsWanted: The cluster is as the spec requests."#]],
    );
}

#[test]
fn a_cause_does_not_refer_to_a_condition_that_reports_nothing() {
    let one_down = observed(
        "replicas 3 bootstrapped no-quorum; 0 unready node-down remote on=a1; 1 unready; 2 unready",
    );
    let quorum_lost = find_condition(&one_down, ConditionType::QuorumLost);
    assert_eq!(quorum_lost.status, Some(false));
    let message = find_condition(&one_down, ConditionType::Progressing).message;
    assert!(message.starts_with("the node a1 of orders-0"), "{message}");
}

#[test]
fn an_error_of_the_kubelet_causes_no_warning_in_the_first_minute() {
    let mut new = observed("replicas 1 unrecorded now=59; 0 unknown unready");
    let error = "failed to sync secret cache: timed out waiting for the condition";
    new.pods.get_mut(&0).unwrap().problem = Some(PodProblem::NotStarted(error.into()));
    check_observed(&new, expect!["(WaitingForPods)"]);
    assert_eq!(reason_details(&new, plan(&new).reason), None);

    new.maintenance.now = 60;
    check_observed(&new, expect!["(PodNotStarted)"]);
}

#[test]
fn the_taint_is_not_advised_for_a_node_that_has_it() {
    check_table(
        |observed| reason_details(observed, Reason::NodeUnreachable).unwrap(),
        expect![[r#"
            replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable terminating overdue; 2 voter; node worker-1 down out-of-service
                => the node worker-1 has the taint `out-of-service`, so Kubernetes is about to delete the pod of orders-1
            replicas 3 bootstrapped no-quorum; 0; 1 terminating overdue; 2 terminating overdue; node worker-1 down out-of-service; node worker-2 down
                => the unreachable node worker-2 prevents the pod of orders-2 from terminating. If the node is permanently shut down, `kubectl taint node worker-2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
        "#]],
    );
}
