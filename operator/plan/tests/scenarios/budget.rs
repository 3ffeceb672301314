//! The disruption budget while members fail, are added and are removed, and the restarts that would
//! let a drain pass it.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::budget::{budget, is_short, other_pods};
use metastore_plan::build::budget_after_removal;
use metastore_plan::{ConflictCause, MemberId, ObservedCluster, PlanInput, Rejections, Step, plan};

use crate::checks::{check_table, find_condition, summary};
use crate::fixtures::{STABLE, conflict};
use crate::text::observed;

const FIVE: &str = "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4 voter";

fn min_available(observed: &ObservedCluster) -> usize {
    budget(observed, None).min_available
}

fn budget_summary(observed: &ObservedCluster) -> String {
    let budget = budget(observed, None);
    let state = if is_short(observed) { ", short" } else { "" };
    format!("{} {:?}{state}", budget.min_available, budget.unready_pods)
}

fn step_or_message(observed: &ObservedCluster) -> String {
    match plan(observed).step {
        Step::NoOp => summary(&find_condition(observed, ConditionType::Progressing)),
        step => step.to_string(),
    }
}

#[test]
fn an_unready_pod_is_evicted_only_beside_a_ready_quorum() {
    check_table(
        budget_summary,
        expect![[r#"
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable
                => 2 IfHealthyBudget
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter damaged
                => 2 IfHealthyBudget
            replicas 3 bootstrapped; 0 voter leader; 1 voter damaged; 2 voter unreachable
                => 2 IfHealthyBudget, short
            replicas 3 bootstrapped no-quorum; 0 unready; 1 unready; 2 unready
                => 2 IfHealthyBudget, short
            // No learner is needed. One that responds may be promoted before the next pass.
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 learner unready
                => 2 IfHealthyBudget
            replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 learner unready
                => 3 IfHealthyBudget
            replicas 5 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable; 3 learner unreachable
                => 2 IfHealthyBudget
            // The cluster has three members until one is removed.
            replicas 1 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable
                => 2 IfHealthyBudget
        "#]],
    );
}

#[test]
fn clusters_of_one_or_two_are_drained_in_any_state_unless_the_spec_forbids_it() {
    for (text, allowed, forbidden) in [
        (
            "replicas 1 bootstrapped no-quorum; 0 unready failing",
            "0 AlwaysAllow",
            "1 IfHealthyBudget, short",
        ),
        (
            "replicas 2 bootstrapped no-quorum; 0 unready; 1 unready failing",
            "1 AlwaysAllow",
            "2 IfHealthyBudget, short",
        ),
        (
            "replicas 2 bootstrapped; 0 voter leader; 1 voter",
            "1 AlwaysAllow",
            "2 IfHealthyBudget",
        ),
    ] {
        let mut observed = observed(text);
        assert_eq!(budget_summary(&observed), allowed, "{text}");

        observed.cluster.spec.scheduling.forbid_interruption = true;
        assert_eq!(budget_summary(&observed), forbidden, "{text}");
    }
}

#[test]
fn a_pod_that_is_still_ready_without_its_member_does_not_count() {
    let mut observed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unreachable");
    observed.pods.get_mut(&2).unwrap().is_ready = true;
    assert_eq!(min_available(&observed), 3);
}

#[test]
fn a_needed_member_restarts_only_if_that_may_help_and_its_node_accepts_it() {
    check_table(
        step_or_message,
        expect![[r#"
            replicas 3 bootstrapped no-quorum; 0 unready on=a1; 1 unready outdated failing on=b1; 2 unready on=c1; node a1; node b1; node c1
                => Restart { ordinal: 1, pod: "pod-1" }
            replicas 3 bootstrapped no-quorum; 0 unready on=a1; 1 unready outdated failing on=b1; 2 unready on=c1; node a1; node b1 cordoned; node c1
                => Some(false) VolumeStranded: orders-1 is not restarted, because the cluster needs its volume, and the node b1 would not accept its next pod: stop any drain of that node and uncordon it, or correct `scheduling`
            // The volume can follow the pod to another node.
            replicas 3 bootstrapped no-quorum; 0 unready on=a1; 1 unready outdated failing on=b1 remote; 2 unready on=c1; node a1; node b1 cordoned; node c1
                => Restart { ordinal: 1, pod: "pod-1" }
            // The others have a quorum without it.
            replicas 3 bootstrapped; 0 voter leader on=a1; 1 voter unreachable outdated failing on=b1; 2 voter on=c1; node a1; node b1 cordoned; node c1
                => Restart { ordinal: 1, pod: "pod-1" }
            // The network fails during a rollout, and it is unknown whether a drain waits.
            replicas 3 bootstrapped no-quorum; 0 unready; 1 unready outdated; 2 unready outdated
                => Some(false) NoQuorum: No quorum of members is reachable.
            // The operator is cut off. The ready member has a quorum only with the vote of an unready one.
            replicas 3 bootstrapped no-quorum; 0; 1 unready outdated failing; 2 unready
                => Some(false) NoQuorum: No quorum of members is reachable.
            // A drain passes this cluster in any case.
            replicas 1 bootstrapped no-quorum; 0 unready outdated failing on=a1; node a1 cordoned
                => Restart { ordinal: 0, pod: "pod-0" }
        "#]],
    );
}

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
        let budget = budget_after_removal(&observed(text), MemberId::new(member));
        let raised = budget.map(|budget| budget["spec"]["minAvailable"].as_u64().unwrap());
        assert_eq!(raised, expected, "{text}");
    }
}

#[test]
fn a_member_is_removed_only_while_the_other_pods_exist() {
    let observed =
        observed("replicas 3 bootstrapped; 0 voter leader; 1 voter terminating; 2 voter; 3 voter");
    let pods: Vec<_> = other_pods(&observed, MemberId::new(103)).collect();
    assert_eq!(pods, ["pod-0", "pod-2"]);
}

#[test]
fn a_ready_pod_of_a_removed_member_does_not_count() {
    let ready = "replicas 4 bootstrapped; 0 voter leader; 1 voter; 2 voter; 3 voter; 4";
    assert_eq!(min_available(&observed(ready)), 4);
    for state in ["unready", "terminating"] {
        let state = observed(&format!("{ready} {state}"));
        assert_eq!(min_available(&state), 3);
    }
}

#[test]
fn the_budget_is_not_lowered_while_the_members_are_unknown() {
    // One of the last known members is a learner.
    let mut unreachable = observed("replicas 5 bootstrapped no-quorum");
    assert_eq!(min_available(&unreachable), 3);
    unreachable.min_available = 4;
    assert_eq!(min_available(&unreachable), 4);

    // The spec has changed since the budget was set, and the pod of a member that was removed a moment ago still
    // counts.
    let ready = "replicas 4 bootstrapped no-quorum; 0; 1; 2; 3; 4";
    assert_eq!(min_available(&observed(ready)), 4);
    for state in ["unready", "terminating"] {
        let state = observed(&format!("{ready} {state}"));
        assert_eq!(min_available(&state), 3);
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
    assert_eq!(budget_after_removal(input, MemberId::new(104)), None);
}
