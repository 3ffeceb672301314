//! The disruption budget while members are added and removed.

use metastore_plan::budget::{min_available, other_pods};
use metastore_plan::build::budget_after_removal;
use metastore_plan::{ConflictCause, PlanInput, Rejections};

use crate::fixtures::{STABLE, conflict};
use crate::text::observed;

const FIVE: &str = "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4 voter";

#[test]
fn the_budget_is_raised_before_a_member_is_removed() {
    let (fourth_voter, fourth_learner) =
        (format!("{STABLE}; 3 voter"), format!("{STABLE}; 3 learner"));
    for (text, member, expected) in [
        // Four members need three pods, and the pod of the removed fifth one is still ready for a while.
        (FIVE, 104, Some(4)),
        (&fourth_voter, 103, None),
        // One of three members is being replaced.
        (STABLE, 102, Some(3)),
        (&fourth_learner, 103, None),
        // Clusters of one or two are interrupted in any case.
        (
            "replicas 1 bootstrapped; 0 voter leader; 1 voter",
            101,
            None,
        ),
    ] {
        let budget = budget_after_removal(&observed(text), member);
        let raised = budget.map(|budget| budget["spec"]["minAvailable"].as_u64().unwrap());
        assert_eq!(raised, expected, "{text}");
    }
}

#[test]
fn a_member_is_removed_only_while_the_other_pods_exist() {
    let observed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter terminating; 2 voter; 3 voter");
    let pods: Vec<_> = other_pods(&observed, 103).collect();
    assert_eq!(pods, ["pod-0", "pod-2"]);
}

#[test]
fn a_ready_pod_of_a_removed_member_does_not_count() {
    let ready = "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4";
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
    let ready = "replicas 4 bootstrapped no-quorum; 0; 1; 2; 3; 4";
    assert_eq!(min_available(&observed(ready), None), 4);
    for state in ["unready", "terminating"] {
        let state = observed(&format!("{ready} {state}"));
        assert_eq!(min_available(&state, None), 3);
    }
}

#[test]
fn a_rejected_budget_does_not_block_the_removal_of_a_member() {
    let conflict = conflict("PodDisruptionBudget orders", ConflictCause::NameTaken);
    let rejections = Rejections {
        conflicts: vec![conflict],
        expansion: None,
    };
    let input = PlanInput {
        observed: &observed(FIVE),
        rejections: &rejections,
    };
    assert_eq!(budget_after_removal(input, 104), None);
}
