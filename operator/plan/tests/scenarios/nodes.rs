//! Members and leaders on nodes that are cordoned, down or deleted.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::{MemberId, ObservedCluster, Step, plan};

use crate::checks::{check_steps, check_table, find_condition, readiness, summary};
use crate::tasks::{check_task, with_task};
use crate::text::observed;

pub(crate) fn step_or_message(observed: &ObservedCluster) -> String {
    match plan(observed).step {
        Step::NoOp => summary(&find_condition(observed, ConditionType::Progressing)),
        step => step.to_string(),
    }
}

fn fault_tolerance(observed: &ObservedCluster) -> String {
    summary(&find_condition(observed, ConditionType::FaultTolerant))
}

#[test]
fn the_member_of_a_deleted_node_is_replaced_beside_a_healthy_quorum() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1
                => RemoveMember { member: 102 }
            replicas 3 bootstrapped now=60; 0 voter leader on=a1; 1 voter on=b1; 2 unknown unschedulable on=c1; node a1; node b1
                => Discard { ordinal: 2, claim: "claim-2" }
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter lagging on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1
                => Some(false) VolumeStranded: the volume of orders-2 is on the node c1, which is deleted: it is not replaced without a healthy quorum of other members
            // A damaged member is replaced only afterwards, so it counts beside an intact one.
            replicas 3 bootstrapped now=60; 0 voter leader on=a1; 1 voter damaged on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1
                => RemoveMember { member: 102 }
            // The kubelet may register again.
            replicas 3 bootstrapped now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable on=c1; node a1; node b1
                => Some(true) VolumeStranded: the volume of orders-2 is on the node c1, which is deleted: if that lasts, the claim data-orders-2 and its volume are deleted at 1970-01-01 00:01:00 UTC, or as soon as it is its turn, and the member is rebuilt
        "#]],
    );
}

#[test]
fn a_volume_on_a_node_that_exists_is_kept_for_the_time_in_the_spec() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped now=9999; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1; node c1 cordoned
                => Some(false) VolumeStranded: the volume of orders-2 is on the node c1, which is cordoned or tainted: if that is permanent, `kubectl metastore replace-member orders 2 -n shop` rebuilds the member on another node
            replicas 3 bootstrapped replace-after=60 now=59; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1; node c1 cordoned
                => Some(true) VolumeStranded: the volume of orders-2 is on the node c1, which is cordoned or tainted: if that lasts, the claim data-orders-2 and its volume are deleted at 1970-01-01 00:01:00 UTC, or as soon as it is its turn, and the member is rebuilt
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1; node c1 cordoned
                => RemoveMember { member: 102 }
            replicas 3 bootstrapped replace-after=60 now=60 own-nodes; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1; node c1 cordoned
                => Some(false) VolumeStranded: the volume of orders-2 is on the node c1, which is cordoned or tainted: no other node can run it, so add or uncordon a node, or correct `scheduling`
            replicas 3 bootstrapped replace-after=60 now=60 even-zones; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable on=c1; node a1; node b1; node a2; node c1 down
                => Some(false) NodeDown: the node c1 of orders-2 is not ready: no other node can run it, so add or uncordon a node in the zone c, or correct `scheduling`
            replicas 3 bootstrapped replace-after=60 now=60 even-zones; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable on=c1; node a1; node b1; node c1 down; node c2
                => RemoveMember { member: 102 }
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 unready terminating deleted on=c1; node a1; node b1; node c1 down
                => Release { ordinal: 2, pod: "pod-2" }
            // Only the kubelet hangs.
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unready on=c1; node a1; node b1; node c1 down
                => Some(false) NodeDown: the node c1 of orders-2 is not ready: the member still responds
        "#]],
    );
}

#[test]
fn without_the_permission_the_status_names_the_command() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable remote on=c1
                => Some(false) Unschedulable: no node can run orders-2 with its volume (0/3 nodes are available): if the volume is bound to a node or zone that will not run it again, `kubectl metastore replace-member orders 2 -n shop` rebuilds the member elsewhere; otherwise correct `scheduling` or `resources`, or provide a node
            // After a restore or a recovery.
            replicas 3 bootstrapped; 0 voter leader; 1 unknown unschedulable; 2 unknown unschedulable
                => Some(false) Unschedulable: no node can run orders-1 with its volume (0/3 nodes are available): if the volume is bound to a node or zone that will not run it again, `kubectl delete pvc/data-orders-1 pod/orders-1 -n shop --wait=false` rebuilds the member elsewhere; otherwise correct `scheduling` or `resources`, or provide a node
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable node-down remote on=c1
                => Some(false) NodeDown: the node c1 of orders-2 is not ready: if the node is permanently shut down, `kubectl metastore replace-member orders 2 -n shop --fenced` rebuilds the member on another node; `storage.replaceAfterSeconds` has no effect, because the operator cannot read nodes: set `watchNodes` in its chart
        "#]],
    );
}

#[test]
fn ready_says_why_a_member_keeps_the_former_spec() {
    let text = "replicas 1 bootstrapped; 0 voter leader outdated on=a1; node a1 unselected";
    let message = readiness(&observed(text)).message;
    assert!(
        message.starts_with("orders-0 is not restarted"),
        "{message}"
    );
}

