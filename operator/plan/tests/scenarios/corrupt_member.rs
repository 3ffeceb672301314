//! A member with corrupt data is replaced while the others have a quorum.

use expect_test::expect;
use metastore_crd::ConditionType;

use crate::checks::{check, check_degraded, check_steps, find_condition};
use crate::text::observed;

#[test]
fn a_member_that_cannot_read_its_data_is_replaced_under_its_ordinal() {
    let unreachable =
        "replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable failing corrupt; 2 voter";
    check(
        unreachable,
        expect!["RemoveMember { member: 101 } (DataUnreadable)"],
    );
    check_degraded(
        &observed(unreachable),
        expect![
            "unreachable: orders-1; the data of orders-1 is corrupt: such members are replaced if the others have a quorum"
        ],
    );
    check(
        "replicas 3 bootstrapped; 0 voter leader; 1 failing corrupt; 2 voter",
        expect![[r#"Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)"#]],
    );
}

#[test]
fn a_member_with_corrupt_data_is_replaced_without_its_identity() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable unknown corrupt; 2 voter
            => RemoveMember { member: 101 } (DataUnreadable)
        replicas 3 bootstrapped; 0 voter leader; 1 unknown corrupt; 2 voter
            => Discard { ordinal: 1, claim: "claim-1" } (ReplacingMember)
    "#]]);
}

#[test]
fn a_corrupt_member_is_not_replaced_without_a_quorum() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader; 1 voter unreachable corrupt; 2 voter unreachable unready
            => (QuorumAtRisk)
        replicas 1 bootstrapped no-quorum; 0 corrupt
            => (NoQuorum)
    "#]]);
}

#[test]
fn a_change_that_cannot_read_the_data_costs_no_member() {
    check_steps(expect![[r#"
        replicas 3 bootstrapped; 0 voter leader outdated; 1 voter unreachable failing corrupt; 2 voter outdated
            => Revert { template: "former", failed: FailedTemplate { template: "new", member: "orders-1", message: "no such flag" } } (RolloutFailed)
        // The change was reverted, and the member may be able to read its data with the former template.
        replicas 3 bootstrapped changed failed; 0 voter leader outdated; 1 voter unreachable failing corrupt; 2 voter outdated
            => Restart { ordinal: 1, pod: "pod-1" } (Updating)
    "#]]);
}

#[test]
fn corrupt_data_on_most_members_count_as_a_lost_quorum_and_are_kept() {
    let text = |survivor: i32| {
        format!(
            "replicas 3 bootstrapped no-quorum recover={survivor}; 0 corrupt; 1 corrupt; 2 unready"
        )
    };
    check(
        &text(2),
        expect![[r#"Choose { survivor: 2, retained: ["claim-0", "claim-1"] } (Recovering)"#]],
    );
    check(&text(0), expect!["(NoQuorum)"]);
    expect![
        "the volumes of orders-0, orders-1 are lost or corrupt: the cluster rejects writes, and no member is replaced; unless it has restarted since, orders-2 can still provide a snapshot (`etcdctl snapshot save`); `kubectl metastore recover orders orders-2 -n shop` shows what a recovery from it would lose; to recover, add `--yes`, or create a MetaStoreTask with `recoverQuorum: {survivor: 2, confirm: 6f1c}`"
    ]
    .assert_eq(&find_condition(&observed(&text(0)), ConditionType::QuorumLost).message);
}
