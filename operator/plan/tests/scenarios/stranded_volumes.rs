//! When the volume of a member that cannot run on its node is given up, and what the status says before.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;
use metastore_plan::members::countdown::{announcements, countdowns};
use metastore_plan::{ObservedCluster, Step, conditions, plan};

use crate::checks::{check_table, check_up_to_date, summary};
use crate::nodes::step_or_message;
use crate::text::{STORAGE, observed};

const OTHERS: &str = "0 voter leader on=a1; 1 voter on=b1; node a1; node b1";
const DOWN: &str = "2 voter unreachable on=c1; node c1 down";

/// Runs passes that keep the record. Each line has the time, further words for the cluster, and the state of the third member.
/// With `returned=<time>` the API server has been back since then.
fn check_passes(table: Expect) {
    let mut record = std::collections::BTreeMap::new();
    let mut output = String::new();
    for line in table.data().trim().lines().map(str::trim) {
        if line.starts_with("=>") {
            continue;
        }
        let (flags, third) = line.split_once(';').unwrap();
        let third = third.replace("DOWN", DOWN);
        let mut observed = observed(&format!(
            "replicas 3 bootstrapped {flags}; {OTHERS}; {third}"
        ));
        let returned = flags
            .split(' ')
            .find_map(|word| word.strip_prefix("returned="));
        observed.maintenance.observed_since = returned.map_or(0, |time| time.parse().unwrap());
        observed.record.countdowns = record;
        record = countdowns(&observed);

        let mut result = match record.get(&2).and_then(|countdown| countdown.delete_at) {
            Some(time) => format!("deleted at {time}"),
            None => "kept".to_owned(),
        };
        if !announcements(&observed).is_empty() {
            result += ", event";
        }
        if record == observed.record.countdowns {
            result += ", same status";
        }
        let step = plan(&observed).step;
        if step != Step::NoOp {
            result += &format!(", {step}");
        }
        output += &format!("{line}\n    => {result}\n");
    }
    table.assert_eq(&output);
}

