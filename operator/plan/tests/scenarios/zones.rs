//! The leader is moved to the preferred zone.

use expect_test::{Expect, expect};
use metastore_crd::ConditionType;

use crate::checks::{check_steps, find_condition};
use crate::tasks::{check_task, with_task};
use crate::text::observed;

#[test]
fn leadership_moves_to_the_best_zone_that_has_a_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped leader-zones; 0 voter leader zone=c; 1 voter zone=b; 2 voter zone=a
            => MoveLeader { from: 100, to: 102 } (PreferredZone)
        replicas 3 bootstrapped leader-zones; 0 voter leader zone=c; 1 voter zone=b; 2 voter zone=b
            => MoveLeader { from: 100, to: 101 } (PreferredZone)
        replicas 3 bootstrapped leader-zones; 0 voter leader zone=b; 1 voter zone=b; 2 voter zone=c
            => (AsWanted)
    "#]]);
}

#[test]
fn leadership_moves_to_a_preferred_zone_only_without_other_work() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped leader-zones; 0 voter leader zone=c; 1 voter unreachable unready zone=b; 2 voter zone=a
            => (MemberAway)
        // The next leader is already updated.
        replicas 3 bootstrapped leader-zones; 0 voter leader outdated zone=c; 1 voter zone=b; 2 voter zone=a
            => MoveLeader { from: 100, to: 102 } (Updating)
        // The member in the best zone is about to be removed.
        replicas 2 bootstrapped leader-zones; 0 voter zone=b; 1 voter zone=b; 2 voter zone=a; 3 voter leader zone=c
            => MoveLeader { from: 103, to: 100 } (ScalingIn)
        // A leader that is about to restart does not get its leadership back before.
        replicas 3 bootstrapped leader-zones; 0 voter outdated zone=a; 1 voter zone=b; 2 voter leader zone=c
            => Restart { ordinal: 0, pod: "pod-0" } (Updating)
    "#]]);
}

#[test]
fn a_leadership_transfer_against_the_preferred_zones_is_rejected() {
    let check = |ordinal: i32, step: Expect, condition: Expect| {
        let text = "replicas 3 bootstrapped; 0 voter leader zone=a; 1 voter zone=a; 2 voter zone=b";
        let mut observed = with_task(text, &format!("moveLeader: {{ordinal: {ordinal}}}"));
        observed.cluster.spec.scheduling.leader_zones = vec!["a".into()];
        check_task(&observed, step, condition);
    };
    check(
        1,
        expect!["MoveLeader { from: 100, to: 101 } (Requested)"],
        expect!["None Requested: transferring leadership to orders-1"],
    );
    check(
        2,
        expect!["(AsWanted)"],
        expect![
            "Some(false) Refused: leadership would return immediately: orders-0 is in a zone that `scheduling.leaderZones` prefers to that of orders-2"
        ],
    );
}

#[test]
fn missing_zone_labels_are_reported() {
    let up_to_date = |text: &str| find_condition(&observed(text), ConditionType::UpToDate);
    let condition = up_to_date("replicas 1 bootstrapped leader-zones; 0 voter leader");
    assert_eq!(condition.status, Some(true));
    expect!["1 of 1 members run the current spec; `scheduling.leaderZones` has no effect, because no pod has the label topology.kubernetes.io/zone: Kubernetes sets it since version 1.35. With `watchNodes` in its chart, the operator reads the zones of the nodes"
    ]
    .assert_eq(&condition.message);
    let condition = up_to_date("replicas 1 bootstrapped leader-zones; 0 voter leader zone=c");
    expect!["1 of 1 members run the current spec"].assert_eq(&condition.message);
    let condition = up_to_date("replicas 3 no-set leader-zones");
    expect!["0 of 0 members run the current spec"].assert_eq(&condition.message);
}
