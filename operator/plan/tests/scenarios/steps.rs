//! Sequences of steps for all purposes.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;
use metastore_plan::{
    ConditionUpdate, ObservedCluster, Reason, Step, conditions, plan, reason_details,
};

use crate::observed;

pub(crate) fn check(text: &str, expected: Expect) {
    check_observed(&observed(text), expected);
}

pub(crate) fn check_observed(observed: &ObservedCluster, expected: Expect) {
    let plan = plan(observed);
    let step = match &plan.step {
        Step::NoOp => String::new(),
        step => format!("{step} "),
    };
    expected.assert_eq(&format!("{step}({})", plan.reason.name()));
}

/// Returns the condition of this type for the observed state.
pub(crate) fn find_condition(
    observed: &ObservedCluster,
    condition_type: ConditionType,
) -> ConditionUpdate {
    let mut conditions = conditions(observed, &plan(observed)).into_iter();
    let condition = conditions.find(|update| update.condition == condition_type);
    condition.unwrap()
}

/// Checks the conditions that are true.
fn check_conditions(text: &str, expected: Expect) {
    let observed = observed(text);
    let lines: Vec<_> = conditions(&observed, &plan(&observed))
        .into_iter()
        .filter(|update| update.status == Some(true))
        .map(|update| {
            format!(
                "{}: {}: {}",
                update.condition.name(),
                update.reason.name(),
                update.message
            )
        })
        .collect();
    expected.assert_eq(&lines.join("\n"));
}

