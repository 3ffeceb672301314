//! A member that is stopped so that a user can inspect its volume.

use expect_test::expect;
use metastore_plan::build::{set_halted_pod, stateful_set};
use metastore_plan::{Reason, reason_details};

use crate::checks::{check, check_steps};
use crate::common::cluster;
use crate::text::observed;

#[test]
fn a_member_transfers_leadership_before_it_is_halted() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped halt=0; 0 voter leader; 1 voter; 2 voter
            => Halt { ordinal: Some(0) } (MemberHalted)
        replicas 3 bootstrapped halt=0 halted=0; 0 voter leader; 1 voter; 2 voter
            => MoveLeader { from: 100, to: 101 } (MemberHalted)
        replicas 3 bootstrapped halt=0 halted=0; 0 voter; 1 voter leader; 2 voter
            => Restart { ordinal: 0, pod: "pod-0" } (MemberHalted)
        replicas 3 bootstrapped halt=0 halted=0; 0 voter unreachable halted; 1 voter leader; 2 voter
            => (MemberHalted)
    "#]]);
}

#[test]
fn a_member_that_the_quorum_needs_is_not_halted() {
    let needed =
        "replicas 3 bootstrapped halt=1; 0 voter leader; 1 voter; 2 voter unreachable unready";
    check(needed, expect!["(MemberHalted)"]);
    expect!["`haltedMember` names orders-1, which will be stopped when all other members are stable and have a quorum without it"
    ]
    .assert_eq(&reason_details(&observed(needed), Reason::MemberHalted).unwrap());
    check_steps(expect![[r#"
        replicas 1 bootstrapped halt=0; 0 voter leader
            => (MemberHalted)
        replicas 2 bootstrapped halt=0; 0 voter leader; 1 voter
            => (MemberHalted)
        // An unreachable member can be halted: it does not restart until the user has finished.
        replicas 3 bootstrapped halt=2; 0 voter leader; 1 voter; 2 voter unreachable unready
            => Halt { ordinal: Some(2) } (MemberHalted)
    "#]]);
}

#[test]
fn a_halted_member_is_restarted_on_request_or_when_the_quorum_needs_it() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped halted=1; 0 voter leader; 1 voter unreachable halted; 2 voter
            => Halt { ordinal: None } (MemberHalted)
        // The previously halted member must restart first.
        replicas 3 bootstrapped halt=2 halted=1; 0 voter leader; 1 voter unreachable halted; 2 voter
            => Halt { ordinal: None } (MemberHalted)
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable halted; 2 voter
            => Restart { ordinal: 1, pod: "pod-1" } (MemberHalted)
        replicas 3 bootstrapped halt=1 no-quorum halted=1; 0 unready; 1 halted; 2 unready
            => Halt { ordinal: None } (MemberHalted)
        replicas 3 bootstrapped halt=1 no-quorum; 0 unready; 1 halted; 2 unready
            => Restart { ordinal: 1, pod: "pod-1" } (MemberHalted)
        // The members are unreachable only for the operator.
        replicas 3 bootstrapped halt=1 no-quorum halted=1; 0; 1 halted; 2
            => (NoQuorum)
    "#]]);
}

#[test]
fn a_requested_halt_is_withdrawn_when_the_quorum_needs_the_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped halt=0 halted=0; 0 voter; 1 voter leader; 2 voter unreachable unready
            => Halt { ordinal: None } (MemberHalted)
        replicas 3 bootstrapped halt=0; 0 voter; 1 voter leader; 2 voter unreachable unready
            => (MemberHalted)
        // A single pass without a quorum is no reason, and the member has already stopped.
        replicas 3 bootstrapped halt=0 no-quorum halted=0 set=3; 0 no-pod; 1; 2
            => (NoQuorum)
        // The member was stopped to be halted, and its next pod would wait.
        replicas 3 bootstrapped halt=0 halted=0 set=3; 0 voter unreachable no-pod; 1 voter leader; 2 voter unreachable unready
            => Halt { ordinal: None } (MemberHalted)
    "#]]);
}

#[test]
fn a_halted_member_keeps_its_volume_and_its_pod() {
    check_steps(expect![[r#"
        // Its data is corrupt, or that of a removed member.
        replicas 3 bootstrapped halt=1; 0 voter leader; 1 voter unreachable corrupt; 2 voter
            => Halt { ordinal: Some(1) } (MemberHalted)
        replicas 3 bootstrapped halt=1 halted=1; 0 voter leader; 1 foreign halted; 2 voter
            => (MemberHalted)
        replicas 3 bootstrapped halt=1 halted=1; 0 voter leader; 1 voter unreachable halted outdated; 2 voter
            => (MemberHalted)
    "#]]);
}

#[test]
fn the_name_is_in_the_template_and_not_in_its_hash() {
    let plain = stateful_set(&cluster("{version: 1.0.0}"), 3);
    let mut set = plain.clone();
    set_halted_pod(&mut set, Some("orders-1".into()));
    let annotations = &set["spec"]["template"]["metadata"]["annotations"];
    assert_eq!(annotations["metastore.io/halted"], "orders-1");
    let hash = "metastore.io/template";
    assert_eq!(
        annotations[hash],
        plain["spec"]["template"]["metadata"]["annotations"][hash]
    );
    set_halted_pod(&mut set, None);
    assert_eq!(set, plain);
}
