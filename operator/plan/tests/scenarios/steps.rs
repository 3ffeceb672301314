//! Sequences of steps for all purposes.

use expect_test::{Expect, expect};
use metastore_plan::{Reason, conditions, plan, reason_details};

use crate::checks::{check, check_observed, check_steps};
use crate::fixtures::STABLE;
use crate::text::observed;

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
    check_steps(expect![[r#"
        replicas 3 no-set
            => Create { replicas: 3 } (Beginning)
        replicas 3 set=3
            => (WaitingForPods)
        replicas 3; 0 empty; 1 empty; 2 unknown
            => (WaitingForPods)
        replicas 3; 0 empty; 1 empty; 2 empty
            => Found { volumes: ["new-0", "new-1", "new-2"] } (Beginning)
        replicas 3; 0 empty initial; 1 empty initial; 2 empty initial
            => Assign { ordinal: 0, pod: "pod-0", volume: "new-0", mode: NewCluster(3) } (Beginning)
        replicas 3; 0 empty initial assigned; 1 empty initial; 2 empty initial
            => Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: NewCluster(3) } (Beginning)
        replicas 3; 0 empty initial assigned; 1 empty initial assigned; 2 empty initial assigned
            => (Starting)
        replicas 3; 0 voter leader initial; 1 voter initial; 2 voter initial
            => (AsWanted)
    "#]]);
}

#[test]
fn replicas_can_change_before_the_bootstrap() {
    check_steps(expect![[r#"
        replicas 3; 0 empty; 1 empty; 2 empty; 3 empty; 4 empty
            => Scale { from: 5, to: 3 } (Beginning)
        replicas 3 set=1; 0 empty
            => Scale { from: 1, to: 3 } (Beginning)
    "#]]);
}

#[test]
fn a_cluster_is_never_bootstrapped_twice() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum; 0 empty; 1 empty; 2 empty
            => (NoQuorum)
        replicas 1 bootstrapped no-quorum; 0 empty
            => (NoQuorum)
        replicas 3 bootstrapped no-quorum; 0; 1 empty; 2 empty
            => (NoQuorum)
    "#]]);
}

#[test]
fn an_initial_member_that_loses_its_volume_joins_later() {
    check_steps(expect![[r#"
        // The third volume is not the recorded one.
        replicas 3; 0 empty initial; 1 empty initial; 2 empty
            => Assign { ordinal: 0, pod: "pod-0", volume: "new-0", mode: NewCluster(3) } (Beginning)
        replicas 3; 0 voter leader initial; 1 voter initial; 2 voter unreachable empty
            => RemoveMember { member: 102 } (VolumeLost)
    "#]]);
}

#[test]
fn a_removed_initial_member_does_not_bootstrap_the_cluster_again() {
    check(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty initial",
        expect![[r#"Adopt { ordinal: 2, volume: "new-2" } (ReplacingMember)"#]],
    );
    let mut observed =
        observed("replicas 3 bootstrapped no-quorum; 0 unready; 1 unready; 2 empty initial");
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
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable empty; 2 voter
            => RemoveMember { member: 101 } (VolumeLost)
        replicas 3 bootstrapped; 0 voter leader; 1 empty; 2 voter
            => Adopt { ordinal: 1, volume: "new-1" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 empty joining; 2 voter
            => AddLearner { ordinal: 1 } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 learner unreachable empty joining; 2 voter
            => Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: ExistingCluster({0, 1, 2}) } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 learner unreachable empty joining assigned; 2 voter
            => (CatchingUp)
        replicas 3 bootstrapped; 0 voter leader; 1 learner lagging joining; 2 voter
            => (CatchingUp)
        replicas 3 bootstrapped; 0 voter leader; 1 learner joining; 2 voter
            => Promote { member: 101 } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter joining; 2 voter
            => (AsWanted)
    "#]]);
}

#[test]
fn all_members_with_lost_volumes_are_removed_before_new_ones_join() {
    check_steps(expect![[r#"
        replicas 5 bootstrapped; 0 voter leader; 1 voter unreachable empty; 2 voter unreachable empty; 3 voter; 4 voter
            => RemoveMember { member: 101 } (VolumeLost)
        replicas 5 bootstrapped; 0 voter leader; 1 empty; 2 voter unreachable empty; 3 voter; 4 voter
            => RemoveMember { member: 102 } (VolumeLost)
        replicas 5 bootstrapped; 0 voter leader; 1 empty; 2 empty; 3 voter; 4 voter
            => Adopt { ordinal: 1, volume: "new-1" } (ReplacingMember)
    "#]]);
}

#[test]
fn a_joining_member_gets_the_updated_member_list() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 learner unreachable empty joining assigned outdated-peers; 2 voter
            => Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: ExistingCluster({0, 1, 2}) } (ReplacingMember)
        // The member has joined, so its initial cluster no longer matters.
        replicas 3 bootstrapped; 0 voter leader; 1 learner lagging empty joining assigned outdated-peers; 2 voter
            => (CatchingUp)
    "#]]);
}

#[test]
fn a_learner_with_a_lost_volume_is_replaced() {
    check(
        "replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner unreachable empty",
        expect!["RemoveMember { member: 102 } (VolumeLost)"],
    );
}

#[test]
fn an_unreachable_member_with_data_is_not_replaced() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped set=3; 0 voter leader; 1 voter unreachable no-pod; 2 voter
            => (MemberAway)
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unready; 2 voter
            => (MemberAway)
    "#]]);
}

#[test]
fn members_are_added_one_at_a_time() {
    check_steps(expect![[r#"
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter
            => Scale { from: 3, to: 4 } (ScalingOut)
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 empty
            => Adopt { ordinal: 3, volume: "new-3" } (ScalingOut)
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 empty joining
            => AddLearner { ordinal: 3 } (ScalingOut)
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 learner lagging
            => (CatchingUp)
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 learner
            => Promote { member: 103 } (ScalingOut)
        replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter
            => Scale { from: 4, to: 5 } (ScalingOut)
    "#]]);
}

#[test]
fn a_learner_is_promoted_only_after_it_is_recorded() {
    let mut observed = observed("replicas 2 bootstrapped; 0 voter leader; 1 learner");
    observed.record.members.remove(&1);
    check_observed(&observed, expect!["(CatchingUp)"]);
    observed.record.members.insert(1);
    check_observed(&observed, expect!["Promote { member: 101 } (ScalingOut)"]);
}

#[test]
fn a_volume_of_a_former_member_is_not_reused() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped set=2; 0 voter leader; 1 voter; 2 no-pod
            => Discard { ordinal: 2, claim: "claim-2" } (ScalingOut)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2
            => Discard { ordinal: 2, claim: "claim-2" } (ReplacingMember)
    "#]]);
}

#[test]
fn a_volume_of_a_deleted_cluster_is_retained() {
    let mut leftover = observed("replicas 3 bootstrapped set=2; 0 voter leader; 1 voter; 2 no-pod");
    leftover.cluster.created = 1;
    check_observed(&leftover, expect!["(DataKept)"]);
    expect!["data-orders-2 has data of a deleted cluster, which is retained: to replace it with a new member, run `kubectl delete pvc data-orders-2`"
    ]
    .assert_eq(&reason_details(&leftover, Reason::DataRetained).unwrap());
    leftover.claims.remove(&2);
    check_observed(&leftover, expect!["Scale { from: 2, to: 3 } (ScalingOut)"]);
    // A member used this volume before `replicas` was reduced for a while.
    let mut grown = observed("replicas 3 bootstrapped set=2; 0 voter leader; 1 voter; 2 no-pod");
    grown.cluster.created = 1;
    grown.claims.get_mut(&2).unwrap().has_used_by_annotation = true;
    check_observed(
        &grown,
        expect![[r#"Discard { ordinal: 2, claim: "claim-2" } (ScalingOut)"#]],
    );
    // Members have adopted such volumes, and are repaired like all others.
    let mut adopted = observed("replicas 3 bootstrapped; 0 voter leader; 1 foreign; 2 voter");
    adopted.cluster.created = 1;
    check_observed(
        &adopted,
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)"#]],
    );
}

#[test]
fn members_are_removed_one_at_a_time_before_their_pods() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4 voter
            => RemoveMember { member: 104 } (ScalingIn)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4
            => Scale { from: 5, to: 4 } (ScalingIn)
        replicas 3 bootstrapped set=4; 0 voter leader; 1 voter; 2 voter; 3 voter; 4 no-pod
            => RemoveMember { member: 103 } (ScalingIn)
        replicas 3 bootstrapped; 0 voter; 1 voter; 2 voter; 3 voter leader
            => MoveLeader { from: 103, to: 100 } (ScalingIn)
        // The removal does not wait for unavailable members.
        replicas 3 bootstrapped; 0 voter; 1 voter; 2 voter recent; 3 voter leader
            => MoveLeader { from: 103, to: 100 } (ScalingIn)
    "#]]);
}

#[test]
fn a_removal_leaves_a_quorum() {
    check_steps(expect![[r#"
        replicas 2 bootstrapped; 0 voter leader; 1 voter unreachable; 2 voter
            => (QuorumAtRisk)
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable; 2 voter; 3 voter; 4 voter
            => RemoveMember { member: 104 } (ScalingIn)
        // A user drains nodes: these two members still respond but will stop soon.
        replicas 4 bootstrapped; 0 voter leader; 1 voter terminating; 2 voter terminating; 3 voter; 4 voter
            => (QuorumAtRisk)
    "#]]);
    // A member without data does not count for the quorum, and the node of another one may never terminate its pod.
    for lost in ["voter", "learner"] {
        let peers = "replicas 3 bootstrapped; 0 voter leader; 1 voter terminating overdue";
        check(
            &format!("{peers}; 2 {lost} unreachable empty"),
            expect!["RemoveMember { member: 102 } (VolumeLost)"],
        );
    }
}

#[test]
fn a_change_reaches_unreachable_members_first_and_the_leader_last() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped changed; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
            => Retemplate { template: "new" } (Updating)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter outdated; 2 voter outdated
            => Restart { ordinal: 1, pod: "pod-1" } (Updating)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter outdated; 2 voter unreachable outdated
            => Restart { ordinal: 2, pod: "pod-2" } (Updating)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable; 2 voter outdated
            => (OneAtATime)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter terminating outdated; 2 voter outdated
            => (OneAtATime)
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter; 2 voter
            => MoveLeader { from: 100, to: 101 } (Updating)
        replicas 3 bootstrapped; 0 voter outdated; 1 voter leader; 2 voter
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
        replicas 1 bootstrapped; 0 voter leader outdated
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
    "#]]);
}

#[test]
fn a_leader_transfers_leadership_before_its_pod_is_deleted() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader terminating; 1 voter; 2 voter
            => MoveLeader { from: 100, to: 101 } (LeaderEnding)
        replicas 3 bootstrapped; 0 voter terminating; 1 voter leader; 2 voter
            => (PodNotReady)
        replicas 3 bootstrapped; 0 voter leader unreachable terminating; 1 voter; 2 voter
            => (MemberAway)
    "#]]);
}

#[test]
fn no_member_is_restarted_while_another_one_is_joining() {
    check(
        "replicas 3 bootstrapped; 0 voter leader outdated; 1 unknown unready; 2 voter outdated",
        expect!["(OneAtATime)"],
    );
}

#[test]
fn unreachable_members_are_not_changed_while_their_pods_are_ready() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped no-quorum; 0 outdated; 1 outdated; 2 outdated
            => (NoQuorum)
        replicas 3 bootstrapped no-quorum; 0 outdated unready; 1 outdated; 2 outdated
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
    "#]]);
}

#[test]
fn a_new_cluster_that_cannot_start_accepts_a_change() {
    check_steps(expect![[r#"
        replicas 3 changed; 0 unknown outdated unready; 1 unknown outdated unready; 2 unknown outdated unready
            => Retemplate { template: "new" } (Updating)
        replicas 3; 0 unknown outdated unready; 1 unknown outdated unready; 2 unknown outdated unready
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
    "#]]);
}

#[test]
fn a_volume_with_the_data_of_a_removed_member_is_not_used_for_the_next() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 learner unreachable foreign; 2 voter
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 empty joining assigned; 2 voter
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
    "#]]);
}

#[test]
fn a_hibernated_cluster_resumes_with_its_data() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped hibernated; 0 voter leader; 1 voter; 2 voter
            => Scale { from: 3, to: 0 } (Hibernated)
        replicas 3 bootstrapped hibernated no-quorum set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => (Hibernated)
        replicas 3 bootstrapped no-quorum set=0; 0 no-pod; 1 no-pod; 2 no-pod
            => Scale { from: 0, to: 3 } (NoQuorum)
    "#]]);
}

#[test]
fn a_deleted_statefulset_is_recreated_for_all_members() {
    check(
        "replicas 3 bootstrapped no-quorum no-set; 0 no-pod; 1 no-pod; 2 no-pod",
        expect!["Create { replicas: 3 } (Beginning)"],
    );
}

#[test]
fn a_paused_cluster_is_not_changed() {
    check(
        "replicas 3 bootstrapped paused; 0 voter leader; 1 voter unreachable empty; 2 voter",
        expect!["(Paused)"],
    );
}

#[test]
fn conditions_describe_the_observed_state() {
    check_conditions(
        "replicas 3; 0 empty; 1 empty; 2 empty",
        expect![[r#"
            Progressing: Beginning: The cluster or one of its members is being created.
            UpToDate: AsWanted: 3 of 3 members run the current spec"#]],
    );
    check_conditions(
        STABLE,
        expect![[r#"
            Available: AsWanted: 3 of 3 voting members serve
            UpToDate: AsWanted: 3 of 3 members run the current spec
            FaultTolerant: AsWanted: the quorum survives the failure of any one node; no second zone is known"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable; 2 voter",
        expect![[r#"
            Available: AsWanted: 2 of 3 voting members serve
            Progressing: OneAtATime: Another member is unreachable or still starting.
            Degraded: OneAtATime: unreachable: orders-1"#]],
    );
    check_conditions(
        "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter",
        expect![[r#"
            Available: AsWanted: 4 of 4 voting members serve; one member less would tolerate as many failures
            UpToDate: AsWanted: 4 of 4 members run the current spec
            FaultTolerant: AsWanted: the quorum survives the failure of any one node; no second zone is known"#]],
    );
    check_conditions(
        "replicas 1 bootstrapped; 0 voter leader",
        expect![[r#"
            Available: AsWanted: 1 of 1 voting members serve; the cluster is unavailable while its node is drained
            UpToDate: AsWanted: 1 of 1 members run the current spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum; 0 unready; 1 empty; 2 empty",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable.
            QuorumLost: VolumeLost: the volumes of orders-1, orders-2 are lost: the cluster rejects writes, and no member is replaced; unless it has restarted since, orders-0 can still provide a snapshot (`etcdctl snapshot save`); `kubectl metastore recover orders orders-0 -n shop` shows what a recovery from it would lose; to recover, add `--yes`, or create a MetaStoreTask with `recoverQuorum: {survivor: 0, confirm: 6f1c}`
            UpToDate: AsWanted: 3 of 3 members run the current spec"#]],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum; 0 terminating overdue; 1 unready; 2",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable; the unreachable node worker-0 prevents the pod of orders-0 from terminating. If the node is permanently shut down and does not have this taint yet, `kubectl taint node worker-0 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute` deletes the pod and releases its volume
            UpToDate: AsWanted: 3 of 3 members run the current spec"#]],
    );
    // Hibernation is no failure.
    check_conditions(
        "replicas 3 bootstrapped hibernated no-quorum set=0; 0 no-pod; 1 no-pod; 2 no-pod",
        expect![""],
    );
    check_conditions(
        "replicas 3 bootstrapped no-quorum; 0; 1 unready; 2 unready",
        expect![[r#"
            Degraded: NoQuorum: No quorum of members is reachable.
            UpToDate: AsWanted: 3 of 3 members run the current spec"#]],
    );
}