#[test]
fn all_members_of_a_new_cluster_start_together_on_empty_volumes() {
    check(
        "replicas 3 no-set",
        expect!["Create { replicas: 3 } (Beginning)"],
    );
    check("replicas 3 set=3", expect!["(WaitingForPods)"]);
    check(
        "replicas 3\n0 empty\n1 empty\n2 unknown",
        expect!["(WaitingForPods)"],
    );
    check(
        "replicas 3\n0 empty\n1 empty\n2 empty",
        expect![[r#"Found { volumes: ["new-0", "new-1", "new-2"] } (Beginning)"#]],
    );
    check(
        "replicas 3\n0 empty initial\n1 empty initial\n2 empty initial",
        expect![[
            r#"Assign { ordinal: 0, pod: "pod-0", volume: "new-0", mode: NewCluster(3) } (Beginning)"#
        ]],
    );
    check(
        "replicas 3\n0 empty initial assigned\n1 empty initial\n2 empty initial",
        expect![[
            r#"Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: NewCluster(3) } (Beginning)"#
        ]],
    );
    check(
        "replicas 3\n0 empty initial assigned\n1 empty initial assigned\n2 empty initial assigned",
        expect!["(Starting)"],
    );
    check(
        "replicas 3\n0 voter leader initial\n1 voter initial\n2 voter initial",
        expect!["(AsWanted)"],
    );
}

#[test]
fn replicas_can_change_before_the_bootstrap() {
    check(
        "replicas 3\n0 empty\n1 empty\n2 empty\n3 empty\n4 empty",
        expect!["Scale { from: 5, to: 3 } (Beginning)"],
    );
    check(
        "replicas 3 set=1\n0 empty",
        expect!["Scale { from: 1, to: 3 } (Beginning)"],
    );
}

#[test]
fn a_cluster_is_never_bootstrapped_twice() {
    check(
        "replicas 3 bootstrapped no-quorum\n0 empty\n1 empty\n2 empty",
        expect!["(NoQuorum)"],
    );
    check(
        "replicas 1 bootstrapped no-quorum\n0 empty",
        expect!["(NoQuorum)"],
    );
    check(
        "replicas 3 bootstrapped no-quorum\n0\n1 empty\n2 empty",
        expect!["(NoQuorum)"],
    );
}

#[test]
fn an_initial_member_that_loses_its_volume_joins_later() {
    // The third volume is not the recorded one.
    check(
        "replicas 3\n0 empty initial\n1 empty initial\n2 empty",
        expect![[
            r#"Assign { ordinal: 0, pod: "pod-0", volume: "new-0", mode: NewCluster(3) } (Beginning)"#
        ]],
    );
    check(
        "replicas 3\n0 voter leader initial\n1 voter initial\n2 voter unreachable empty",
        expect!["RemoveMember { member: 102 } (VolumeLost)"],
    );
}

#[test]
fn a_removed_initial_member_does_not_bootstrap_the_cluster_again() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 empty initial",
        expect![[r#"Adopt { ordinal: 2, volume: "new-2" } (ScalingOut)"#]],
    );
    let mut observed =
        observed("replicas 3 bootstrapped no-quorum\n0 unready\n1 unready\n2 empty initial");
    observed.record.members.remove(&2);
    check_observed(&observed, expect!["(NoQuorum)"]);
    // While it is a member, the others may need it.
    observed.record.members.insert(2);
    check_observed(
        &observed,
        expect![[
            r#"Assign { ordinal: 2, pod: "pod-2", volume: "new-2", mode: NewCluster(3) } (Beginning)"#
        ]],
    );
}

#[test]
fn a_member_with_a_lost_volume_is_replaced_with_the_same_ordinal() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter unreachable empty\n2 voter",
        expect!["RemoveMember { member: 101 } (VolumeLost)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 empty\n2 voter",
        expect![[r#"Adopt { ordinal: 1, volume: "new-1" } (ScalingOut)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 empty joining\n2 voter",
        expect!["AddLearner { ordinal: 1 } (ScalingOut)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner unreachable empty joining\n2 voter",
        expect![[
            r#"Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: ExistingCluster({0, 1, 2}) } (Beginning)"#
        ]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner unreachable empty joining assigned\n2 voter",
        expect!["(CatchingUp)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner lagging joining\n2 voter",
        expect!["(CatchingUp)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner joining\n2 voter",
        expect!["Promote { member: 101 } (ScalingOut)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter joining\n2 voter",
        expect!["(AsWanted)"],
    );
}

#[test]
fn all_members_with_lost_volumes_are_removed_before_new_ones_join() {
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter unreachable empty\n2 voter unreachable empty\n3 voter\n4 voter",
        expect!["RemoveMember { member: 101 } (VolumeLost)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 empty\n2 voter unreachable empty\n3 voter\n4 voter",
        expect!["RemoveMember { member: 102 } (VolumeLost)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 empty\n2 empty\n3 voter\n4 voter",
        expect![[r#"Adopt { ordinal: 1, volume: "new-1" } (ScalingOut)"#]],
    );
}

#[test]
fn a_joining_member_gets_the_updated_member_list() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner unreachable empty joining assigned outdated-peers\n2 voter",
        expect![[
            r#"Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: ExistingCluster({0, 1, 2}) } (Beginning)"#
        ]],
    );
    // The member has joined, so its initial cluster no longer matters.
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner lagging empty joining assigned outdated-peers\n2 voter",
        expect!["(CatchingUp)"],
    );
}

#[test]
fn a_learner_with_a_lost_volume_is_replaced() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 learner unreachable empty",
        expect!["RemoveMember { member: 102 } (VolumeLost)"],
    );
}

#[test]
fn an_unreachable_member_with_data_is_not_replaced() {
    check(
        "replicas 3 bootstrapped set=3\n0 voter leader\n1 voter unreachable no-pod\n2 voter",
        expect!["(MemberAway)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter unreachable unready\n2 voter",
        expect!["(MemberAway)"],
    );
}

#[test]
fn members_are_added_one_at_a_time() {
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter",
        expect!["Scale { from: 3, to: 4 } (ScalingOut)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 empty",
        expect![[r#"Adopt { ordinal: 3, volume: "new-3" } (ScalingOut)"#]],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 empty joining",
        expect!["AddLearner { ordinal: 3 } (ScalingOut)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 learner lagging",
        expect!["(CatchingUp)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 learner",
        expect!["Promote { member: 103 } (ScalingOut)"],
    );
    check(
        "replicas 5 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter",
        expect!["Scale { from: 4, to: 5 } (ScalingOut)"],
    );
}

#[test]
fn a_learner_is_promoted_only_after_it_is_recorded() {
    let mut observed = observed("replicas 2 bootstrapped\n0 voter leader\n1 learner");
    observed.record.members.remove(&1);
    check_observed(&observed, expect!["(CatchingUp)"]);
    observed.record.members.insert(1);
    check_observed(&observed, expect!["Promote { member: 101 } (ScalingOut)"]);
}

#[test]
fn a_volume_of_a_former_member_is_not_reused() {
    check(
        "replicas 3 bootstrapped set=2\n0 voter leader\n1 voter\n2 no-pod",
        expect![[r#"Discard { ordinal: 2, claim: "claim-2" } (ScalingOut)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2",
        expect![[r#"Discard { ordinal: 2, claim: "claim-2" } (ScalingOut)"#]],
    );
}

#[test]
fn a_volume_of_a_deleted_cluster_is_retained() {
    let mut leftover = observed("replicas 3 bootstrapped set=2\n0 voter leader\n1 voter\n2 no-pod");
    leftover.cluster.created = 1;
    check_observed(&leftover, expect!["(DataKept)"]);
    expect!["data-orders-2 has data of a deleted cluster, which are retained: to replace it with a new member, run `kubectl delete pvc data-orders-2`"
    ]
    .assert_eq(&reason_details(&leftover, Reason::DataKept).unwrap());
    leftover.claims.remove(&2);
    check_observed(&leftover, expect!["Scale { from: 2, to: 3 } (ScalingOut)"]);
    // A member used this volume before `replicas` was reduced for a while.
    let mut grown = observed("replicas 3 bootstrapped set=2\n0 voter leader\n1 voter\n2 no-pod");
    grown.cluster.created = 1;
    grown.claims.get_mut(&2).unwrap().has_used_by_annotation = true;
    check_observed(
        &grown,
        expect![[r#"Discard { ordinal: 2, claim: "claim-2" } (ScalingOut)"#]],
    );
    // Members have adopted such volumes, and are repaired like all others.
    let mut adopted = observed("replicas 3 bootstrapped\n0 voter leader\n1 foreign\n2 voter");
    adopted.cluster.created = 1;
    check_observed(
        &adopted,
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ScalingOut)"#]],
    );
}

#[test]
fn members_are_removed_one_at_a_time_before_their_pods() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter\n4 voter",
        expect!["RemoveMember { member: 104 } (ScalingIn)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter\n4",
        expect!["Scale { from: 5, to: 4 } (ScalingIn)"],
    );
    check(
        "replicas 3 bootstrapped set=4\n0 voter leader\n1 voter\n2 voter\n3 voter\n4 no-pod",
        expect!["RemoveMember { member: 103 } (ScalingIn)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter\n1 voter\n2 voter\n3 voter leader",
        expect!["MoveLeader { from: 103, to: 100 } (ScalingIn)"],
    );
    // The removal does not wait for unavailable members.
    check(
        "replicas 3 bootstrapped\n0 voter\n1 voter\n2 voter recent\n3 voter leader",
        expect!["MoveLeader { from: 103, to: 100 } (ScalingIn)"],
    );
}

#[test]
fn a_removal_leaves_a_quorum() {
    check(
        "replicas 2 bootstrapped\n0 voter leader\n1 voter unreachable\n2 voter",
        expect!["(QuorumAtRisk)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter unreachable\n2 voter\n3 voter\n4 voter",
        expect!["RemoveMember { member: 104 } (ScalingIn)"],
    );
    // A user drains nodes: these two members still respond but will stop soon.
    check(
        "replicas 4 bootstrapped\n0 voter leader\n1 voter terminating\n2 voter terminating\n3 voter\n4 voter",
        expect!["(QuorumAtRisk)"],
    );
    // A member without data does not count for the quorum, and the node of another one may never terminate its pod.
    for lost in ["voter", "learner"] {
        let peers = "replicas 3 bootstrapped\n0 voter leader\n1 voter terminating overdue";
        check(
            &format!("{peers}\n2 {lost} unreachable empty"),
            expect!["RemoveMember { member: 102 } (VolumeLost)"],
        );
    }
}

#[test]
fn a_change_reaches_unreachable_members_first_and_the_leader_last() {
    check(
        "replicas 3 bootstrapped changed\n0 voter leader outdated\n1 voter outdated\n2 voter outdated",
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter outdated\n2 voter outdated",
        expect![[r#"Restart { ordinal: 1, pod: "pod-1" } (Updating)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter outdated\n2 voter unreachable outdated",
        expect![[r#"Restart { ordinal: 2, pod: "pod-2" } (Updating)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter unreachable\n2 voter outdated",
        expect!["(OneAtATime)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter terminating outdated\n2 voter outdated",
        expect!["(OneAtATime)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter\n2 voter",
        expect!["MoveLeader { from: 100, to: 101 } (Updating)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter outdated\n1 voter leader\n2 voter",
        expect![[r#"Restart { ordinal: 0, pod: "pod-0" } (Updating)"#]],
    );
    check(
        "replicas 1 bootstrapped\n0 voter leader outdated",
        expect![[r#"Restart { ordinal: 0, pod: "pod-0" } (Updating)"#]],
    );
}

#[test]
fn a_leader_transfers_leadership_before_its_pod_is_deleted() {
    check(
        "replicas 3 bootstrapped\n0 voter leader terminating\n1 voter\n2 voter",
        expect!["MoveLeader { from: 100, to: 101 } (LeaderEnding)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter terminating\n1 voter leader\n2 voter",
        expect!["(AsWanted)"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader unreachable terminating\n1 voter\n2 voter",
        expect!["(MemberAway)"],
    );
}

#[test]
fn no_member_is_restarted_while_another_one_is_joining() {
    check(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 unknown unready\n2 voter outdated",
        expect!["(OneAtATime)"],
    );
}

#[test]
fn unreachable_members_are_not_changed_while_their_pods_are_ready() {
    check(
        "replicas 3 bootstrapped no-quorum\n0 outdated\n1 outdated\n2 outdated",
        expect!["(NoQuorum)"],
    );
    check(
        "replicas 3 bootstrapped no-quorum\n0 outdated unready\n1 outdated\n2 outdated",
        expect![[r#"Restart { ordinal: 0, pod: "pod-0" } (Updating)"#]],
    );
}

#[test]
fn a_new_cluster_that_cannot_start_accepts_a_change() {
    check(
        "replicas 3 changed\n0 unknown outdated unready\n1 unknown outdated unready\n2 unknown outdated unready",
        expect![[r#"Retemplate { template: "new" } (Updating)"#]],
    );
    check(
        "replicas 3\n0 unknown outdated unready\n1 unknown outdated unready\n2 unknown outdated unready",
        expect![[r#"Restart { ordinal: 0, pod: "pod-0" } (Updating)"#]],
    );
}

#[test]
fn a_volume_with_the_data_of_a_removed_member_is_not_used_for_the_next() {
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 learner unreachable foreign\n2 voter",
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ScalingOut)"#]],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 empty joining assigned\n2 voter",
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ScalingOut)"#]],
    );
}

#[test]
fn a_hibernated_cluster_resumes_with_its_data() {
    check(
        "replicas 3 bootstrapped hibernated\n0 voter leader\n1 voter\n2 voter",
        expect!["Scale { from: 3, to: 0 } (Hibernated)"],
    );
    check(
        "replicas 3 bootstrapped hibernated no-quorum set=0\n0 no-pod\n1 no-pod\n2 no-pod",
        expect!["(Hibernated)"],
    );
    check(
        "replicas 3 bootstrapped no-quorum set=0\n0 no-pod\n1 no-pod\n2 no-pod",
        expect!["Scale { from: 0, to: 3 } (NoQuorum)"],
    );
}

#[test]
fn a_deleted_statefulset_is_recreated_for_all_members() {
    check(
        "replicas 3 bootstrapped no-quorum no-set\n0 no-pod\n1 no-pod\n2 no-pod",
        expect!["Create { replicas: 3 } (Beginning)"],
    );
}

#[test]
fn a_paused_cluster_is_not_changed() {
    check(
        "replicas 3 bootstrapped paused\n0 voter leader\n1 voter unreachable empty\n2 voter",
        expect!["(Paused)"],
    );
}

#[test]
fn conditions_describe_the_observed_state() {
    check_conditions(
        "replicas 3\n0 empty\n1 empty\n2 empty",
        expect![[r#"
            Progressing: Beginning: The cluster or one of its members is being created.
            UpToDate: AsWanted: 3 of 3 members run the present spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter",
        expect![[r#"
            Available: AsWanted: 3 of 3 voting members serve
            UpToDate: AsWanted: 3 of 3 members run the present spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped\n0 voter leader outdated\n1 voter unreachable\n2 voter",
        expect![[r#"
            Available: AsWanted: 2 of 3 voting members serve
            Progressing: OneAtATime: Another member is unreachable or still starting.
            Degraded: OneAtATime: unreachable: orders-1"#]],
    );
    check_conditions(
        "replicas 4 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter",
        expect![[r#"
            Available: AsWanted: 4 of 4 voting members serve; one member less would tolerate as many failures
            UpToDate: AsWanted: 4 of 4 members run the present spec"#]],
    );
    check_conditions(
        "replicas 1 bootstrapped\n0 voter leader",
        expect![[r#"
            Available: AsWanted: 1 of 1 voting members serve; the cluster is unavailable while its node is drained
            UpToDate: AsWanted: 1 of 1 members run the present spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum\n0 unready\n1 empty\n2 empty",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable.
            QuorumLost: VolumeLost: the volumes of orders-1, orders-2 are lost: the cluster rejects writes, and no member is replaced; unless it has restarted since, orders-0 can still provide a snapshot (`etcdctl snapshot save`); to recover the cluster from it, create a MetaStoreTask with `recoverQuorum: {survivor: 0, confirm: 6f1c}`; add `dryRun: true` to see first what would be lost
            UpToDate: AsWanted: 3 of 3 members run the present spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum\n0 terminating overdue\n1 unready\n2",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable; the unreachable node worker-0 prevents the pod of orders-0 from terminating. If the node is permanently shut down, `kubectl taint node worker-0 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
            UpToDate: AsWanted: 3 of 3 members run the present spec"#]],
    );
    // Hibernation is no failure.
    check_conditions(
        "replicas 3 bootstrapped hibernated no-quorum set=0\n0 no-pod\n1 no-pod\n2 no-pod",
        expect![""],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum\n0\n1 unready\n2 unready",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable.
            UpToDate: AsWanted: 3 of 3 members run the present spec"#]],
    );
}
