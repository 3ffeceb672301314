//! The disruption budget while members are added and removed.

use expect_test::{Expect, expect};
use metastore_plan::build::budget_after_removal;
use metastore_plan::members::budget::{min_available, other_pods};
use metastore_plan::{ConflictCause, ObjectConflict};

use crate::observed;

const FIVE: &str = "replicas 4 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter\n4 voter";

#[test]
fn the_budget_is_raised_before_a_member_is_removed() {
    let check = |text: &str, member: u64, expected: Expect| {
        let budget = budget_after_removal(&observed(text), member);
        let min_available = budget.map(|budget| budget["spec"]["minAvailable"].to_string());
        expected.assert_eq(min_available.as_deref().unwrap_or("as before"));
    };
    // Four members need three pods, and the pod of the removed fifth one is still ready for a while.
    check(FIVE, 104, expect!["4"]);
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter",
        103,
        expect!["as before"],
    );
    // One of three members is being replaced.
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter",
        102,
        expect!["3"],
    );
    check(
        "replicas 3 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 learner",
        103,
        expect!["as before"],
    );
    // Clusters of one or two are interrupted in any case.
    check(
        "replicas 1 bootstrapped\n0 voter leader\n1 voter",
        101,
        expect!["as before"],
    );
}

#[test]
fn a_member_is_removed_only_while_the_other_pods_exist() {
    let observed =
        observed("replicas 3 bootstrapped\n0 voter leader\n1 voter terminating\n2 voter\n3 voter");
    let pods: Vec<_> = other_pods(&observed, 103).collect();
    assert_eq!(pods, ["pod-0", "pod-2"]);
}

#[test]
fn a_ready_pod_of_a_removed_member_does_not_count() {
    let ready = "replicas 4 bootstrapped\n0 voter leader\n1 voter\n2 voter\n3 voter\n4";
    assert_eq!(min_available(&observed(ready), None), 4);
    for state in ["unready", "terminating"] {
        let state = observed(&format!("{ready} {state}"));
        assert_eq!(min_available(&state, None), 3);
    }
}

#[test]
fn the_budget_is_not_lowered_while_the_members_are_unknown() {
    // One of the last known members is a learner.
    let mut unreachable = observed("replicas 5 bootstrapped no-quorum");
    assert_eq!(min_available(&unreachable, None), 3);
    unreachable.min_available = 4;
    assert_eq!(min_available(&unreachable, None), 4);

    // The spec has changed since the budget was set, and the pod of a member that was removed a moment ago still
    // counts.
    let ready = "replicas 4 bootstrapped no-quorum\n0\n1\n2\n3\n4";
    assert_eq!(min_available(&observed(ready), None), 4);
    for state in ["unready", "terminating"] {
        let state = observed(&format!("{ready} {state}"));
        assert_eq!(min_available(&state, None), 3);
    }
}

#[test]
fn a_rejected_budget_does_not_block_the_removal_of_a_member() {
    let mut observed = observed(FIVE);
    observed.conflicts = vec![ObjectConflict {
        kind: "PodDisruptionBudget".into(),
        name: "orders".into(),
        cause: ConflictCause::NameTaken,
    }];
    assert_eq!(budget_after_removal(&observed, 104), None);
}
