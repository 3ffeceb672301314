//! The status describes what clients of the Service find, not only what the operator can reach.

use expect_test::expect;
use metastore_crd::ConditionType;
use metastore_plan::{ObservedCluster, serving_members};

use crate::checks::{check_table, find_condition, next_step, readiness, summary};
use crate::text::observed;

fn overview(observed: &ObservedCluster) -> String {
    let state = |type_: ConditionType| {
        let condition = find_condition(observed, type_);
        let status = condition.status.unwrap();
        format!("{}={status} {}", type_.name(), condition.reason.name())
    };
    format!(
        "{} serve {}, {}, {}, {:?}",
        serving_members(observed),
        next_step(observed),
        state(ConditionType::Available),
        state(ConditionType::Degraded),
        readiness(observed).progress,
    )
}

#[test]
fn a_cluster_is_available_only_with_a_ready_pod_and_ready_only_with_all() {
    check_table(
        overview,
        expect![[r#"
            // The kubelets have lost the API server.
            replicas 3 bootstrapped; 0 voter leader unready node-down on=a1; 1 voter unready node-down on=a2; 2 voter unready node-down on=a3
                => 0 serve (NodeDown), Available=false PodNotReady, Degraded=true PodNotReady, Waiting
            replicas 3 bootstrapped; 0 voter leader; 1 voter unready node-down on=a2; 2 voter
                => 2 serve (NodeDown), Available=true AsWanted, Degraded=true PodNotReady, Waiting
            // A readiness gate or a sidecar keeps the pods unready.
            replicas 3 bootstrapped now=120; 0 voter leader unready; 1 voter unready; 2 voter unready
                => 0 serve (PodNotReady), Available=false PodNotReady, Degraded=true PodNotReady, Waiting
            replicas 3 bootstrapped now=120; 0 voter leader; 1 voter unready; 2 voter unready
                => 1 serve (PodNotReady), Available=true AsWanted, Degraded=true PodNotReady, Waiting
            // The first probes have not run yet.
            replicas 3 bootstrapped; 0 voter leader unready; 1 voter unready; 2 voter unready
                => 0 serve (Starting), Available=false Starting, Degraded=false AsWanted, Reconciling
            replicas 3 bootstrapped; 0 voter leader; 1 voter; 2 voter unready
                => 2 serve (Starting), Available=true AsWanted, Degraded=false AsWanted, Reconciling
            replicas 1 bootstrapped; 0 voter leader terminating
                => 0 serve (PodNotReady), Available=false PodNotReady, Degraded=false AsWanted, Waiting
            // The probes have not failed yet.
            replicas 3 bootstrapped no-quorum; 0; 1; 2
                => 0 serve (NoQuorum), Available=false NoQuorum, Degraded=true NoQuorum, Waiting
        "#]],
    );
}

#[test]
fn the_conditions_say_why_clients_cannot_connect() {
    let cut_off = observed("replicas 1 bootstrapped; 0 voter leader unready node-down on=a1");
    let message = |type_| summary(&find_condition(&cut_off, type_));
    expect!["Some(false) PodNotReady: the members have a quorum, but no pod is ready, so clients cannot connect through the Service orders; the node a1 of orders-0 is not ready: the member still responds"].assert_eq(&message(ConditionType::Available));
    expect!["Some(true) PodNotReady: responding, but not ready, and so left out of the Service: orders-0; the node a1 of orders-0 is not ready: the member still responds"].assert_eq(&message(ConditionType::Degraded));
}
