//! A claim is deleted while a pod uses it: Kubernetes keeps it until the pod has terminated, and then deletes the
//! volume as well.

use expect_test::expect;

use crate::checks::{check, check_degraded, check_steps};
use crate::common::new_task;
use crate::tasks::describe_condition;
use crate::text::observed;

#[test]
fn no_member_starts_on_a_volume_that_is_being_deleted() {
    check_steps(expect![[r#"
        // A user scaled the StatefulSet just when the claim of a former member was deleted.
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty deleted
            => Discard { ordinal: 2, claim: "claim-2" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 unknown unready deleted
            => Discard { ordinal: 2, claim: "claim-2" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 empty joining deleted
            => Discard { ordinal: 2, claim: "claim-2" } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner unreachable empty joining deleted
            => RemoveMember { member: 102 } (VolumeLeaving)
    "#]]);
}

#[test]
fn no_new_cluster_starts_on_a_volume_that_is_being_deleted() {
    check_steps(expect![[r#"
        replicas 3; 0 empty; 1 empty deleted; 2 empty
            => Restart { ordinal: 1, pod: "pod-1" } (VolumeLeaving)
        replicas 3; 0 empty initial deleted; 1 empty initial; 2 empty initial
            => Assign { ordinal: 1, pod: "pod-1", volume: "new-1", mode: NewCluster(3) } (Beginning)
    "#]]);
}

#[test]
fn a_member_on_a_terminating_volume_is_replaced_while_its_pod_runs() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter deleted; 2 voter
            => RemoveMember { member: 101 } (VolumeLeaving)
        replicas 3 bootstrapped; 0 voter leader deleted; 1 voter; 2 voter
            => MoveLeader { from: 100, to: 101 } (VolumeLeaving)
        replicas 3 bootstrapped; 0 voter leader; 1 deleted; 2 voter
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
        // Hibernation would delete its pod.
        replicas 3 bootstrapped hibernated; 0 voter leader; 1 voter deleted; 2 voter
            => RemoveMember { member: 101 } (VolumeLeaving)
    "#]]);
}

#[test]
fn members_on_terminating_volumes_are_replaced_one_at_a_time() {
    let unreachable =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter deleted; 2 voter unreachable unready";
    check(unreachable, expect!["(VolumeLeaving)"]);
    check_steps(expect![[r#"
        // The first of them was removed from its volume and has not joined again yet.
        replicas 3 bootstrapped; 0 voter leader; 1 empty joining; 2 voter deleted
            => AddLearner { ordinal: 1 } (ReplacingMember)
        replicas 3 bootstrapped; 0 voter leader; 1 learner lagging; 2 voter deleted
            => (VolumeLeaving)
        // Removing an unreachable member does not leave the other one without redundancy.
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unready deleted; 2 voter
            => RemoveMember { member: 101 } (VolumeLeaving)
    "#]]);
}

#[test]
fn the_pod_of_the_only_member_is_kept_and_a_solution_is_reported() {
    let single = "replicas 1 bootstrapped; 0 voter leader deleted";
    check(single, expect!["(VolumeLeaving)"]);
    check_degraded(
        &observed(single),
        expect![
            "the claim data-orders-0 is terminating, and the data of orders-0 will be deleted with its pod; no other member has this data: set `replicas` to 3 until it is replaced"
        ],
    );
    for text in [
        "replicas 1 bootstrapped; 0 voter leader outdated deleted",
        "replicas 1 bootstrapped hibernated; 0 voter leader deleted",
    ] {
        check(text, expect!["(VolumeLeaving)"]);
    }
    check(
        "replicas 3 bootstrapped; 0 voter leader deleted",
        expect!["Scale { from: 1, to: 2 } (ScalingOut)"],
    );
}

#[test]
fn no_recovery_uses_a_volume_that_is_being_deleted() {
    let lost = "replicas 3 bootstrapped no-quorum recover=2; 0 empty; 1 empty; 2 unready deleted";
    check(lost, expect!["(NoQuorum)"]);
    let task = new_task("recoverQuorum: {survivor: 2, confirm: 6f1c}");
    expect!["Some(false) Refused: the claim data-orders-2 is terminating, and the data of orders-2 will be deleted with its pod: save them (`etcdctl snapshot save`), and restore them by a MetaStoreTask with `restore`"
    ]
    .assert_eq(&describe_condition(&observed(lost), &task));
}