#[test]
fn the_delay_counts_from_its_own_cause() {
    check_passes(expect![[r#"
        now=1000 replace-after=150; 2 voter outdated on=c1; node c1 cordoned
            => deleted at 1150, event
        now=1149 replace-after=150; 2 voter outdated on=c1; node c1 cordoned
            => deleted at 1150, same status
        now=1150 replace-after=150; 2 voter outdated on=c1; node c1 cordoned
            => deleted at 1150, same status, RemoveMember { member: 102 }
    "#]]);
    // The kubelet has hung for long, and now the member misses one request.
    check_passes(expect![[r#"
        now=1000 replace-after=150; 2 voter on=c1; node c1 down
            => kept, same status
        now=2000 replace-after=150; DOWN
            => deleted at 2150, event
        now=2005 replace-after=150; 2 voter on=c1; node c1 down
            => kept
    "#]]);
}

#[test]
fn time_without_a_quorum_does_not_count() {
    check_passes(expect![[r#"
        now=0 replace-after=150 no-quorum; DOWN
            => kept, same status
        now=1000 replace-after=150; DOWN
            => deleted at 1150, event
        now=1100 replace-after=150 no-quorum; DOWN
            => kept
        now=1900 replace-after=150 no-quorum; DOWN
            => kept, same status
        now=2000 replace-after=150; DOWN
            => deleted at 2050, event
        now=2050 replace-after=150; DOWN
            => deleted at 2050, same status, RemoveMember { member: 102 }
    "#]]);
}

#[test]
fn the_delay_starts_again_after_an_outage_of_the_api_server() {
    check_passes(expect![[r#"
        now=0 replace-after=150; DOWN
            => deleted at 150, event
        now=1001 replace-after=150 returned=1000; DOWN
            => deleted at 1150, event
        now=1150 replace-after=150 returned=1000; DOWN
            => deleted at 1150, same status, RemoveMember { member: 102 }
        now=2000 replace-after=150 returned=2000; 2 unready on=c1; node c1 down
            => deleted at 1150, same status, Discard { ordinal: 2, claim: "claim-2" }
    "#]]);
}

#[test]
fn a_deletion_is_announced_even_if_its_delay_is_over() {
    check_passes(expect![[r#"
        now=0; DOWN
            => kept
        now=1000 replace-after=900 paused; DOWN
            => kept, same status
        now=2000 replace-after=900 own-nodes; DOWN
            => kept, same status
        now=3000 replace-after=900; DOWN
            => deleted at 3010, event
        now=3005 replace-after=9000; DOWN
            => deleted at 9000, event
        now=3010 replace-after=900; DOWN
            => deleted at 3020, event
        now=3020 replace-after=900; DOWN
            => deleted at 3020, same status, RemoveMember { member: 102 }
    "#]]);
    let text = format!("replicas 3 bootstrapped replace-after=60; {OTHERS}; {DOWN}");
    let mut observed = observed(&text);
    observed.record.countdowns.clear();
    expect!["the node c1 of orders-2 is not ready: if that lasts, the claim data-orders-2 and its volume are deleted at 1970-01-01 00:01:00 UTC, or as soon as it is its turn, and the member is rebuilt"].assert_eq(&announcements(&observed)[&2]);
}

#[test]
fn a_hand_made_volume_is_kept_until_a_free_one_is_on_a_fitting_node() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped own-nodes now=9999; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable hand-made on=c1; node a1 free-volume; node b1; node c2; node c3 cordoned free-volume
                => Some(false) VolumeStranded: the volume of orders-2 is on the node c1, which is deleted: its hand-made volume is kept, because no free one is on a node that can run it, so bring back the node with the volume, or create a PersistentVolume of the same class on such a node
            replicas 3 bootstrapped own-nodes now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable hand-made on=c1; node a1; node b1; node c2 free-volume
                => RemoveMember { member: 102 }
            replicas 3 bootstrapped replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable hand-made on=c1; node a1; node b1; node c1 down; node c2
                => Some(false) NodeDown: the node c1 of orders-2 is not ready: its hand-made volume is kept, because no free one is on a node that can run it, so bring back the node with the volume, or create a PersistentVolume of the same class on such a node
            // An autoscaler adds a node for the pending pod.
            replicas 3 bootstrapped own-nodes now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable unknown unschedulable on=c1; node a1; node b1
                => RemoveMember { member: 102 }
        "#]],
    );
}

#[test]
fn a_free_volume_must_suit_the_next_claim() {
    let is_given_up = |capacity: i64, reserved_for: Option<&str>| {
        let third =
            "2 voter unreachable unknown unschedulable hand-made on=c1; node c2 free-volume";
        let mut observed = observed(&format!(
            "replicas 3 bootstrapped now=60; {OTHERS}; {third}"
        ));
        let classes = &mut observed.nodes.as_mut().unwrap().free_volumes;
        let volume = &mut classes.get_mut("").unwrap()[0];
        volume.capacity = capacity;
        volume.reserved_for = reserved_for.map(str::to_owned);
        plan(&observed).step != Step::NoOp
    };
    assert!(is_given_up(STORAGE, Some("shop/data-orders-2")));
    assert!(!is_given_up(STORAGE, Some("shop/data-orders-1")));
    assert!(!is_given_up(STORAGE - 1, None));
}

#[test]
fn only_a_local_volume_is_given_up_for_a_missing_path() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped own-nodes replace-after=60 now=59; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable no-path on=c1; node a1; node b1; node c1
                => Some(true) VolumeStranded: the volume of orders-2 is missing on the node c1 (path "/mnt" does not exist): if that lasts, the claim data-orders-2 and its volume are deleted at 1970-01-01 00:01:00 UTC, or as soon as it is its turn, and the member is rebuilt
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable no-path on=c1; node a1; node b1; node c1
                => RemoveMember { member: 102 }
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 unready unknown no-path on=c1; node a1; node b1; node c1
                => Discard { ordinal: 2, claim: "claim-2" }
            replicas 3 bootstrapped now=9999; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable no-path on=c1; node a1; node b1; node c1
                => Some(false) VolumeStranded: the volume of orders-2 is missing on the node c1 (path "/mnt" does not exist): if that is permanent, `kubectl metastore replace-member orders 2 -n shop` rebuilds the member on another node
            replicas 3 bootstrapped replace-after=60 now=9999; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable no-path remote on=c1; node a1; node b1; node c1
                => Some(false) VolumeStranded: the volume of orders-2 is missing on the node c1 (path "/mnt" does not exist): if that is permanent, `kubectl metastore replace-member orders 2 -n shop` rebuilds the member on another node
        "#]],
    );
}

#[test]
fn no_volume_is_given_up_for_a_node_that_may_not_accept_the_member() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter unreachable on=c1; node a1; node b1; node c1 down; node c2 uncertain
                => Some(false) NodeDown: the node c1 of orders-2 is not ready: no other node can run it, so add or uncordon a node, or correct `scheduling`
            replicas 3 bootstrapped own-nodes replace-after=60 now=60; 0 voter leader on=a1; 1 voter on=b1; 2 voter outdated on=c1; node a1; node b1; node c1 uncertain; node c2
                => Restart { ordinal: 2, pod: "pod-2" }
        "#]],
    );
}

#[test]
fn a_delay_without_the_permission_to_read_nodes_is_reported() {
    let text = "replicas 1 bootstrapped replace-after=60; 0 voter leader on=a1";
    check_up_to_date(
        &observed(text),
        expect![
            "Some(true) AsWanted: 1 of 1 members run the current spec; `storage.replaceAfterSeconds` has no effect, because the operator cannot read nodes: set `watchNodes` in its chart"
        ],
    );
    check_up_to_date(
        &observed(&format!("{text}; node a1")),
        expect!["Some(true) AsWanted: 1 of 1 members run the current spec"],
    );
}

fn protection(observed: &ObservedCluster) -> String {
    let mut conditions = conditions(observed, &plan(observed)).into_iter();
    let condition = conditions.find(|update| update.condition == ConditionType::VolumesProtected);
    condition.as_ref().map_or("absent".into(), summary)
}

#[test]
fn a_condition_names_the_nodes_that_an_autoscaler_must_not_remove() {
    check_table(
        protection,
        expect![[r#"
            replicas 3 bootstrapped hibernated no-quorum; 0 no-pod on=a1; 1 no-pod on=b1; 2 no-pod on=c1; node a1; node b1 kept; node c1
                => Some(false) NodesRemovable: the cluster is hibernated, so an autoscaler may take a1, c1 for unused and delete the local volumes there: keep a backup elsewhere, and run `kubectl annotate node a1 c1 karpenter.sh/do-not-disrupt=true cluster-autoscaler.kubernetes.io/scale-down-disabled=true`
            replicas 2 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; node a1; node b1
                => Some(false) NodesRemovable: the cluster has no spare member, and an autoscaler may drain a1, b1 and delete the local volumes there: use three members, set `scheduling.forbidInterruption`, or run `kubectl annotate node a1 b1 karpenter.sh/do-not-disrupt=true cluster-autoscaler.kubernetes.io/scale-down-disabled=true`
            replicas 1 bootstrapped; 0 voter leader on=a1; node a1 kept
                => Some(true) AsWanted: annotations keep autoscalers from removing the nodes of the local volumes
            replicas 1 bootstrapped; 0 voter leader remote on=a1; node a1
                => absent
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter on=b1; 2 voter on=c1; node a1; node b1; node c1
                => absent
        "#]],
    );

    // A budget protects only pods.
    let mut observed = observed("replicas 1 bootstrapped; 0 voter leader on=a1; node a1");
    observed.cluster.spec.scheduling.forbid_interruption = true;
    assert!(protection(&observed).starts_with("Some(true)"));
    observed.cluster.spec.hibernated = true;
    assert!(protection(&observed).starts_with("Some(false)"));
}