#[test]
fn a_member_that_could_not_return_to_its_volume_keeps_running_until_it_moves() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped own-nodes now=9999; 0 voter leader outdated on=a1; 1 voter outdated on=a1; 2 voter outdated on=a1; node a1; node a2
                => Some(false) VolumeStranded: orders-0 is not restarted, because its volume is on the node a1, which `scheduling` does not allow for it: if that is permanent, `kubectl metastore replace-member orders 0 -n shop` rebuilds the member on another node
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader outdated on=a1; 1 voter outdated on=a1; 2 voter outdated on=a1; node a1; node a2 unselected
                => Some(false) VolumeStranded: orders-0 is not restarted, because its volume is on the node a1, which `scheduling` does not allow for it: no other node can run it, so add or uncordon a node, or correct `scheduling`
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader outdated on=a1; 1 voter outdated on=a1; 2 voter outdated on=a1; node a1; node a2
                => RemoveMember { member: 101 }
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader outdated on=a1; 1 voter recent on=a2; 2 voter outdated on=a1; node a1; node a2; node a3
                => Some(true) VolumeStranded: orders-0 is not restarted, because its volume is on the node a1, which `scheduling` does not allow for it: if that lasts, the claim data-orders-0 and its volume are deleted at 1970-01-01 00:01:00 UTC, or as soon as it is its turn, and the member is rebuilt
        "#]],
    );
}

#[test]
fn without_a_quorum_a_pod_without_a_vote_leaves_the_node_of_a_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped own-nodes no-quorum; 0 voter unready on=a1; 1 voter unknown unschedulable on=b1; 2 learner unready on=b1; node a1; node b1
            => Restart { ordinal: 2, pod: "pod-2" } (NoQuorum)
        replicas 3 bootstrapped own-nodes no-quorum; 0 voter unready on=a1; 1 voter unready on=b1; 2 learner unknown unschedulable on=b1; node a1; node b1
            => (VolumeStranded)
        replicas 3 bootstrapped own-nodes no-quorum; 0 voter unready on=a1; 1 voter unknown unschedulable on=b1; 2 empty on=b1; node a1; node b1
            => Restart { ordinal: 2, pod: "pod-2" } (NoQuorum)
        replicas 3 bootstrapped even-zones no-quorum; 0 voter unready on=a1; 1 voter unknown unschedulable on=b1; 2 empty on=b2; node a1; node b1; node b2; node c1 down
            => Restart { ordinal: 2, pod: "pod-2" } (NoQuorum)
        replicas 3 bootstrapped own-nodes no-quorum; 0 voter unready on=a1; 1 voter unknown unschedulable on=b1; 2 empty on=b1; node a1; node b1 cordoned
            => (VolumeStranded)
    "#]]);
}

#[test]
fn the_leader_leaves_a_cordoned_node() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter on=c1; node a1 cordoned; node b1 cordoned; node c1
            => MoveLeader { from: 100, to: 102 } (NodeCordoned)
        replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter unreachable; 2 voter on=c1; node a1 cordoned; node c1
            => MoveLeader { from: 100, to: 102 } (NodeCordoned)
        replicas 3 bootstrapped leader-zones; 0 voter on=a1; 1 voter leader on=b1; 2 voter on=c1; node a1 cordoned; node b1; node c1
            => (AsWanted)
    "#]]);
}

#[test]
fn a_condition_names_the_failure_that_would_end_the_quorum() {
    check_table(
        fault_tolerance,
        expect![[r#"
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter on=c1; node a1; node b1; node c1
                => Some(true) AsWanted: the quorum survives the failure of any one node or zone
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable on=c1; node a1; node b1; node c1
                => Some(false) NoSpareMember: the failure of orders-0 or orders-1 would end the quorum
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter on=b1
                => Some(false) SharedNode: the failure of the node b1, with orders-1, orders-2, would end the quorum: `scheduling.nodes: Required` keeps members apart
            replicas 3 bootstrapped; 0 voter leader zone=a; 1 voter zone=a; 2 voter zone=b
                => Some(false) SharedZone: the failure of the zone a, with orders-0, orders-1, would end the quorum: only members in three zones survive that of any one
            replicas 3 bootstrapped; 0 voter leader zone=a; 1 voter zone=a; 2 voter zone=a
                => Some(true) AsWanted: the quorum survives the failure of any one node; no second zone is known
        "#]],
    );
}

#[test]
fn a_running_member_keeps_its_hand_made_volume_until_a_free_one_exists() {
    let text = "replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter hand-made on=c1; node a1; node b1; node c1";
    let replace = |text: &str| with_task(text, "replaceMember: {ordinal: 2}");
    check_task(
        &replace(text),
        expect!["(AsWanted)"],
        expect![
            "Some(false) Refused: orders-2 is not replaced, because its volume is hand-made, and no free one is on a node that can run the new member: create a PersistentVolume there"
        ],
    );

    let removal = Step::RemoveMember {
        member: MemberId::new(102),
    };
    assert_eq!(plan(&replace(&format!("{text} free-volume"))).step, removal);
    let silent = text.replace("hand-made", "unreachable hand-made");
    assert_eq!(plan(&replace(&silent)).step, removal);
}

#[test]
fn a_task_removes_no_member_whose_successor_has_no_node() {
    let text = "replicas 3 bootstrapped own-nodes; 0 voter leader on=a1; 1 voter on=b1; 2 voter on=c1; node a1; node b1; node c1 cordoned";
    let replace = |text: &str| with_task(text, "replaceMember: {ordinal: 2}");
    check_task(
        &replace(text),
        expect!["(AsWanted)"],
        expect![
            "Some(false) Refused: orders-2 is not replaced, because no node could run the new member: add or uncordon a node, or correct `scheduling`"
        ],
    );
    check_task(
        &replace(&format!("{text}; node c2")),
        expect!["RemoveMember { member: 102 } (Requested)"],
        expect!["None Requested: orders-2 is being replaced"],
    );
}
